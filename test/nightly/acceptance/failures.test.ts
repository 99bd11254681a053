/**
 * Tests guarantees during node failure and recovery. Real processes are killed or suspended, and
 * the results are checked through the CLI.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "gramme";
import { text, type Store } from "gramme/client";
import { grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

interface HintsDocument {
  readonly keys: number;
  readonly nodes: readonly {
    readonly id: string;
    readonly state: string;
    readonly isCounted: boolean;
    readonly keys: number;
    readonly targets: readonly { readonly target: string; readonly keys: number }[];
  }[];
}

interface RepairDocument {
  readonly remaining: number;
  readonly keysMoved: number;
}

const BUCKET = "default";
/** More than the initial burst of hint delivery, so that the rate limit applies. */
const KEYS = 200;
/** Delivering this many hints takes several seconds at the lowest background share. */
const HINTED_KEYS = 2_000;
const SOON_MS = 30_000;

function runJson(cluster: DurableCluster, args: readonly string[]): Promise<unknown> {
  return grammeJson([...args, ...cluster.addresses.flatMap((address) => ["--node", address])]);
}

/** Starts a cluster and waits for a full mesh. A node reports ready with only a quorum. */
async function started(args: readonly string[]): Promise<DurableCluster> {
  const cluster = await DurableCluster.start({ args: [...SMALL_RESERVE, ...args] });
  let isConnected = false;
  const check = async (): Promise<void> => {
    const nodes = await Promise.all(cluster.indices.map((index) => cluster.status(index)));
    isConnected = nodes.every(({ peers }) => peers.every(({ state }) => state === "connected"));
  };
  for (const end = performance.now() + SOON_MS; !isConnected; await check()) {
    assert.ok(performance.now() < end, "the nodes did not connect");
  }
  return cluster;
}

/** Returns the hints report once every running node has counted its hints. */
async function hintsOf(cluster: DurableCluster): Promise<HintsDocument> {
  const end = performance.now() + SOON_MS;
  for (;;) {
    const hints = (await runJson(cluster, ["hints"])) as HintsDocument;
    if (hints.nodes.every(({ state, isCounted }) => isCounted || state === "down")) return hints;
    assert.ok(performance.now() < end, JSON.stringify(hints));
  }
}

async function hintsBecome(
  cluster: DurableCluster,
  isSatisfied: (keys: number) => boolean,
): Promise<number> {
  for (const end = performance.now() + SOON_MS; ;) {
    const { keys } = await hintsOf(cluster);
    if (isSatisfied(keys)) return keys;
    assert.ok(performance.now() < end, `${keys} hints`);
  }
}

async function putAll(store: Store, value: string, count: number, w: 2 | "all"): Promise<void> {
  const bucket = store.bucket(BUCKET, text);
  const keys = Array.from({ length: count }, (_, key) => `${key}`);
  await Promise.all(keys.map((key) => bucket.put(key, value, { w, timeoutMs: 10_000 })));
}

/** Asserts that every replica stores the value. */
async function assertEverywhere(store: Store, value: string, count: number): Promise<void> {
  const bucket = store.bucket(BUCKET, text);
  for (let key = 0; key < count; key++) {
    const { values, receipt } = await bucket.getSiblings(`${key}`, { r: "all", timeoutMs: 5_000 });
    assert.deepEqual([values, receipt.stored], [[value], 3], `key ${key}`);
  }
}

