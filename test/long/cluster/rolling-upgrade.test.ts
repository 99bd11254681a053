/** Follows docs/how-to/upgrade.md with two builds of the CLI, under constant load. */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Bucket, connect, type Store } from "#src/client/index.ts";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { FORMAT_MAX } from "#src/core/wire/format-version.ts";
import { PROTOCOL_MAX } from "#src/core/wire/handshake.ts";
import { VERSION } from "#src/server/version.ts";
import {
  CLI,
  gramme,
  type ProcessResult,
  RunningProcess,
  SMALL_RING,
} from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { buildNextRelease, NEXT_VERSION } from "../../support/clusters/next-release.ts";
import { at, freePorts } from "../../support/ports.ts";

const NODES = [0, 1, 2];
const ENV = { GRAMME_SECRET: "a secret that is long enough for a cluster" };
const LOAD_INTERVAL_MS = 50;
const PATIENT = { timeoutMs: 20_000 };
const NEXT_FORMAT = FORMAT_MAX + 1;

class Cluster {
  readonly #root: string;
  readonly #ports: readonly number[];
  /** The latest process of each node. */
  readonly #current: Map<number, RunningProcess> = new Map();
  readonly #all: RunningProcess[] = [];

  constructor(root: string, ports: readonly number[]) {
    this.#root = root;
    this.#ports = ports;
  }

  /** Nodes advertise names, because they send `endpoints` frames only for those. */
  address(index: number): string {
    return `localhost:${this.#ports[index]}`;
  }

