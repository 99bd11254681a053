/** Grows a Kademlia cluster of real processes from one node, and replaces a third of them. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect, connectKademlia } from "gramme";
import { gramme, RunningProcess } from "../support/cli.ts";
import { eventually } from "../support/eventually.ts";
import { at, freePorts } from "../support/ports.ts";

/** `npm run test:kademlia` uses 20 nodes. */
const NODES = Number(process.env["GRAMME_TEST_NODES"] ?? 6);
const REPLACED = Math.ceil(NODES / 3);
const KEYS_PER_STEP = 40;
const WITHIN_MS = 120_000;
const PATIENT = { requestTimeoutMs: 10_000, connectTimeoutMs: 20_000 };

test(`kademlia: ${NODES} processes keep every key while ${REPLACED} are killed and replaced`, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));
  const addresses = (await freePorts(NODES + REPLACED)).map(at);
  const nodes = new Map<string, RunningProcess>();
  t.after(async () => {
    await Promise.all([...nodes.values()].map((node) => node.stop("SIGKILL")));
    rmSync(root, { recursive: true, force: true });
  });
  const idOf = (address: string): string => address.replace(":", "-");
  const start = (address: string, seed: string | undefined): void => {
    const own = seed === undefined ? ["--partitions", "64"] : ["--seeds", seed];
    const flags = ["--listen", address, "--data-dir", join(root, idOf(address)), ...own];
    const tuning = ["--set", "overlay.k=4", "--set", "request.timeoutMs=10000"];
    nodes.set(address, RunningProcess.watch(["start", "--kademlia", ...flags, ...tuning]));
  };
  const untilSettled = (address: string): Promise<void> =>
    eventually(
      `${address} has joined`,
      async () => {
        await using db = await connect([address], PATIENT);
        assert.deepEqual([db.layout().nodes.length, db.layout().change], [nodes.size, null]);
      },
      WITHIN_MS,
    );

  start(addresses[0]!, undefined);
  await untilSettled(addresses[0]!);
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

  for (const [step, address] of addresses.entries()) {
    if (step === 0) continue;
    const seed = addresses[step - 1]!;
    if (step >= NODES) {
      // The first node, which was the only seed of the client, goes first.
      const victim = addresses[(step - NODES) * 2]!;
      await nodes.get(victim)!.stop("SIGKILL");
      nodes.delete(victim);
      const remove = [
        "layout",
        "apply",
        "--remove",
        idOf(victim),
        "--node",
        seed,
        "--timeout",
        "20s",
      ];
      const { code, stderr } = await gramme(remove, { withinMs: WITHIN_MS });
      assert.equal(code, 0, stderr);
    }
    start(address, seed);
    await Promise.all([write(step), untilSettled(address)]);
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
  t.diagnostic(`${expected.size} keys on ${nodes.size} nodes`);
});
