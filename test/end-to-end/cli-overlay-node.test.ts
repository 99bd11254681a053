/** Tests the durability, probes, metrics and settings of `gramme overlay start` processes. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type OverlayStatus, openOverlay, text } from "gramme";
import { gramme, grammeJson, RunningProcess } from "../support/cli.ts";
import { eventually } from "../support/eventually.ts";
import { at, freePorts } from "../support/ports.ts";
import { enginePackage } from "../support/programs.ts";

const SMALL_RESERVE = ["--set", "storage.reserveBytes=65536"];

/** A temporary working directory and the nodes that run in it. */
class Nodes {
  readonly dir: string = mkdtempSync(join(tmpdir(), "gramme-overlay-"));
  readonly #running: RunningProcess[] = [];

  constructor(context: TestContext) {
    context.after(async () => {
      await this.killAll();
      rmSync(this.dir, { recursive: true });
    });
  }

  async start(args: readonly string[], env: Record<string, string> = {}): Promise<RunningProcess> {
    const node = await RunningProcess.start(["overlay", "start", ...args], env, this.dir);
    this.#running.push(node);
    return node;
  }

  async killAll(): Promise<void> {
    await Promise.all(this.#running.splice(0).map((node) => node.stop("SIGKILL")));
  }
}

async function fetchStatus(http: string): Promise<OverlayStatus> {
  return (await (await fetch(`http://${http}/v1/status`)).json()) as OverlayStatus;
}

async function statusCodeOf(http: string, path: string): Promise<number> {
  const response = await fetch(`http://${http}${path}`);
  await response.arrayBuffer();
  return response.status;
}

/** Returns the value of one series, or NaN if it has no sample. */
async function sample(http: string, series: string): Promise<number> {
  const lines = (await (await fetch(`http://${http}/metrics`)).text()).split("\n");
  return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length));
}

test(
  "overlay: values and node ids survive a kill of every node",
  enginePackage("rocksdb"),
  async (context) => {
    const nodes = new Nodes(context);
    const ports = await freePorts(6);
    const [listens, https] = [ports.slice(0, 3).map(at), ports.slice(3).map(at)];
    const engines = [
      SMALL_RESERVE,
      ["--engine", "lmdb"],
      ["--engine", "rocksdb", "--sync", "always"],
    ];
    const startAll = async (seeds: readonly string[]): Promise<readonly OverlayStatus[]> => {
      for (const [index, flags] of engines.entries()) {
        await nodes.start([
          "--listen",
          listens[index]!,
          "--http",
          https[index]!,
          ...flags,
          ...seeds,
        ]);
      }
      return eventually("the nodes know each other", async () => {
        const statuses = await Promise.all(https.map(fetchStatus));
        assert.deepEqual(
          statuses.map(({ contacts }) => contacts),
          [2, 2, 2],
        );
        return statuses;
      });
    };
    const before = await startAll(["--seeds", listens[0]!]);
    assert.deepEqual(
      before.map(({ storage }) => storage?.engine),
      ["log", "lmdb", "rocksdb"],
    );
    assert.ok(existsSync(join(nodes.dir, ".gramme", `overlay-${ports[0]}`, "log")));

    await using writer = await openOverlay({ seeds: listens });
    await writer.put("deleted", "value", { w: 3 });
    await writer.delete("deleted");
    const carts = writer.bucket("carts", text, { mode: "siblings" });
    for (const item of ["book", "pen"]) await carts.put("alice", item);
    // The nodes are killed while other writes are in progress.
    const acknowledged: string[] = [];
    let killed: Promise<void> | undefined;
    const write = async (worker: number): Promise<void> => {
      for (let index = 0; killed === undefined; index++) {
        const key = `${worker} ${index}`;
        try {
          await writer.put(key, key, { retries: 0 });
        } catch (error) {
          if (killed === undefined) throw error;
          return;
        }
        if (acknowledged.push(key) === 100) killed = nodes.killAll();
      }
    };
    await Promise.all(Array.from({ length: 8 }, (_, worker) => write(worker)));
    await killed;
    await writer.close();

    // Without seeds, the nodes find each other through their stored addresses.
    const after = await startAll([]);
    assert.deepEqual(
      after.map(({ id }) => id),
      before.map(({ id }) => id),
    );
    assert.ok(
      after.every(({ records, storage }) => records > 0 && !/discarded/.test(storage!.findings)),
    );
    await using reader = await openOverlay({ seeds: listens });
    assert.deepEqual(await reader.getMany(acknowledged), acknowledged);
    assert.equal(await reader.get("deleted"), undefined);
    const cart = await reader.bucket("carts", text, { mode: "siblings" }).getSiblings("alice");
    assert.deepEqual(cart.values.toSorted(), ["book", "pen"]);
    const locked = await gramme(["overlay", "start", "--data-dir", after[0]!.storage!.dir]);
    assert.match(locked.stderr, /is in use by/);
  },
);