  directory(index: number): string {
    return join(this.#root, `n${index}`);
  }

  /** The output of every process so far. */
  get logs(): string {
    return this.#all.map(({ stdout, stderr }) => stdout + stderr).join("");
  }

  /** A node other than the initial three joins by itself. */
  startArguments(index: number): readonly string[] {
    const peers = NODES.map((each) => `n${each}=${this.address(each)}`).join(",");
    return [
      ...["start", "--id", `n${index}`, "--data-dir", this.directory(index)],
      ...["--listen", at(this.#ports[index]!), "--advertise", this.address(index)],
      ...["--http", this.#http(index), "--log", index === 3 ? "debug" : "info"],
      ...(NODES.includes(index)
        ? ["--peers", peers, ...SMALL_RING]
        : ["--join", this.address(0), "--auto-join"]),
    ];
  }

  async start(index: number, cli: string): Promise<RunningProcess> {
    const args = this.startArguments(index);
    return this.#track(index, await RunningProcess.start(args, ENV, undefined, cli));
  }

  /** Starts the current release, and expects it to report the problem instead of serving. */
  async expectRejection(index: number, problem: RegExp): Promise<void> {
    const node = this.#track(index, RunningProcess.watch(this.startArguments(index), ENV));
    await eventually("the rejection", async () => assert.match(node.stderr, problem));
    await node.stop();
  }

  async stop(index: number): Promise<void> {
    await eventually(`n${index} is safe to stop`, () => this.get(index, "safe-to-stop"));
    assert.equal(await this.#current.get(index)!.stop(), 0);
  }

  async restart(index: number, cli: string): Promise<void> {
    await this.stop(index);
    await this.start(index, cli);
  }

  run(cli: string, ...args: readonly string[]): Promise<ProcessResult> {
    return gramme([...args, "--node", this.address(0)], { cli });
  }

  async get<Body>(index: number, path: string): Promise<Body> {
    const response = await fetch(`http://${this.#http(index)}/v1/${path}`);
    const body = await response.text();
    assert.equal(response.status, 200, body);
    return JSON.parse(body) as Body;
  }

  /** Returns one value from the status of each initial node. */
  statuses<Value>(select: (status: NodeStatus) => Value): Promise<readonly Value[]> {
    return Promise.all(NODES.map(async (index) => select(await this.get(index, "status"))));
  }

  async close(): Promise<void> {
    await Promise.all(this.#all.map((node) => node.stop("SIGKILL")));
  }

  #http(index: number): string {
    return at(this.#ports[this.#ports.length / 2 + index]!);
  }

  #track(index: number, node: RunningProcess): RunningProcess {
    this.#current.set(index, node);
    this.#all.push(node);
    return node;
  }
}

/** Writes new keys at a fixed rate, and reads an acknowledged key after each write. */
class UniqueWrites {
  readonly acknowledged: string[] = [];
  readonly failures: string[] = [];
  readonly #store: Store;
  readonly #requests: Promise<unknown>[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor(store: Store) {
    this.#store = store;
    this.#timer = setInterval(() => {
      const request = this.#writeAndRead(`k${this.#requests.length}`);
      this.#requests.push(request.catch((error: unknown) => this.failures.push(String(error))));
    }, LOAD_INTERVAL_MS);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#requests);
  }

  async #writeAndRead(key: string): Promise<void> {
    const buckets = bucketsOf(this.#store);
    await Promise.all(buckets.map((bucket) => bucket.put(key, key, PATIENT)));
    const earlier = this.acknowledged[Math.floor(this.acknowledged.length / 2)] ?? key;
    this.acknowledged.push(key);
    for (const bucket of buckets) assert.equal(await bucket.get(earlier, PATIENT), earlier);
  }
}

/** Returns a Dynamo bucket and a linearizable one. */
function bucketsOf(store: Store): readonly Bucket<unknown>[] {
  return [store, store.bucket("upgrade")];
}

/** n0 and n1 run the next release, and n2 runs the current one. */
async function checkMixedCluster(cluster: Cluster, next: string): Promise<void> {
  const [older, newer] = [PROTOCOL_MAX, PROTOCOL_MAX + 1];
  assert.deepEqual(await cluster.statuses(({ peers }) => peers.map(({ protocol }) => protocol)), [
    [newer, older],
    [newer, older],
    [older, older],
  ]);
  const supported = await cluster.statuses(({ formatMax }) => formatMax);
  assert.deepEqual(supported, [NEXT_FORMAT, NEXT_FORMAT, FORMAT_MAX]);
  for (const index of NODES) {
    // A poll waits only 1 s for each member, which a busy machine can exceed.
    await eventually(`the view of n${index} has all members`, async () => {
      const { totals } = await cluster.get<ClusterView>(index, "cluster");
      assert.equal(totals.availability, 1);
    });
  }
  for (const cli of [CLI, next]) {
    const { stdout, stderr } = await cluster.run(cli, "status", "--details");
    assert.match(stdout, RegExp(`^n0 .* ${NEXT_VERSION} +${FORMAT_MAX} of ${NEXT_FORMAT}$`, "m"));
    assert.match(stdout, RegExp(`^n2 .* ${VERSION} +${FORMAT_MAX} of ${FORMAT_MAX}$`, "m"));
    assert.doesNotMatch(stderr, /finalize-upgrade/);
    const verdict = await cluster.run(cli, "safe-to-stop", "n2", "--wait", "20s");
    assert.equal(verdict.code, 0, verdict.stdout + verdict.stderr);
  }
  const { code, stderr } = await cluster.run(next, "finalize-upgrade", "--yes");
  assert.equal(code, 3);
  assert.match(stderr, /n2 supports format version \d+, but not \d+: upgrade it/);
}

async function finalize(cluster: Cluster, next: string): Promise<void> {
  assert.match((await cluster.run(next, "status")).stderr, /gramme finalize-upgrade completes/);
  assert.equal((await cluster.run(next, "finalize-upgrade")).code, 2);
  const formats = (): Promise<readonly number[]> => cluster.statuses((node) => node.formatVersion);
  assert.deepEqual(await formats(), [FORMAT_MAX, FORMAT_MAX, FORMAT_MAX]);
  const { stdout, stderr } = await cluster.run(next, "finalize-upgrade", "--yes", "--json");
  assert.deepEqual(JSON.parse(stdout), { formatVersion: NEXT_FORMAT }, stderr);
  assert.deepEqual(await formats(), [NEXT_FORMAT, NEXT_FORMAT, NEXT_FORMAT]);
}

/** The current release can use neither a directory of the finalized cluster, nor its nodes. */
async function checkFinalizedCluster(cluster: Cluster, next: string): Promise<void> {
  await cluster.stop(2);
  const files = readdirSync(cluster.directory(2));
  for (const args of [cluster.startArguments(2), ["inspect", cluster.directory(2)]]) {
    const { code, stderr } = await gramme(args, { env: ENV });
    assert.equal(code, 5, stderr);
    assert.match(stderr, /it has format version \d+, .* use the newer release/s);
  }
  assert.deepEqual(readdirSync(cluster.directory(2)), files);
  const incomplete = await cluster.run(next, "finalize-upgrade", "--yes");
  assert.match(incomplete.stderr, /n0 is not connected to n2/);

  rmSync(cluster.directory(2), { recursive: true });
  await cluster.expectRejection(2, /WRONG_VERSION.* upgrade n2 to the release of the other nodes/);
  await cluster.expectRejection(3, /WRONG_VERSION.* upgrade this node/);
  assert.equal((await cluster.get<NodeStatus>(0, "status")).layoutEpoch, 1);

  // An empty node adopts the format of its peers.
  rmSync(cluster.directory(2), { recursive: true });
  await cluster.start(2, next);
  assert.equal((await cluster.get<NodeStatus>(2, "status")).formatVersion, NEXT_FORMAT);
  assert.ok(readdirSync(cluster.directory(2)).includes(`format-${NEXT_FORMAT}`));

  // A joining node does so before it stores the layout.
  const { stderr } = await cluster.start(3, next);
  assert.equal(/format-raised|layout-adopted/.exec(stderr)?.[0], "format-raised");
}

test("upgrade: a cluster under load is upgraded, rolled back, upgraded again and finalized", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "gramme-upgrade-"));
  const cluster = new Cluster(root, await freePorts(8));
  t.after(async () => {
    await cluster.close();
    rmSync(root, { recursive: true, force: true });
  });
  const next = await buildNextRelease(join(root, "next"));
  await Promise.all(NODES.map((index) => cluster.start(index, CLI)));
  // The client stays on the current release throughout.
  await using store = await connect(NODES.map((index) => cluster.address(index)));
  const load = new UniqueWrites(store);
  try {
    await cluster.restart(0, next);
    await cluster.restart(1, next);
    await eventually("all connections", () => cluster.get(2, "safe-to-stop"));
    await checkMixedCluster(cluster, next);
    await cluster.restart(2, next);

    for (const index of NODES) await cluster.restart(index, CLI);
    // A node that had lost its rows would be refilled, which the load would not notice.
    assert.deepEqual(
      await cluster.statuses(({ version, storage }) => [version, storage!.boot, storage!.findings]),
      NODES.map(() => [VERSION, "clean", ""]),
    );

    for (const index of NODES) await cluster.restart(index, next);
    await finalize(cluster, next);
  } finally {
    await load.stop();
  }
  assert.deepEqual(load.failures, []);
  assert.ok(load.acknowledged.length > 20);
  t.diagnostic(`${load.acknowledged.length} writes and as many reads`);

  const repair = await cluster.run(CLI, "repair");
  assert.equal(repair.code, 0, repair.stderr);
  await checkFinalizedCluster(cluster, next);
  for (const bucket of bucketsOf(store)) {
    assert.deepEqual(await bucket.getMany(load.acknowledged, PATIENT), load.acknowledged);
  }
  assert.match(cluster.logs, /has shut down/);
  assert.doesNotMatch(cluster.logs, /malformed/);
});
