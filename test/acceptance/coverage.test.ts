/**
 * Checks that every setting, CLI flag and status field is covered by a test. It compares the tables
 * in `setting-coverage.ts`, `flag-coverage.ts` and `status-coverage.ts` with the actual product.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import type { ClusterView } from "#src/core/node/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/status.ts";
import { SHARED_SETTINGS } from "#src/server/config/process-settings.ts";
import { gramme, helpPages } from "../support/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../support/durable-cluster.ts";
import { FLAGS } from "./flag-coverage.ts";
import type { CoveringTest } from "./covering-test.ts";
import { SETTINGS } from "./setting-coverage.ts";
import { STATUS_FIELDS } from "./status-coverage.ts";

/** Asserts that the covering test exists and that its file mentions the name. */
function assertCovered(name: string, word: string, [file, title]: CoveringTest): void {
  const path = `dist/${file}.test.js`;
  assert.ok(existsSync(path), `${name}: ${path} does not exist`);
  const text = readFileSync(path, "utf8");
  assert.ok(text.includes(title), `${name}: ${file} has no test "${title}"`);
  const pattern = new RegExp(`(?<![\\w-])${word}(?![\\w-])`);
  assert.ok(pattern.test(text), `${name}: ${file} does not mention ${word}`);
}

function assertAll(
  description: string,
  names: readonly string[],
  table: Readonly<Record<string, CoveringTest>>,
): void {
  assert.deepEqual(names.toSorted(), Object.keys(table).toSorted(), description);
}

test("coverage: every setting has a test", () => {
  const settings = SHARED_SETTINGS.filter(({ section }) => section !== "");
  assertAll(
    "settings",
    settings.map(({ name }) => name),
    SETTINGS,
  );
  for (const { name, field, configField } of settings) {
    // Simulator tests use the name of the core's field.
    assertCovered(name, `(${field}|${configField ?? field})`, SETTINGS[name]!);
  }
});

test("coverage: every flag of every command has a test", async () => {
  const flags = new Map<string, readonly string[]>();
  for (const [command, page] of await helpPages()) {
    const listed = [...page.matchAll(/^ {2}(?:-\w, )?(--[a-z-]+)/gm)].map(([, flag]) => flag!);
    flags.set(
      command,
      listed.filter((flag) => !flag.startsWith("--help")),
    );
  }
  const names = [...flags].flatMap(([command, listed]) => {
    // `check` and `print` resolve the flags of `start` with the same code as `start`.
    const start = command.replace(/config (?:check|print)$/, "start");
    const inherited = start === command ? [] : flags.get(start)!;
    return listed.filter((flag) => !inherited.includes(flag)).map((flag) => `${command} ${flag}`);
  });
  assert.ok(names.length > 100, `only ${names.length} flags were found`);
  assertAll("flags", names, FLAGS);
  for (const [name, covering] of Object.entries(FLAGS)) {
    const flag = name.slice(name.lastIndexOf(" ") + 1);
    // The short forms -r and -w also count.
    const word = flag.length === 3 ? `--?${flag.slice(2)}` : flag;
    assertCovered(name, word, covering);
  }
});

