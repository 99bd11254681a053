/**
 * Kills six of twenty overlay nodes, two at a time. Every acknowledged write must remain readable.
 *
 * The guarantee in docs/internals/kademlia.md is that a write stored on W nodes survives the loss
 * of W - 1 of them within one republish interval. Here W is 3. Between kills the test waits for
 * longer than an interval plus its possible extra quarter.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { openOverlay } from "gramme";
import type { OverlayStore } from "gramme";
import { OverlayProcess } from "../support/overlay-process.ts";
import { at } from "../support/ports.ts";

const KEYS = 100;
const STAYING = 14;
const KILLED = 6;
const AT_A_TIME = 2;
const INTERVAL_MS = 4_000;

const kademlia = { replicas: 5, republishIntervalMs: INTERVAL_MS };

test("overlay: acknowledged writes survive the loss of the nodes that stored them", async (context) => {
  const staying: OverlayStore[] = [];
  const doomed: OverlayProcess[] = [];
  context.after(async () => {
    await Promise.all(doomed.map((node) => node.kill()));
    await Promise.all(staying.map((node) => node.close()));
  });
  for (let index = 0; index < STAYING; index++) {
    const seeds = staying.slice(0, 1).map((node) => node.status().address);
    staying.push(await openOverlay({ listen: at(0), seeds, kademlia }));
  }
  const seeds = [staying[0]!.status().address];
  for (let index = 0; index < KILLED; index++) {
    doomed.push(await OverlayProcess.start({ listen: at(0), seeds, kademlia }));
  }

  const acknowledged = new Map<string, number>();
  const put = async (round: string): Promise<void> => {
    const items = Array.from({ length: KEYS }, (_, value) => ({
      type: "put" as const,
      key: `${round} ${value}`,
      value,
    }));
    const results = await staying[1]!.batchSettled(items);
    for (const [index, { key, value }] of items.entries()) {
      if (results[index]!.ok) acknowledged.set(key, value);
    }
  };
  const check = async (reader: OverlayStore, when: string): Promise<void> => {
    const values = await reader.getMany([...acknowledged.keys()], { retries: 5 });
    assert.deepEqual(values, [...acknowledged.values()], when);
  };

  await put("first");
  assert.ok(acknowledged.size > KEYS / 2, `${acknowledged.size} of ${KEYS} were acknowledged`);
  for (let killed = 0; killed < KILLED; killed += AT_A_TIME) {
    const next = doomed.slice(killed, killed + AT_A_TIME);
    await Promise.all(next.map((node) => node.kill()));
    await check(staying[killed]!, `after ${killed + AT_A_TIME} were killed`);
    await sleep(INTERVAL_MS * 1.5);
    if (killed === AT_A_TIME) await put("second");
  }
  await using client = await openOverlay({ seeds, kademlia });
  await check(client, "for a client that connects later");
});
