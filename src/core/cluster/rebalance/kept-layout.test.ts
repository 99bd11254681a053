import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/balanced-placement.ts";
import { withVoters } from "../../model/ring/change-steps.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/ring/node-id.ts";
import { planLayout } from "../../model/ring/placement.ts";
import { KeptLayout } from "./kept-layout.ts";
import { OwnRows } from "./own-rows.ts";
import type { RowStore } from "./row-store.ts";

function planned(epoch: number, partitionCount: number): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch,
    clusterId: "test",
    replicas: 1,
    partitionCount,
    nodes: [{ id: nodeId("a"), address: "", weight: 1, zone: "" }],
  });
  assert.ok(layout instanceof Layout);
  return layout;
}

test("kept layout: a later one is adopted when it is durable, one of other partitions never", () => {
  const tokens: number[] = [];
  const own = new OwnRows(
    { get: () => undefined, persist: (_, token) => void tokens.push(token) },
    { high: 0, low: 1 },
  );
  const kept = new KeptLayout(planned(1, 16), own, () => {});
  kept.tell(planned(3, 32));
  kept.tell(planned(2, 16));
  assert.equal(kept.current.epoch, 1);
  for (const token of tokens) own.completed(0, token, "durable");
  assert.equal(kept.current.epoch, 2);
});

test("kept layout: a disk that was put back has no vote, and has seen no election", () => {
  const rows = new Map<string, Uint8Array | undefined>();
  const tokens: number[] = [];
  const store: Pick<RowStore, "get" | "persist"> = {
    get: (_, key) => rows.get(key),
    persist: ({ key, row }, token) => {
      rows.set(key, row);
      tokens.push(token);
    },
  };
  const own = new OwnRows(store, { high: -1, low: 1 });
  const firstElectionOf = (life: OwnRows, told: Layout): number => {
    const kept = new KeptLayout(planned(1, 16), life, () => {});
    kept.tell(told);
    for (const token of tokens.splice(0)) life.completed(0, token, "durable");
    return kept.firstElection;
  };
  const elected = (epoch: number): Layout => withVoters(planned(epoch - 1, 16), [[nodeId("a")]]);
  assert.deepEqual([firstElectionOf(own, elected(2)), firstElectionOf(own, elected(3))], [2, 2]);
  own.putSigned("vote", Uint8Array.of(7), () => {});
  const putBack = new OwnRows(store, { high: -1, low: 2 });
  assert.deepEqual(
    [own.getSigned("vote"), putBack.getSigned("vote")],
    [Uint8Array.of(7), undefined],
  );
  assert.equal(firstElectionOf(putBack, elected(9)), 9);
});