test("coverage: every status field is accurate and has a test", async () => {
  const cluster = await DurableCluster.start({ args: [...SMALL_RESERVE, "--partitions", "16"] });
  const fetchStatus = async (): Promise<StatusDocument> => {
    const args = ["status", "--partitions", "--json", "--node", cluster.addresses[0]!];
    return JSON.parse((await gramme(args)).stdout) as StatusDocument;
  };
  try {
    const store = await cluster.connect();
    const before = await fetchStatus();
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "x".repeat(1_000), { w: 2 });
    const after = await fetchStatus();
    const { clusterId, epoch, strategy, virtualNodes, replicas, partitions, nodes } = after;
    assert.deepEqual(
      [clusterId, epoch, strategy, virtualNodes, replicas, partitions],
      ["gramme", 1, "balanced", 0, 3, 16],
    );
    for (const [index, node] of nodes.entries()) {
      const { id, address, state, restoreCheck, pid, layoutEpoch, generation, storage } = node;
      assert.deepEqual(
        [id, address, state, restoreCheck, pid, layoutEpoch],
        [
          `n${index}`,
          cluster.addresses[index],
          "running",
          null,
          cluster.running(index).process.pid,
          1,
        ],
      );
      const { dir, engine, sync, boot, findings } = storage!;
      assert.ok(generation > 0);
      assert.ok(
        storage!.disk!.freeBytes > 0 && storage!.disk!.freeBytes < storage!.disk!.sizeBytes,
      );
      assert.deepEqual(
        [dir, engine, sync, boot, findings],
        [cluster.directory(index), "log", "always", "first", ""],
      );
      assert.ok(node.uptimeMs > before.nodes[index]!.uptimeMs);
      assert.match(node.version, /^\d+\.\d+\.\d+/);
      assert.equal(node.repair.pairs, 32);
      assert.equal(node.clusterId, clusterId);
      assert.ok(node.cpuMs > 0 && node.residentBytes > 0);
      const { memory } = node;
      assert.ok(memory.rowBytes > 0 && memory.rowBytes < memory.rowBytesMax);
      assert.ok(memory.rowBytesMax < memory.limitBytes);
      assert.ok(memory.bufferBytes < memory.bufferBytesMax && memory.evictedConnections === 0);
      assert.ok(node.clients >= 1, "the status command is a client");
      assert.ok(node.log!.segments >= 1 && !node.log!.isFull);
    }
    const sum = (of: (node: NodeStatus) => number, { nodes: all }: StatusDocument): number =>
      all.reduce((total, node) => total + of(node), 0);
    assert.ok(sum(({ keys }) => keys, after) - sum(({ keys }) => keys, before) >= 40);
    assert.ok(sum(({ bytes }) => bytes, after) - sum(({ bytes }) => bytes, before) >= 40_000);
    const growth = (of: (node: NodeStatus) => number): number => sum(of, after) - sum(of, before);
    assert.ok(growth(({ log }) => log!.rowsWritten) >= 40);
    assert.ok(growth(({ requests }) => requests.writes) >= 20);
    assert.ok(growth(({ requests }) => requests.durations.reduce((all, each) => all + each)) >= 20);
    assert.equal(
      growth(({ requests }) => requests.reads + requests.failed),
      0,
    );
    assert.equal(
      growth(({ requests }) => requests.readLatency.count),
      0,
    );
    assert.ok(growth(({ requests }) => requests.writeLatency.totalMs) > 0);
    const summary = after.cluster.totals;
    assert.deepEqual([summary.availability, after.cluster.unavailablePartitions], [1, []]);
    assert.ok(summary.requests - before.cluster.totals.requests >= 20);
    assert.equal(summary.failedRequests, before.cluster.totals.failedRequests);
    assert.ok(summary.meanReadMs! > 0 && summary.meanWriteMs! > 0);
    assert.equal(
      summary.storedBytes,
      sum(({ bytes }) => bytes, after),
    );

    await cluster.kill(2);
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "y", { w: 2 });
    const { nodes: left, cluster: degraded } = await fetchStatus();
    assert.deepEqual([degraded.totals.availability, degraded.unavailablePartitions], [2 / 3, []]);
    assert.ok(degraded.totals.cacheHitRate! > 0, "an overwrite reads a recent row");
    const { state, lastSeenMs } = degraded.nodes[2]!;
    assert.ok(state === "down" && lastSeenMs! > 0 && lastSeenMs! < left[0]!.uptimeMs);
    const { stdout } = await gramme(["status", "--details", "--node", cluster.addresses[0]!]);
    assert.match(stdout, /^n2 +\S+ +down( +-){5}$[^]*^n2 +\d+ m?s ago +- +- +-$/m);
    const { reason, ...down } = left[2] as object as { readonly reason: string };
    assert.deepEqual(down, { id: "n2", address: cluster.addresses[2], state: "down" });
    assert.match(reason, /127\.0\.0\.1/);
    assert.ok(left[0]!.hints + left[1]!.hints >= 20);
    const lost = left[0]!.peers.find(({ id }) => id === "n2")!;
    assert.notEqual(lost.state, "connected");
    assert.notEqual(lost.problem, "");
    assert.equal(lost.address, cluster.addresses[2]);
    await store.close();
    await cluster.start(2);
    const again = (await fetchStatus()).nodes[2]!;
    assert.equal(again.storage!.boot, "unclean");
    assert.ok(again.generation > nodes[2]!.generation);

    const paths = [...pathsOf(before), ...pathsOf(after), ...pathsOf(left[2], "nodes[]")];
    assertAll("status fields", [...new Set(paths)], STATUS_FIELDS);
    for (const [name, covering] of Object.entries(STATUS_FIELDS)) {
      assertCovered(name, name.slice(name.lastIndexOf(".") + 1).replaceAll("[]", ""), covering);
    }
  } finally {
    await cluster.end();
  }
});

interface StatusDocument {
  readonly clusterId: string;
  readonly epoch: number;
  readonly strategy: string;
  readonly virtualNodes: number;
  readonly replicas: number;
  readonly partitions: number;
  readonly cluster: ClusterView;
  readonly nodes: readonly NodeStatus[];
}

/** Fields that can be null or empty. Each counts as a single leaf. */
const WHOLE =
  /^cluster$|\.(?:scrub|queuedBytes|degraded|log|buckets|unsharded|journals|condition)$/;

/**
 * Returns the paths of all leaves, such as `nodes[].storage.dir`. Empty and null values are leaves.
 */
function pathsOf(value: unknown, path = ""): readonly string[] {
  if (WHOLE.test(path)) return [path];
  if (Array.isArray(value) && value.length > 0) {
    return value.flatMap((each: unknown) => pathsOf(each, `${path}[]`));
  }
  const fields = typeof value === "object" && value !== null ? Object.entries(value) : [];
  if (fields.length === 0) return [path];
  return fields.flatMap(([name, each]) => pathsOf(each, path === "" ? name : `${path}.${name}`));
}