test("hinted handoff: hints target the failed node, survive a restart, and are removed as delivered", async () => {
  // A replica that is slower than this gets a hint. The long delay prevents that on a busy machine.
  const longFallbackDelay = ["--set", "request.fallbackDelayMs=30000"];
  const cluster = await started([...longFallbackDelay, "--set", "background.percentMax=1"]);
  const store = await cluster.connect();
  try {
    await putAll(store, "before", KEYS, "all");
    assert.equal((await hintsOf(cluster)).keys, 0, "no node has failed yet");

    await cluster.kill(2);
    await putAll(store, "while it was away", HINTED_KEYS, 2);
    const stored = await hintsOf(cluster);
    assert.ok(stored.keys >= HINTED_KEYS, `${stored.keys} hints`);
    const targets = stored.nodes.flatMap((node) => node.targets);
    assert.deepEqual(new Set(targets.map(({ target }) => target)), new Set(["n2"]));

    await cluster.kill(0, 1);
    await Promise.all([cluster.start(0), cluster.start(1)]);
    assert.equal(
      (await hintsOf(cluster)).keys,
      stored.keys,
      "hints survive a kill of the nodes that store them",
    );

    // The target fails again during delivery. Delivered hints are gone, and the rest remain.
    await cluster.start(2);
    const some = await hintsBecome(cluster, (keys) => keys < stored.keys);
    await cluster.kill(2);
    const rest = (await hintsOf(cluster)).keys;
    assert.ok(
      rest > 0 && rest <= some,
      `${rest} hints remain, ${some} before the kill, ${stored.keys} at first`,
    );
    await cluster.kill(0, 1);
    const quickly = ["--set", "background.percentMax=100"];
    await Promise.all(cluster.indices.map((index) => cluster.start(index, quickly)));
    await hintsBecome(cluster, (keys) => keys === 0);
    await assertEverywhere(store, "while it was away", HINTED_KEYS);
  } finally {
    await store.close();
    await cluster.end();
  }
});

test("membership: a suspended node becomes suspect, then dead, and alive again when it resumes", async () => {
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => ({ id: `n${index}`, address: at(port) }));
  const args = ["--peers", peers.map(({ id, address }) => `${id}=${address}`).join(",")];
  const start = (index: number): Promise<RunningProcess> =>
    RunningProcess.start(["start", "--id", `n${index}`, "--listen", at(ports[index]!), ...args]);
  const transitions: { readonly state: string; readonly atMs: number }[] = [];
  const store = await open({
    node: { id: "n0", listen: at(ports[0]!), peers },
    connectTimeoutMs: 0,
    onEvent: (event) => {
      if (event.kind !== "member-changed" || event.member !== "n2") return;
      transitions.push({ state: event.state, atMs: performance.now() });
    },
  });
  const nodes = await Promise.all([start(1), start(2)]);
  const becomes = async (state: string): Promise<number> => {
    await until(`n2 is ${state}`, () => transitions.at(-1)?.state === state, SOON_MS);
    return transitions.at(-1)!.atMs;
  };
  try {
    await becomes("alive");
    // Documented timing: suspect within two probes, and dead four seconds later. A busy machine
    // takes longer.
    const stoppedAt = performance.now();
    nodes[1].kill("SIGSTOP");
    const deadAt = await becomes("dead");
    const suspect = transitions.findLast(({ state }) => state === "suspect");
    assert.ok(suspect !== undefined && suspect.atMs > stoppedAt);
    assert.ok(deadAt - suspect.atMs > 2_000, "the node had no time to refute the suspicion");
    nodes[1].kill("SIGCONT");
    await becomes("alive");

    nodes[1].kill("SIGKILL");
    await becomes("dead");
    nodes[1] = await start(2);
    await becomes("alive");
  } finally {
    nodes[1].kill("SIGCONT");
    await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
    await store.close();
  }
});

test("anti-entropy: a round moves no keys between equal replicas, and only the keys that differ", async () => {
  const differing = 15;
  const none = ["bytesMax", "bytesPerTargetMax"].flatMap((name) => ["--set", `hints.${name}=0`]);
  // A comparison waits for twice the request timeout.
  const shortTimeout = ["--set", "request.timeoutMs=250", "--partitions", "16"];
  const cluster = await started([...none, ...shortTimeout]);
  const store = await cluster.connect();
  const repair = async (): Promise<RepairDocument> =>
    (await runJson(cluster, ["repair"])) as RepairDocument;
  try {
    await putAll(store, "before", 300, "all");
    const agreed = await repair();
    assert.deepEqual([agreed.keysMoved, agreed.remaining], [0, 0]);

    await cluster.stop(2);
    await putAll(store, "while it was away", differing, 2);
    await cluster.start(2);
    const moved = await repair();
    assert.equal(moved.remaining, 0);
    // Either of the other two replicas may find a given key.
    assert.ok(moved.keysMoved <= 2 * differing, `${moved.keysMoved} keys moved`);
    await assertEverywhere(store, "while it was away", differing);
    assert.equal((await repair()).keysMoved, 0);
  } finally {
    await store.close();
    await cluster.end();
  }
});
