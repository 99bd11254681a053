import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../base/deadlines.ts";
import { Random } from "../base/random.ts";
import { keyOf } from "../model/keys/key.ts";
import { nodeId } from "../model/node-id.ts";
import type { StreamEnvelope, StreamMessage } from "./messages.ts";
import { type PushNode, pushNode } from "./pushes.fixture.ts";

const IDS = [nodeId("a"), nodeId("b")] as const;
const ITEMS = [...Array(200).keys()];
const isUnwanted = (item: number): boolean => item % 7 !== 0;

/** Pushes the items to a sink that skips some, and returns those that are reported as stored. */
function pushAll(delays: (message: StreamMessage) => readonly number[]): readonly number[] {
  const deadlines = new DeadlineWheel();
  const job = { readyAt: 0, charge: () => {} };
  const inFlight: (() => void)[][] = [];
  const [taken, reported] = [new Set<number>(), [] as number[]];
  let now = 0;
  const nodes: PushNode[] = IDS.map((self, index) => {
    const send = (_to: string, { payload }: StreamEnvelope): void => {
      const deliver = (): void => nodes[1 - index]!.streams.receive(now, self, payload);
      for (const ms of delays(payload)) (inFlight[now + ms] ??= []).push(deliver);
    };
    return pushNode({ self, deadlines, effects: { send } }, 1_024);
  });
  for (const { pushes } of nodes) {
    pushes.register("hints", () => ({
      job,
      store: (at, rows, done) => {
        const items = rows.map(({ record }) => record[0]!);
        for (const item of items) if (!isUnwanted(item)) taken.add(item);
        const skipped = items.flatMap((item, row) => (isUnwanted(item) ? row : []));
        done(at, true, skipped);
      },
    }));
  }
  const address = { to: IDS[1], subjectKind: "hints", tag: 0 } as const;
  const push = nodes[0]!.pushes.open<number>(now, address, {
    job,
    read: (_now, item) => ({ key: keyOf("b", "k"), record: Uint8Array.of(item) }),
    onStored: (_now, stored) => {
      assert.ok(stored.every((item) => taken.has(item)));
      reported.push(...stored);
    },
  });
  for (const item of ITEMS) push.add(now, item);
  for (; deadlines.earliest !== undefined; now++) {
    assert.ok(now < 120_000, "a stream is still open");
    for (const deliver of inFlight[now] ?? []) deliver();
    if (push.size === 0) push.close(now);
    deadlines.advance(now);
  }
  assert.equal(taken.size, ITEMS.filter((item) => !isUnwanted(item)).length);
  return reported;
}

test("push: the sender learns exactly which rows were skipped", () => {
  const wanted = ITEMS.filter((item) => !isUnwanted(item));
  assert.deepEqual(
    pushAll(() => [5]),
    wanted,
  );
});

test("push: no skipped row counts as stored after many credits were lost", () => {
  let credits = 0;
  pushAll(({ kind }) => (kind === "stream-credit" && ++credits < 40 ? [] : [5]));
});

test("push: no skipped row counts as stored if messages are lost, repeated or reordered", () => {
  for (let seed = 0; seed < 5; seed++) {
    const random = new Random(seed);
    pushAll(() => (random.chance(0.1) ? [] : [1 + random.integer(5), 1 + random.integer(2_000)]));
  }
});
