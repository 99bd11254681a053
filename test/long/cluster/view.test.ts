/** The cluster-wide HTTP routes, on real processes that use tokens. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type {
  ClusterCommandResult,
  ClusterView,
  EventEntry,
  KeyLocation,
  LayoutPlan,
} from "#src/core/node/reports/cluster-view.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-view-"));
const token = generateToken("root");
const [http = 0, ...ports] = await freePorts(4);
const nodes: RunningProcess[] = [];

function start(index: number): Promise<RunningProcess> {
  const peers = ports.map((port, each) => `n${each}=${at(port)}`).join(",");
  const args = ["start", "--id", `n${index}`, "--listen", at(ports[index]!), "--peers", peers];
  args.push("--tokens", join(dir, "tokens"), ...SMALL_RING);
  if (index === 0) args.push("--http", at(http));
  return RunningProcess.start(args, {
    GRAMME_SECRET: "a secret that is long enough for a cluster",
  });
}

/** Sends a POST if there is a body. */
async function call<Document>(path: string, body?: object): Promise<Document> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const post = body && { method: "POST", body: JSON.stringify(body) };
  const response = await fetch(`http://${at(http)}/v1/${path}`, { headers, ...post });
  assert.equal(response.status, 200, path);
  return (await response.json()) as Document;
}

function viewWhen(holds: (view: ClusterView) => boolean): Promise<ClusterView> {
  return eventually(
    "the expected view",
    async () => {
      const view = await call<ClusterView>("cluster");
      assert.ok(holds(view), JSON.stringify(view));
      return view;
    },
    30_000,
  );
}

function cli(...args: string[]): Promise<string> {
  const run = gramme([...args, "--node", at(ports[0]!)], { env: { GRAMME_TOKEN: token } });
  return run.then(({ stdout }) => stdout);
}

before(async () => {
  const grants = ["admin", "read *", "write *"].map((line) => parseGrant(line) as Grant);
  writeTokens(join(dir, "tokens"), [
    { name: "root", hash: hashToken(token), grants, expiresMs: undefined },
  ]);
  nodes.push(...(await Promise.all([0, 1, 2].map(start))));
});

after(async () => {
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  rmSync(dir, { recursive: true });
});

test("cluster view: a repair on all nodes verifies every partition", async () => {
  await viewWhen(({ verdict }) => verdict.level === "healthy");
  const { remaining, unreachable } = await call<ClusterCommandResult>("repair", { allNodes: true });
  assert.ok(remaining > 32, "one node has only 32 pairs");
  assert.deepEqual(unreachable, []);
  const { repair } = await viewWhen(
    (view) => view.repair.pairs === 96 && view.repair.reason === "",
  );
  assert.equal(repair.verifiedMs.filter((ms) => ms !== null).length, 16);
});

test("cluster view: concurrent callers share one query", async () => {
  const views = await Promise.all([1, 2, 3, 4].map(() => call<ClusterView>("cluster")));
  // The previous result may expire between two of the calls.
  assert.ok(new Set(views.map(({ time }) => time)).size <= 2);
});

test("cluster view: an admin command discards the shared result", async () => {
  for (const allNodes of [false, true]) {
    const earlier = await call<ClusterView>("cluster");
    await call("hints/deliver", { allNodes });
    assert.ok((await call<ClusterView>("cluster")).time > earlier.time);
  }
});

test("cluster view: locate agrees with the CLI, and a plan shows what moves", async () => {
  await cli("put", "secret-key", "v", "-w", "all");
  const found = await call<KeyLocation>("locate/default/secret-key");
  const printed = JSON.parse(await cli("locate", "secret-key", "--json")) as {
    readonly partition: number;
    readonly replicas: readonly { readonly node: string }[];
  };
  assert.deepEqual(
    [found.partition, found.replicas, found.fallbacks],
    [printed.partition, printed.replicas.map(({ node }) => node), []],
  );
  await viewWhen((view) => view.nodes.every(({ stats }) => stats !== null && stats.bytes > 0));
  const members = [{ id: "n0" }, { id: "n1" }, { id: "n2" }, { id: "n3", address: "db3:7400" }];
  const plan = await call<LayoutPlan>("layout/plan", { desired: { members } });
  assert.deepEqual([plan.moved, plan.members[3]!.gained], [12, 12]);
  const full = await call<LayoutPlan>("layout/plan", { desired: { members, replicas: 4 } });
  assert.ok(full.movedBytes > 0 && full.etaMs > 0);
});

test("cluster view: reports a paused node, its hints, and the recovery", async () => {
  nodes[2]!.kill("SIGSTOP");
  await viewWhen((view) => view.nodes[2]!.state === "down");
  await cli("put", "secret-key", "w");
  const { problems, hints, repair } = await viewWhen((view) => view.hints.length > 0);
  assert.deepEqual(
    problems.map(({ message }) => message),
    ["n2 is down or cut off.", "n2 has yet to receive 1 hint."],
  );
  assert.deepEqual([repair.verified, repair.pairs], [32, 96]);
  assert.match(hints[0]!.reason, /^Delivery waits until n[01] can reach n2\.$/);
  const status = JSON.parse(await cli("status", "--json", "--timeout", "1500")) as {
    cluster: ClusterView;
  };
  assert.deepEqual(status.cluster.problems, problems);
  assert.deepEqual(await call("hints/deliver", { allNodes: true }), {
    remaining: 1,
    unreachable: ["n2"],
  });

  nodes[2]!.kill("SIGCONT");
  await viewWhen((view) => view.verdict.level === "healthy");
  await eventually(
    "the events",
    async () => {
      const { events } = await call<{ events: readonly EventEntry[] }>("events");
      const text = events.map(({ message }) => message).join("\n");
      assert.match(text, /delivered 1 hint to n2[^]*lost its connection to n2[^]*n1 listens/);
      assert.ok(!JSON.stringify(events).includes("secret-key"));
    },
    30_000,
  );
});

test("cluster view: the last node reports every partition as unavailable", async () => {
  await Promise.all(nodes.slice(1).map((node) => node.stop("SIGKILL")));
  const view = await viewWhen(
    (each) => each.nodes.filter(({ state }) => state === "down").length === 2,
  );
  assert.deepEqual([view.verdict.level, view.unavailablePartitions.length], ["unavailable", 16]);
});
