/** Tests the comparison of replicas whose copies differ. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { RowBackend } from "./row-backend.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { EMPTY_CONTEXT } from "../../core/model/causality/context.ts";
import { TIME_ZERO } from "../../core/model/causality/hybrid-time.ts";
import { encodeRecord } from "../../core/model/causality/record-codec.ts";
import {
  type CausalRecord,
  deleteDelta,
  putDelta,
  REGISTER,
} from "../../core/model/causality/record.ts";
import { registerPayload } from "../../core/model/causality/register.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { compareCopies } from "./compare-copies.ts";

const key = keyOf("carts", "ada");

function written(actor: number): CausalRecord {
  const payload = registerPayload(TIME_ZERO, Uint8Array.of(actor));
  const dot = { high: 0, low: actor, epoch: 1, n: 1, kind: REGISTER, path: "", payload };
  return putDelta(EMPTY_CONTEXT, dot);
}

/** Returns the state of each copy, with "!" if it is not current. */
async function compare(...copies: (CausalRecord | "absent" | "damaged")[]): Promise<string> {
  const owners = copies.map((_, at) => `${at}`);
  const layout = {
    epoch: 1,
    partitioner: { of: () => 0 },
    holders: () => ({ owners, all: owners }),
  };
  const rows: RowBackend = {
    layout: () => layout as unknown as Layout,
    copy: (node) => {
      const copy = copies[Number(node)]!;
      const records = typeof copy === "string" ? [] : [{ key, record: encodeRecord(copy) }];
      const damaged = copy === "damaged" ? [key] : [];
      return Promise.resolve({ kind: "rows-response", id: 0, next: EMPTY_BYTES, damaged, records });
    },
  };
  const compared = await compareCopies(rows, key);
  return compared.map(({ state, isCurrent }) => state + (isCurrent ? "" : "!")).join(" ");
}

test("replicas: a copy is current only if it includes the writes of all other copies", async () => {
  const [left, right] = [written(1), written(2)];
  assert.equal(await compare(left, "absent", "damaged"), "live absent! damaged!");
  assert.equal(await compare(left, right, left.join(right)), "live! live! live");
  assert.equal(await compare(left, deleteDelta(left.context)), "live! tombstone");
});