test("overlay: a node serves probes, metrics and values over HTTP", async (context) => {
  const nodes = new Nodes(context);
  const [listen = "", seed = "", http = ""] = (await freePorts(3)).map(at);
  const node = await nodes.start([
    "--memory",
    "--listen",
    listen,
    "--seeds",
    seed,
    "--http",
    http,
    ..."--http-allow-anonymous --shutdown-delay 1m --shutdown-timeout 2s".split(" "),
    ..."--refresh-interval 1s --rpc-timeout 1s".split(" "),
  ]);
  assert.equal(await statusCodeOf(http, "/healthz"), 200);
  assert.equal(await statusCodeOf(http, "/readyz"), 503);
  assert.equal(await sample(http, "gramme_overlay_ready"), 0);
  assert.match((await fetchStatus(http)).notReady.join(), /^no seed has responded/);
  await using other = await openOverlay({ listen: seed, seeds: [listen] });
  await eventually("ready", async () => assert.equal(await statusCodeOf(http, "/readyz"), 200));

  const url = `http://${http}/v1/kv/default/greeting`;
  assert.ok((await fetch(url, { method: "PUT", body: "hello" })).ok);
  assert.equal(await (await fetch(url)).text(), "hello");
  assert.equal(await statusCodeOf(http, "/v1/layout"), 501);
  for (const route of ["kv", "watch"]) {
    assert.equal(await statusCodeOf(http, `/v1/${route}/default`), 400, route);
  }
  const expected = {
    gramme_overlay_ready: 1,
    gramme_overlay_contacts: 1,
    gramme_overlay_records: 1,
    'gramme_overlay_requests_total{operation="put",outcome="stored"}': 1,
    'gramme_overlay_rpcs_sent_total{type="store"}': other.status().rpcsReceived.store,
    gramme_ready: Number.NaN,
  };
  for (const [series, value] of Object.entries(expected)) {
    assert.equal(await sample(http, series), value, series);
  }
  assert.ok((await sample(http, 'gramme_overlay_rpc_duration_seconds_count{type="store"}')) >= 1);
  assert.equal((await fetchStatus(http)).storage, null);
  assert.ok(!existsSync(join(nodes.dir, ".gramme")));

  // With the default intervals, an idle node starts no lookup for half a minute.
  const lookups = (): Promise<number> =>
    sample(http, "gramme_overlay_lookup_duration_seconds_count");
  const idle = await lookups();
  await eventually("buckets are refreshed", async () => assert.ok((await lookups()) >= idle + 2));

  const stopped = node.stop();
  await eventually("unready", async () => assert.equal(await statusCodeOf(http, "/readyz"), 503));
  assert.equal(await stopped, 3);
  assert.match(node.stderr, /did not shut down within 2 s/);
});

test("overlay: settings come from flags, variables and the file, in that order", async (context) => {
  const nodes = new Nodes(context);
  const [listen = ""] = (await freePorts(1)).map(at);
  const file = join(nodes.dir, "overlay.yaml");
  const kademlia = "k: 8, alpha: 2, rpcTimeoutMs: 1 s, refreshIntervalMs: 10 min, replicas: 1";
  writeFileSync(file, `listen: ${listen}\nname: lab\nkademlia: { ${kademlia} }\n`);
  const env = { GRAMME_OVERLAY_CONFIG: file, GRAMME_OVERLAY_ALPHA: "4", GRAMME_OVERLAY_K: "9" };
  const config = (...args: readonly string[]): ReturnType<typeof gramme> =>
    gramme(["overlay", "config", ...args], { env });

  const printed = await config("print", "--k", "10", "--json");
  assert.equal(printed.stderr, "");
  const { settings } = JSON.parse(printed.stdout) as { settings: { name: string }[] };
  assert.deepEqual(settings.filter(({ name }) => name.startsWith("kademlia.")).slice(0, 5), [
    { name: "kademlia.k", value: 10, from: "--k" },
    { name: "kademlia.alpha", value: 4, from: "GRAMME_OVERLAY_ALPHA" },
    { name: "kademlia.rpcTimeoutMs", value: 1_000, from: `${file}:3` },
    { name: "kademlia.refreshIntervalMs", value: 600_000, from: `${file}:3` },
    { name: "kademlia.neighborIntervalMs", value: 600_000, from: "default" },
  ]);
  const invalid = await config("check", "--alpha", "0", "--json");
  assert.equal(invalid.code, 2);
  assert.match(invalid.stdout + invalid.stderr, /gramme overlay config explain kademlia\.alpha/);
  assert.match((await config("explain", "--k", "--json")).stdout, /"GRAMME_OVERLAY_K"/);
  assert.match((await config("schema")).stdout, /"refreshIntervalMs"/);

  await nodes.start(["--config", file, ...SMALL_RESERVE], {
    GRAMME_OVERLAY_KADEMLIA_RECORDS_MAX: "1",
  });
  const target = ["--node", listen, "--name", "lab"];
  assert.equal((await grammeJson(["overlay", "put", "a", "1", ...target]))["stored"], true);
  assert.match((await gramme(["overlay", "put", "b", "2", ...target])).stderr, /they are full/);
  writeFileSync(file, "peers: [n0]\n");
  const rejected = await gramme(["overlay", "start", "--config", file]);
  assert.match(rejected.stderr, /overlay\.yaml:1: peers: there is no such setting/);
});
