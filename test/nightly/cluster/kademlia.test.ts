/** Kills and replaces a third of the processes of a Kademlia cluster. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect, connectKademlia } from "gramme";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { PATIENT, Processes, WITHIN_MS } from "./kademlia-processes.ts";

/** `npm run test:kademlia` sets this. It then also waits for the default replacement time. */
const FULL_NODES = process.env["GRAMME_TEST_NODES"];
const NODES = Number(FULL_NODES ?? 6);
const REPLACED = Math.ceil(NODES / 3);
const KEYS_PER_STEP = 40;

test(`kademlia: ${NODES} processes keep every key while ${REPLACED} are killed and replaced`, async (t) => {
  const addresses = (await freePorts(NODES + REPLACED)).map(at);
  await using cluster = new Processes();
  const settings = ["overlay.k=4", "request.timeoutMs=10000"];
  if (FULL_NODES === undefined) settings.push("replacement.afterMs=5000");
  const start = (index: number): void =>
    cluster.start(addresses[index]!, [
      ...(index === 0 ? ["--partitions", "64"] : ["--seeds", [...cluster.nodes.keys()][0]!]),
      ...settings.flatMap((setting) => ["--set", setting]),
      "--data-dir",
      join(cluster.root, `${index}`),
    ]);

  start(0);
  await cluster.untilSettled();
  // This client keeps its contacts and its routes through all changes.
  await using db = await connectKademlia([addresses[0]!], PATIENT);
  const expected = new Map<string, number | undefined>();
  const write = async (step: number): Promise<void> => {
    for (let index = 0; index < KEYS_PER_STEP; index++) {
      const isDelete = index === 0 && step > 0;
      const key = isDelete ? `${step - 1}/1` : `${step}/${index}`;
      await eventually(
        `the write of ${key}`,
        (): Promise<unknown> => (isDelete ? db.delete(key) : db.put(key, step)),
        WITHIN_MS,
      );
      expected.set(key, isDelete ? undefined : step);
    }
  };
  await write(0);
  for (let index = 1; index < NODES; index++) start(index);
  await Promise.all([write(1), cluster.untilSettled()]);
  await write(2);

  for (let round = 0; round < REPLACED; round++) {
    // The first node, which was the only seed of the client, goes first.
    await cluster.stop(addresses[round * 2]!, "SIGKILL");
    start(NODES + round);
    await Promise.all([write(3 + round), cluster.untilSettled()]);
  }

  await using fresh = await connectKademlia([addresses.at(-1)!], PATIENT);
  await using member = await connect([addresses.at(-1)!], PATIENT);
  for (const [key, value] of expected) assert.equal(await fresh.get(key, { r: "all" }), value, key);
  const keys = [...expected.keys()].slice(0, 200);
  await eventually(
    "lookups that find the owners",
    async () => {
      for (const key of keys) {
        assert.deepEqual((await fresh.lookup(key)).closest, member.ownersOf(key));
      }
    },
    WITHIN_MS,
  );
  t.diagnostic(`${expected.size} keys on ${cluster.nodes.size} nodes`);
});
