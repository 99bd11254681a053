import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../model/ring/node-id.ts";
import { PageServer } from "./page-server.ts";

const A = nodeId("a");
const B = nodeId("b");

/** Every scan has three pages. `fetch` returns how many pages the server had read for that one. */
class Fixture {
  readonly server = new PageServer<undefined, { page: number; isLast: boolean; reads: number }>({
    scan: (_, from = 0) => ({ entries: [], next: from === 2 ? undefined : Number(from) + 1 }),
  });
  #reads = 0;

  fetch(id: number, page: number, peer = A, partition = 0): number | undefined {
    return this.server.serve(peer, { id, partition, page }, undefined, (cursor) => {
      cursor.read(1);
      return { page, isLast: cursor.isDone, reads: ++this.#reads };
    })?.reads;
  }
}

test("page server: serves pages in order and repeats only the latest one", () => {
  const fixture = new Fixture();
  const reads = [1, 0, 0, 2, 1, 0, 2, 2, 3].map((page) => fixture.fetch(1, page));
  assert.deepEqual(reads, [undefined, 1, 1, undefined, 2, undefined, 3, 3, undefined]);
});

test("page server: a scan belongs to one peer and one partition", () => {
  const fixture = new Fixture();
  fixture.fetch(1, 0);
  assert.equal(fixture.fetch(1, 1, B), undefined);
  assert.equal(fixture.fetch(1, 1, A, 5), undefined);
  fixture.fetch(1, 0, B);
  fixture.server.dropWhere((_, peer) => peer === B);
  assert.equal(fixture.fetch(1, 1, B), undefined);
  assert.ok(fixture.fetch(1, 1));
});

test("page server: a peer's 33rd scan evicts its least recently used one", () => {
  const fixture = new Fixture();
  fixture.fetch(1, 0, B);
  for (let id = 0; id < 32; id++) fixture.fetch(id, 0);
  fixture.fetch(0, 1);
  fixture.fetch(32, 0);
  assert.equal(fixture.fetch(1, 1), undefined);
  assert.ok(fixture.fetch(0, 2));
  assert.ok(fixture.fetch(1, 1, B));
});

test("page server: drops a scan that has missed rows", () => {
  const server = new PageServer<undefined, { page: number; isLast: boolean }>({
    scan: () => ({ entries: [], next: undefined, hasGap: true }),
  });
  const page = server.serve(A, { id: 1, partition: 0, page: 0 }, undefined, (cursor) => {
    cursor.read(1);
    return { page: 0, isLast: true };
  });
  assert.equal(page, undefined);
  assert.equal(server.find(A, 1), undefined);
});
