import assert from "node:assert/strict";
import { test } from "node:test";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { createEntry } from "../../../../core/model/causality/context.ts";
import { encodeRecord } from "../../../../core/model/causality/record-codec.ts";
import { CausalRecord, REGISTER } from "../../../../core/model/causality/record.ts";
import { impliedSummary } from "../../../../core/model/crdt/summary.ts";
import { keyOf } from "../../../../core/model/ring/key.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { PartPages, allOf } from "./part-pages.ts";
import { runTask, waitFor } from "../../session/task.ts";

/** Pops from a set of a constant size. A response is an error, or has one member per letter. */
async function pop(...responses: (string | GrammeError)[]): Promise<string> {
  const actor = { high: 1, low: 1, epoch: 1 };
  const send = async (): Promise<unknown> => {
    const response = responses.shift()!;
    if (typeof response !== "string") throw response;
    const dots = Array.from(response, (name, at) => {
      return {
        ...actor,
        n: at + 1,
        kind: REGISTER,
        path: `m${name}`,
        payload: new Uint8Array(8),
      } as const;
    });
    const record = new CausalRecord([createEntry(actor, 9)], dots);
    const summary = { ...impliedSummary(record), size: 99 };
    return { kind: "parts", parts: encodeRecord(record), summary };
  };
  const pages = new PartPages(
    { send: () => waitFor(send()), pause: () => waitFor(undefined) } as unknown as Keyspace,
    keyOf("b", "k"),
    "set",
  );
  const parts = await runTask(allOf(pages.pop("random", 5)));
  assert.deepEqual(responses, []);
  return parts.map(([name]) => name).join("");
}

test("paged pop: a page whose removal may have been applied is returned", async () => {
  const unknown = new GrammeError("OUTCOME_UNKNOWN", "timeout");
  assert.equal(await pop("ab", "cd", unknown), "abcd");
  assert.equal(await pop("ab", "cd", new GrammeError("QUORUM_NOT_MET", "down")), "ab");
  await assert.rejects(pop(unknown), { code: "OUTCOME_UNKNOWN" });
});

test("paged pop: a stale page whose removal is unknown does not repeat earlier pages", async () => {
  const unknown = new GrammeError("OUTCOME_UNKNOWN", "timeout");
  assert.equal(await pop("ab", "bc", unknown), "abc");
});

test("paged pop: members that another client has taken are replaced", async () => {
  assert.equal(await pop("ab", "cd", "d", "ef", "ef"), "abdef");
});

test("paged pop: stops if a stale replica returns only removed members", async () => {
  assert.equal(await pop("ab", "cd", ""), "ab");
});
