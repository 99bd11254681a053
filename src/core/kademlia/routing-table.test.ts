import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { nodeId } from "../model/node-id.ts";
import { KBucket, isStale } from "./k-bucket.ts";
import { compareDistance } from "./distance.ts";
import type { Contact } from "./messages.ts";
import { overlayIdOfNode, randomOverlayId } from "./overlay-id.ts";
import { RoutingTable } from "./routing-table.ts";

function contact(number: number): Contact {
  const node = nodeId(`n${number}`);
  return { id: overlayIdOfNode(node), node, address: `db${number}:7400` };
}

test("k-bucket: new nodes never displace live contacts", () => {
  const bucket = new KBucket(3);
  for (let number = 0; number < 3; number++) assert.ok(bucket.admit(number, contact(number)));
  for (let number = 3; number < 50; number++) assert.ok(!bucket.admit(number, contact(number)));
  const names = bucket.entries.map((entry) => entry.contact.node);
  assert.deepEqual(names, ["n0", "n1", "n2"]);
  assert.ok(bucket.replacements.length <= 8, "the replacement cache must be bounded");
  assert.equal(bucket.takeReplacement()?.node, "n49");
});

test("k-bucket: a stale contact stays until a new node needs its place", () => {
  const bucket = new KBucket(3);
  for (let number = 0; number < 3; number++) bucket.admit(0, contact(number));
  const stale = bucket.entries[1]!;
  stale.failures = 1;
  assert.ok(!bucket.admit(1, contact(3)), "one timeout must not free the place");
  stale.failures = 2;
  assert.ok(isStale(stale) && bucket.get(stale.contact.id) !== undefined);
  assert.ok(bucket.admit(2, contact(3)));
  assert.equal(bucket.get(stale.contact.id), undefined);
  assert.equal(bucket.entries.length, 3);
});

test("routing table: closest matches a full sort of all contacts", () => {
  const random = new Random(3);
  const self = contact(0);
  const table = new RoutingTable(self.id, 8);
  for (let number = 1; number < 500; number++) table.admit(0, contact(number));
  const known = Array.from(table.entries(), (entry) => entry.contact);
  assert.ok(known.length < 80, `${known.length} contacts of 500`);
  for (let i = 0; i < 200; i++) {
    const target =
      i === 0 ? self.id : i % 2 === 0 ? random.pick(known).id : randomOverlayId(random);
    const count = random.between(1, 30);
    const sorted = known.toSorted((left, right) => compareDistance(target, left.id, right.id));
    assert.deepEqual(table.closest(target, count), sorted.slice(0, count));
  }
});

test("routing table: closest omits stale contacts", () => {
  const table = new RoutingTable(contact(0).id, 20);
  const [one, other] = [contact(1), contact(2)];
  table.admit(0, one);
  table.admit(0, other);
  table.get(one.id)!.failures = 2;
  assert.deepEqual(table.closest(one.id, 9), [other]);
  assert.deepEqual(table.closest(one.id, 9, other.id), []);
  table.admit(1, one);
  assert.deepEqual(table.closest(one.id, 9), [one, other]);
});
