/** The logs of real processes: their format, and the absence of warnings in a healthy cluster. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "gramme";
import { LocalCluster, localMembers } from "#src/cli/node/local-cluster.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

/** These warnings are true on a machine that is busy with other tests. */
const CAUSED_BY_LOAD = ["stall-detected", "slow-request", "disk-degraded"];

function temporaryDirectory(t: TestContext): string {
  const dir = mkdtempSync(join(tmpdir(), "gramme-logs-"));
  t.after(() => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }));
  return dir;
}

/** A slow replica gets a hint, and a node that stops with a hint has reason to warn. */
async function hintsDelivered(node: RunningProcess): Promise<void> {
  for (const [, target] of node.log.matchAll(/stored \d+ hints? for (db-\d)/g)) {
    await output(node, new RegExp(`delivered \\d+ hints? to ${target}`));
  }
}

/** Starts three nodes one after another, restarts one of them, and stops them in turn. */
async function assertHealthyLife(
  argsOf: (index: number) => readonly string[],
  env: Readonly<Record<string, string>>,
  write: () => Promise<void>,
): Promise<void> {
  const all: RunningProcess[] = [];
  const start = async (index: number): Promise<RunningProcess> => {
    const node = RunningProcess.watch(["start", "--id", `db-${index}`, ...argsOf(index)], env);
    all.push(node);
    await output(node, /^(listening|join-waiting) /m);
    return node;
  };
  try {
    const nodes = [await start(2), await start(0), await start(1)];
    for (const node of nodes) await output(node, /^ready /m);
    await write();
    assert.equal(await nodes[0]!.stop(), 0);
    await output(nodes[1]!, /db-2 has shut down/);
    nodes[0] = await start(2);
    await output(nodes[0], /^ready /m);
    await Promise.all(nodes.map(hintsDelivered));
    assert.deepEqual(await Promise.all(nodes.map((node) => node.stop())), [0, 0, 0]);
  } finally {
    await Promise.all(all.map((node) => node.stop("SIGKILL")));
  }
  for (const { stdout, stderr, entries } of all) {
    assert.deepEqual([stdout, entries.length], ["", stderr.trimEnd().split("\n").length], stderr);
    const warnings = entries.filter(({ level, kind }) => {
      return level !== "info" && !CAUSED_BY_LOAD.includes(kind);
    });
    assert.deepEqual(warnings, [], stderr);
    for (const kind of ["storage-opened", "listening", "ready", "stopped"]) {
      assert.equal(entries.filter((entry) => entry.kind === kind).length, 1, stderr);
    }
  }
}

async function writeOneKey(port: number, options: { token?: string } = {}): Promise<void> {
  await using db = await connect([at(port)], options);
  await db.put("greeting", "hello", { timeoutMs: 20_000 });
}

test("logs: a cluster with fixed peers starts, restarts and stops without a warning", async (t) => {
  const dir = temporaryDirectory(t);
  const ports = await freePorts(3);
  const peers = ports.map((port, index) => `db-${index}=${at(port)}`).join(",");
  const argsOf = (index: number): readonly string[] => [
    ...["--listen", at(ports[index]!), "--peers", peers, "--data-dir", join(dir, `${index}`)],
    ...SMALL_RING,
    ...SMALL_RESERVE,
  ];
  await assertHealthyLife(argsOf, {}, () => writeOneKey(ports[0]!));
});

test("logs: a cluster with the settings of the chart logs no warning", async (t) => {
  const dir = temporaryDirectory(t);
  const api = await FakeKubernetes.start("db");
  api.replicas = 3;
  t.after(() => api.stop());
  const ports = await freePorts(12);
  const tokens = join(dir, "tokens");
  const created = await gramme(["tokens", "create", "app", "--allow", "write *", "--file", tokens]);
  const argsOf = (index: number): readonly string[] => [
    ...["--listen", "--http", "--grpc", "--redis"].flatMap((flag, offset) => {
      return [flag, `0.0.0.0:${ports[3 * offset + index]}`];
    }),
    ...["--advertise", at(ports[index]!), "--allow-insecure", "--tokens", tokens],
    ...["--bootstrap-expect", "3", "--seeds", ports.slice(0, 3).map(at).join(",")],
    ...["--statefulset", "db", "--service-account-dir", api.serviceAccountDir],
    ...["--data-dir", join(dir, `${index}`), ...SMALL_RING, ...SMALL_RESERVE],
  ];
  const env = { ...api.env, GRAMME_SECRET: "a secret that is long enough for the cluster" };
  const token = created.stdout.trim();
  await assertHealthyLife(argsOf, env, () => writeOneKey(ports[0]!, { token }));
});

test("local cluster: waits while a node makes progress, and then says what it waits for", async (t) => {
  const script = join(temporaryDirectory(t), "node.mjs");
  // This stands in for a node whose refill advances for 6 s, and then stalls.
  writeFileSync(
    script,
    `let refilled = 0;
    process.on("disconnect", () => process.exit());
    setInterval(() => {
      refilled = Math.min(refilled + 1, 60);
      const message = "n0 is not ready: refilled " + refilled + ".";
      console.error(JSON.stringify({ time: "", kind: "not-ready", message, refilled }));
    }, 100);`,
  );
  const [, program = ""] = process.argv;
  process.argv[1] = script;
  t.after(() => void (process.argv[1] = program));
  const cluster = new LocalCluster(localMembers(await freePorts(1)), () => []);
  t.after(() => cluster.stop());
  cluster.start(() => {});
  await assert.rejects(
    cluster.ready(4_000),
    /no progress for 4 s\. n0 is not ready: refilled 60\./,
  );
});
