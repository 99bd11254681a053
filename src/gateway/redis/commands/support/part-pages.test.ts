import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { keyOf } from "../../../../core/model/keys/key.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { shortenSlices } from "../../tasks/short-slices.fixture.ts";
import { allOf, inPages, PartPages } from "./part-pages.ts";
import { runTask, waitFor } from "../../tasks/task.ts";

/** Pops from a set of a constant size. A response is an error, or has one member per letter. */
async function pop(...responses: (string | GrammeError)[]): Promise<string> {
  const send = async (): Promise<unknown> => {
    const response = responses.shift()!;
    if (typeof response !== "string") throw response;
    const parts = Array.from(response, (name) => [name, new Uint8Array(0)]);
    return { parts, summary: { dataType: "set", size: 99 } };
  };
  const keyspace = { send: () => waitFor(send()), pause: () => waitFor(undefined) };
  const pages = new PartPages(
    { bucket: "b", keyspace: keyspace as unknown as Keyspace, notify: () => {} },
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

test("pages: the pages of a hundred commands do not add up in one turn", async (t) => {
  shortenSlices(t);
  const seen = { items: 0 };
  function* items(): Generator<number> {
    for (let at = 0; at < 1_000; at++) yield seen.items++;
  }
  const running = Array.from({ length: 100 }, async () => runTask(allOf(inPages(items()))));
  while (seen.items < 100 * 1_000) {
    const before = seen.items;
    await nextTurn();
    assert.ok(seen.items - before < 1_000, `one turn has handled ${seen.items - before} items`);
  }
  await Promise.all(running);
});
