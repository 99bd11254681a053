/**
 * Tests a cluster that announces its partition owners in an overlay, and a client that knows only
 * one overlay node.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrammeError, open, openOverlay } from "gramme";
import type { Buckets, Store } from "gramme";
import { until } from "../support/local-cluster.ts";
import { at, freePorts } from "../support/ports.ts";
import { eventually } from "../support/eventually.ts";

const KEYS = Array.from({ length: 200 }, (_, index) => `key ${index}`);

test("overlay: a client with one overlay seed finds a cluster's owners, including new ones", async (context) => {
  const ports = await freePorts(4);
  const peers = ports.slice(0, 3).map((port, index) => ({ id: `n${index}`, address: at(port) }));
  await using first = await openOverlay({ listen: at(0) });
  const seeds = [first.status().address];
  const clusterId = "shop";
  const members = await Promise.all(
    peers.map(({ id, address }) =>
      open({ node: { id, listen: address, peers, clusterId }, overlay: { listen: at(0), seeds } }),
    ),
  );
  context.after(() => Promise.all(members.map((member) => member.close())));
  await using client = await openOverlay({ seeds });
  const shop = await eventually("the cluster is announced", () => client.cluster(clusterId));
  await assert.rejects(client.cluster("elsewhere"), /OPEN_FAILED: no member of cluster elsewhere/);

  for (const result of await shop.batch(putsOf(0))) assert.ok(result.ok);
  assert.deepEqual(
    await members[1]!.getMany(KEYS),
    valuesOf(0),
    "the values are stored in the cluster",
  );
  assert.equal(await client.get(KEYS[0]!), undefined, "the values are not stored in the overlay");
  assert.deepEqual(await shop.update(KEYS[0]!, () => "new"), "new");
  await untilKnown(shop, members[0]!);

  // A new member takes over some partitions, so the client's cached owners become stale.
  const join = peers.map(({ address }) => address);
  const node = { id: "n3", listen: at(ports[3]!), join, autoJoin: true, clusterId };
  members.push(await open({ node, overlay: { seeds } }));
  const joined = members[3]!;
  await until("n3 owns a key", () => KEYS.some((key) => joined.ownersOf(key).includes("n3")));
  for (const result of await shop.batch(putsOf(1))) assert.ok(result.ok);
  assert.deepEqual(await joined.getMany(KEYS), valuesOf(1));
  await until("the layout change is complete", () => joined.layout().change === null, 60_000);
  await untilKnown(shop, joined);

  // Reads still succeed after a known member stops.
  await members[0]!.close();
  assert.deepEqual(await shop.getMany(KEYS, { retries: 5 }), valuesOf(1));
  await shop.close();
  await assert.rejects(shop.get("k"), (error) => GrammeError.is(error, "CLOSED"));
});

/**
 * Sends reads until the client is up to date, because it detects a stale notice only by using it.
 */
async function untilKnown(shop: Buckets, member: Store): Promise<void> {
  for (let round = 0; round < 100; round++) {
    await shop.getMany(KEYS, { retries: 5 });
    const isKnown = (key: string): boolean =>
      shop.ownersOf(key).join() === member.ownersOf(key).join();
    if (KEYS.every(isKnown)) return;
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
  const key = KEYS.find((one) => shop.ownersOf(one).join() !== member.ownersOf(one).join())!;
  assert.deepEqual(shop.ownersOf(key), member.ownersOf(key), key);
}

function putsOf(round: number): { type: "put"; key: string; value: string }[] {
  return KEYS.map((key) => ({ type: "put", key, value: `${key} of ${round}` }));
}

function valuesOf(round: number): string[] {
  return putsOf(round).map(({ value }) => value);
}
