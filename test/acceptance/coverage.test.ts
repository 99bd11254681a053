/**
 * Everything that can be set, every flag of every verb and every field of the status has an effect
 * that a test shows. The tables are in `effects-shown.ts` and `status-shown.ts`; here they are held
 * against what there is.
 */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { test } from "node:test";
import type { NodeStatus } from "#src/core/node/status.ts";
import { SHARED_SETTINGS } from "#src/server/config/process-settings.ts";
import { gramme, helpPages } from "../support/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../support/durable-cluster.ts";
import { FLAGS } from "./flag-coverage.ts";
import type { CoveringTest } from "./covering-test.ts";
import { SETTINGS } from "./setting-coverage.ts";
import { STATUS_FIELDS } from "./status-coverage.ts";

/** The named test is there, and its file speaks of the name in question. */
function assertShown(name: string, word: string, [file, title]: CoveringTest): void {
  const path = `dist/${file}.test.js`;
  assert.ok(existsSync(path), `${name}: there is no ${path}`);
  const text = readFileSync(path, "utf8");
  assert.ok(text.includes(title), `${name}: ${file} has no test "${title}"`);
  const spoken = new RegExp(`(?<![\\w-])${word}(?![\\w-])`);
  assert.ok(spoken.test(text), `${name}: ${file} says nothing of ${word}`);
}

function assertAll(
  description: string,
  names: readonly string[],
  table: Readonly<Record<string, CoveringTest>>,
): void {
  assert.deepEqual(names.toSorted(), Object.keys(table).toSorted(), description);
}

test("acceptance 13: every setting has an effect that a test shows", () => {
  const settings = SHARED_SETTINGS.filter(({ section }) => section !== "");
  assertAll(
    "settings",
    settings.map(({ name }) => name),
    SETTINGS,
  );
  for (const { name, field, configField } of settings) {
    // Simulator tests use the name of the core's field.
    assertShown(name, `(${field}|${configField ?? field})`, SETTINGS[name]!);
  }
});

test("acceptance 13: every flag of every verb has an effect that a test shows", async () => {
  const flags = new Map<string, readonly string[]>();
  for (const [command, page] of await helpPages()) {
    const listed = [...page.matchAll(/^ {2}(?:-\w, )?(--[a-z-]+)/gm)].map(([, flag]) => flag!);
    flags.set(
      command,
      listed.filter((flag) => flag !== "--help"),
    );
  }
  const names = [...flags].flatMap(([command, listed]) => {
    // These two resolve the flags of `start` with the same code as `start`.
    const inherited = /^config (?:check|print)$/.test(command) ? flags.get("start")! : [];
    return listed.filter((flag) => !inherited.includes(flag)).map((flag) => `${command} ${flag}`);
  });
  assert.ok(names.length > 100, `only ${names.length} flags were found`);
  assertAll("flags", names, FLAGS);
  for (const [name, shown] of Object.entries(FLAGS)) {
    const flag = name.slice(name.lastIndexOf(" ") + 1);
    // -r and -w have a short form that is as good.
    const word = flag.length === 3 ? `--?${flag.slice(2)}` : flag;
    assertShown(name, word, shown);
  }
});

test("acceptance 13: every field of the status says what is so", async () => {
  const cluster = await DurableCluster.start({ args: [...SMALL_RESERVE, "--partitions", "16"] });
  const ask = async (): Promise<StatusDocument> => {
    const args = ["status", "--partitions", "--json", "--node", cluster.addresses[0]!];
    return JSON.parse((await gramme(args)).stdout) as StatusDocument;
  };
  try {
    const store = await cluster.connect();
    const before = await ask();
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "x".repeat(1_000), { w: 2 });
    const after = await ask();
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
      assert.deepEqual(
        [dir, engine, sync, boot, findings],
        [cluster.directory(index), "log", "always", "first", ""],
      );
      assert.ok(node.uptimeMs > before.nodes[index]!.uptimeMs);
      assert.match(node.version, /^\d+\.\d+\.\d+/);
      assert.equal(node.repair.pairs, 32);
      assert.equal(node.clusterId, clusterId);
      assert.ok(node.cpuMs > 0 && node.residentBytes > 0);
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

    await cluster.kill(2);
    for (let i = 0; i < 20; i++) await store.put(`${i}`, "y", { w: 2 });
    const { nodes: left } = await ask();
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
    const again = (await ask()).nodes[2]!;
    assert.equal(again.storage!.boot, "unclean");
    assert.ok(again.generation > nodes[2]!.generation);

    const paths = [...pathsOf(before), ...pathsOf(after), ...pathsOf(left[2], "nodes[]")];
    assertAll("fields of the status", [...new Set(paths)], STATUS_FIELDS);
    for (const [name, shown] of Object.entries(STATUS_FIELDS)) {
      assertShown(name, name.slice(name.lastIndexOf(".") + 1).replaceAll("[]", ""), shown);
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
  readonly nodes: readonly NodeStatus[];
}

/** What is nothing or empty at times, and counts as one. */
const WHOLE = /\.(?:scrub|queuedBytes|degraded|log)$/;

/** The names of all leaves: `nodes[].storage.dir`. What is empty or nothing is a leaf as well. */
function pathsOf(value: unknown, path = ""): readonly string[] {
  if (WHOLE.test(path)) return [path];
  if (Array.isArray(value) && value.length > 0) {
    return value.flatMap((each: unknown) => pathsOf(each, `${path}[]`));
  }
  const fields = typeof value === "object" && value !== null ? Object.entries(value) : [];
  if (fields.length === 0) return [path];
  return fields.flatMap(([name, each]) => pathsOf(each, path === "" ? name : `${path}.${name}`));
}
