/** Tests Kademlia clusters of embedded nodes, and the client that finds keys by lookups. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import {
  connectKademlia,
  type KademliaStore,
  type NodeSettings,
  open,
  type Store,
  text,
} from "gramme";
import { nodeId } from "#src/core/model/node-id.ts";
import { encodeAdmin } from "#src/core/wire/admin.ts";
import { encodeAuth } from "#src/core/wire/auth-codec.ts";
import { Certificates } from "../../support/certificates.ts";
import { gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { NODE, RawConnection } from "../../support/raw-connection.ts";
import { TcpProxy } from "../../support/faults/tcp-proxy.ts";
import { recordSettings } from "../../support/usage.ts";

const PATIENT = { requestTimeoutMs: 10_000 };
const VALUE = Uint8Array.of(0, 255, 7);

/** Starts nodes that each have the previous one as their seed, and waits for the last change. */
async function startNodes(
  t: TestContext,
  count: number,
  settingsOf: (id: string) => Partial<NodeSettings> = () => ({}),
): Promise<{ readonly stores: readonly Store[]; readonly addresses: readonly string[] }> {
  const addresses = (await freePorts(count)).map(at);
  const stores: Store[] = [];
  t.after(() => Promise.all(stores.map((store) => store.close())));
  for (const [index, listen] of addresses.entries()) {
    const id = `n${index}`;
    const own = index === 0 ? { partitions: 16 } : { seeds: [addresses[index - 1]!] };
    const request = { timeoutMs: 10_000 };
    stores.push(
      await open({
        node: { id, listen, kademlia: true, request, ...own, ...recordSettings(settingsOf(id)) },
      }),
    );
  }
  await eventually(
    "the last join",
    async () => {
      for (const { nodes, change } of stores.map((store) => store.layout())) {
        assert.deepEqual([nodes.length, change], [count, null]);
      }
    },
    60_000,
  );
  return { stores, addresses };
}

test("kademlia: a client finds the owners of any key from one address, in several hops", async (t) => {
  const overlay = { k: 3, alpha: 2, rpcTimeoutMs: 10_000, refreshIntervalMs: 1_000 };
  const { stores, addresses } = await startNodes(t, 7, () => ({ overlay }));
  const keys = Array.from({ length: 40 }, (_, index) => `key ${index}`);
  await eventually(
    "complete routing tables",
    async () => {
      for (const key of keys) {
        await using fresh = await connectKademlia([addresses[0]!], PATIENT);
        const { closest, queries } = await fresh.lookup(key);
        assert.deepEqual(closest, stores[0]!.ownersOf(key));
        assert.ok(queries.some(({ hop }) => hop > 1));
      }
    },
    60_000,
  );

  await using db = await connectKademlia([addresses[0]!], PATIENT);
  for (const key of keys) await db.put(key, key);
  await db.group("locks").bucket("locks", text).put("leader", "n1");
  assert.equal(await db.bucket<number>("totals").update("total", (total = 0) => total + 1), 1);
  const tags = db.bucket("tags", text, { conflicts: "siblings" });
  for (const tag of ["a", "b"]) await tags.put("post", tag, { w: 2 });
  assert.equal((await tags.getSiblings("post")).values.length, 2);
  await assert.rejects(db.bucket("tags", text).get("post"), { code: "KIND_MISMATCH" });
  // These nodes are in memory, so they hand over their keys.
  await Promise.all([0, 2, 4, 6].map((index) => stores[index]!.close()));
  for (const key of keys) assert.equal(await db.get(key), key);
  assert.equal(await db.bucket("locks", text).get("leader"), "n1");
  assert.throws(() => db.scan(), { code: "INVALID_ARGUMENT" });
});

test("kademlia: every new handle finds the present kind of its bucket", async (t) => {
  const { stores, addresses } = await startNodes(t, 1);
  await using db = await connectKademlia(addresses, PATIENT);
  const handles = {
    linearizable: () => db.bucket("views", text),
    dynamo: () => db.bucket("views", text, { conflicts: "newest" }),
  };
  let former: keyof typeof handles = "linearizable";
  await handles[former]().put("k", former);
  for (const kind of ["dynamo", "linearizable", "dynamo"] as const) {
    await stores[0]!.bucket("views").configure({ kind });
    await assert.rejects(handles[former]().get("k"), { code: "KIND_MISMATCH" });
    await assert.rejects(handles[former]().put("k", "refused"), { code: "KIND_MISMATCH" });
    assert.equal(await handles[kind]().get("k"), former);
    await handles[kind]().put("k", kind);
    former = kind;
  }
});

test("kademlia: a record replaces the earlier one, is limited, and expires", async (t) => {
  const overlay = { recordTtlMs: 4_000, recordsMax: 1 };
  const { addresses } = await startNodes(t, 2, () => ({ overlay }));
  await using db = await connectKademlia([addresses[1]!]);
  assert.equal(await db.findValue("key"), undefined);
  await db.store("key", Uint8Array.of(1));
  await assert.rejects(db.store("other", VALUE), { code: "OVERLOADED" });
  await assert.rejects(db.store("key", new Uint8Array(8_193)), { code: "VALUE_TOO_LARGE" });
  assert.equal(await db.store("key", VALUE), 2);
  assert.deepEqual(await db.findValue("key"), VALUE);
  await eventually("the expiry", async () => assert.equal(await db.findValue("key"), undefined));
  await eventually("free room", () => db.store("other", VALUE));
});

test("kademlia: TLS and tokens cover the lookups and the records", async (t) => {
  const certificates = new Certificates();
  const tokens = join(certificates.dir, "tokens");
  t.after(() => certificates.remove());
  const create = async (name: string, grant: string): Promise<string> =>
    (await gramme(["tokens", "create", name, "--allow", grant, "--file", tokens])).stdout.trim();
  const [reader, writer] = [await create("reader", "read *"), await create("writer", "write *")];
  const { addresses } = await startNodes(t, 2, (id) => ({
    tokens,
    tls: certificates.make("node", id),
  }));
  const tls = certificates.make("client", "app");
  await assert.rejects(connectKademlia(addresses), { code: "OPEN_FAILED" });
  await assert.rejects(connectKademlia(addresses, { tls }), { code: "FORBIDDEN" });
  await using db = await connectKademlia([addresses[0]!], { tls, token: reader, ...PATIENT });
  await eventually("both contacts", async () =>
    assert.equal((await db.lookup("key")).closest.length, 2),
  );
  await assert.rejects(db.store("key", VALUE), { code: "FORBIDDEN" });
  await using writing = await connectKademlia([addresses[0]!], { tls, token: writer });
  assert.equal(await writing.store("key", VALUE), 2);
  assert.deepEqual([await db.findValue("key"), await db.get("key")], [VALUE, undefined]);
});

test("kademlia: the records count toward the rate limit of a token", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const tokens = join(dir, "tokens");
  const grants = ["--allow", "read *", "--allow", "write *", "--rate", "1"];
  const created = await gramme(["tokens", "create", "slow", ...grants, "--file", tokens]);
  const { addresses } = await startNodes(t, 1, () => ({ tokens, secret: "s".repeat(32) }));
  const target = "0".repeat(40);
  const record = { value: "", remainingMs: 1_000 };
  const requests = [
    { kind: "find-value", target },
    { kind: "store", target, record },
  ];
  for (const request of requests) {
    const connection = new RawConnection(addresses[0]!);
    t.after(() => connection.close());
    connection.sendHandshake();
    const call = { id: 1, method: "kademlia.rpc", json: JSON.stringify({ request }) };
    connection.send((writer) => {
      encodeAuth(writer, { kind: "token", token: created.stdout.trim() });
      for (let count = 0; count < 10; count++) encodeAdmin(writer, "adminRequest", call);
    });
    await eventually(`a refused ${request.kind}`, async () => {
      assert.match(Buffer.from(connection.frames.at(-1)!.body).toString(), /limited to 1 /);
    });
  }
  const token = created.stdout.trim();
  await using db = await eventually("a connection", () => connectKademlia(addresses, { token }));
  const reads = Array.from({ length: 10 }, () => db.findValue("key"));
  await assert.rejects(Promise.all(reads), { code: "OVERLOADED" });
});

test("kademlia: a node with another secret is in no routing table", async (t) => {
  const { addresses } = await startNodes(t, 2, () => ({ secret: "s".repeat(32) }));
  const abort = new AbortController();
  const node = {
    id: "x",
    listen: "127.0.0.1:0",
    kademlia: true,
    seeds: addresses,
    secret: "x".repeat(32),
  };
  let reason = "";
  const opening = open({
    node,
    signal: abort.signal,
    onEvent: (event) => {
      if (event.kind !== "join-waiting") return;
      reason = event.reason;
      abort.abort();
    },
  });
  await assert.rejects(opening);
  assert.match(reason, /different cluster secrets/);
  await using db = await connectKademlia(addresses);
  assert.deepEqual((await db.lookup("key")).closest.toSorted(), ["n0", "n1"]);
});

test("kademlia: a node and a client refuse a cluster that does not run it", async () => {
  const seeds = (await freePorts(1)).map(at);
  await using _ = await open({ node: { id: "n0", listen: seeds[0]! } });
  const node = { id: "n1", listen: "127.0.0.1:0", kademlia: true, seeds };
  await assert.rejects(open({ node }), /started without --kademlia/);
  await assert.rejects(connectKademlia(seeds), /started without --kademlia/);
  const { stderr } = await gramme(["kademlia", "table", "--node", seeds[0]!]);
  assert.match(stderr, /started without --kademlia/);
});

test("kademlia: the CLI stores and finds a record, and the metrics count the requests", async (t) => {
  const [listen, http] = (await freePorts(2)).map(at) as [string, string];
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await using db = await open({
    node: { id: "n0", listen, dataDir, kademlia: true },
    http: { listen: http },
  });
  await db.bucket("orders").put(["ada", 1], 1);
  const node = ["--node", listen];
  assert.equal((await gramme(["kademlia", "find-value", "key", ...node])).code, 1);
  assert.equal((await grammeJson(["kademlia", "store", "key", "hi", ...node]))["nodes"], 1);
  assert.equal((await gramme(["kademlia", "find-value", "key", ...node])).stdout, "hi\n");
  assert.equal((await grammeJson(["kademlia", "find-value", "key", ...node]))["base64"], "aGk=");
  const lookup = await grammeJson([
    "kademlia",
    "lookup",
    '["ada",1]',
    "--tuple",
    "-b",
    "orders",
    ...node,
  ]);
  assert.deepEqual([lookup["closest"], lookup["exists"]], [["n0"], true]);
  const metrics = await (await fetch(`http://${http}/metrics`)).text();
  assert.match(metrics, /^gramme_overlay_records 1$/m);
  assert.match(metrics, /^gramme_overlay_rpcs_received_total\{type="store"\} 1$/m);
});

test("kademlia: a first node keeps running if it has grown during its check", async (t) => {
  const [port, proxyPort, other] = (await freePorts(3)) as [number, number, number];
  const failures: Error[] = [];
  const limits = { handshakeTimeoutMs: 60_000 };
  await using first = await open({
    node: { id: "n0", listen: at(port), kademlia: true, partitions: 16, limits },
    onFatal: (error) => void failures.push(error),
  });
  // The check starts when n1 has a later layout, which it can get from another process of n0. The
  // proxy delays the response until both have the same layout, so it can come from n0 itself.
  const proxy = await TcpProxy.start(proxyPort, port);
  t.after(() => proxy.close());
  proxy.goDead();
  const early = new RawConnection(at(port));
  early.sendHandshake({ ...NODE, nodeId: nodeId("n1"), layoutEpoch: 2, address: at(proxyPort) });
  await eventually("the check", async () => assert.equal(proxy.dialCount, 1));
  early.close();
  const node = { id: "n1", listen: at(other), kademlia: true, seeds: [at(port)] };
  await using second = await open({ node });
  const hasJoined = async (): Promise<void> => {
    for (const { nodes, change } of [first.layout(), second.layout()]) {
      assert.deepEqual([nodes.length, change], [2, null]);
    }
  };
  await eventually("the join", hasJoined, 60_000);
  proxy.revive();
  await eventually("the end of the check", async () => assert.equal(proxy.socketCount, 0));
  await first.put("key", "value");
  assert.deepEqual(failures, []);
});

test("kademlia: a first node without its data stops, and rejoins with a seed", async (t) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));
  const { stores, addresses } = await startNodes(t, 3, (id) => (id === "n0" ? { dataDir } : {}));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  await stores[0]!.put("key", "value", { w: "all" });
  await stores[0]!.close();
  const node = { id: "n0", listen: addresses[0]!, kademlia: true };
  let failure: unknown;
  const onFatal = (error: Error): void => void (failure = error);
  const alone = await open({ node, onFatal }).catch(onFatal);
  t.after(() => alone?.close());
  await eventually("the stop", async () => {
    assert.match(String(failure), /has started a cluster by itself.*--seeds/);
  });
  await alone?.close();
  await using db = await open({ node: { ...node, seeds: [addresses[1]!] } });
  assert.equal(await eventually("the refill", () => db.get("key", { r: "all" })), "value");
});

test("kademlia: a first node without its data stops, even if its layout is newer", async (t) => {
  const [port, other] = (await freePorts(2)).map(at) as [string, string];
  const node = { id: "n0", listen: port, kademlia: true, partitions: 16 };
  const root = mkdtempSync(join(tmpdir(), "gramme-kademlia-"));
  const dataDir = join(root, "new");
  t.after(() => rmSync(root, { recursive: true, force: true }));
  const first = await open({ node: { ...node, dataDir: join(root, "lost") } });
  await using second = await open({
    node: { id: "n1", listen: other, kademlia: true, seeds: [port] },
  });
  await eventually("the join", async () => assert.equal(second.layout().change, null), 60_000);
  await first.close();
  // The second cluster makes its layout changes at an address that no member knows.
  {
    await using unseen = await open({ node: { ...node, listen: "127.0.0.1:0", dataDir } });
    for (let index = 0; unseen.layout().epoch <= second.layout().epoch; index++) {
      await unseen.bucket(`b${index}`).configure({ ttlMs: 60_000 });
    }
  }
  let failure: unknown;
  const onFatal = (error: Error): void => void (failure = error);
  const alone = await open({ node: { ...node, dataDir }, onFatal }).catch(onFatal);
  t.after(() => alone?.close());
  await eventually("the stop", async () => {
    assert.match(String(failure), /has started a cluster by itself/);
  });
});

test("kademlia: a node that is alone again ignores the layout of a removed member", async (t) => {
  const [port, other, proxyPort] = (await freePorts(3)) as [number, number, number];
  const node = { id: "n0", listen: at(port), kademlia: true, partitions: 16 };
  await using first = await open({ node });
  const hasNodes = (count: number) => async (): Promise<void> => {
    const { nodes, change } = first.layout();
    assert.deepEqual([nodes.length, change], [count, null]);
  };
  {
    const member = { id: "n1", listen: at(other), kademlia: true, seeds: [at(port)] };
    await using _ = await open({ node: member, onFatal: () => {} });
    await eventually("the join", hasNodes(2), 60_000);
    const remove = ["layout", "apply", "--remove", "n1", "--force", "--node", at(port)];
    const { code, stderr } = await gramme(remove, { withinMs: 60_000 });
    assert.equal(code, 0, stderr);
    await eventually("the removal", hasNodes(1), 60_000);
  }
  const proxy = await TcpProxy.start(proxyPort, port);
  t.after(() => proxy.close());
  // An outdated layout of n1 lists both nodes. Only n2, which was never a member, gets a query.
  for (const id of ["n1", "n2"]) {
    const peer = new RawConnection(at(port));
    peer.sendHandshake({ ...NODE, nodeId: nodeId(id), layoutEpoch: 2, address: at(proxyPort) });
    await eventually("the rejection", async () => assert.ok(peer.isClosed));
  }
  await eventually("the end of the query", async () => {
    assert.deepEqual([proxy.dialCount, proxy.socketCount], [1, 0]);
  });
});

test("kademlia: a client leaves a node that has stopped responding", async (t) => {
  const { stores, addresses } = await startNodes(t, 2);
  const [listen] = (await freePorts(1)).map(at);
  const flags = ["--kademlia", "--id", "n2", "--listen", listen!, "--seeds", addresses[0]!];
  const node = await RunningProcess.start(["start", ...flags]);
  t.after(() => node.stop("SIGKILL"));
  await eventually("the join", async () => assert.equal(stores[0]!.layout().change, null), 60_000);
  const keys = Array.from({ length: 200 }, (_, index) => `${index}`);
  const key = keys.find((each) => stores[0]!.ownersOf(each)[0] === "n2")!;
  const locks = stores[0]!.bucket("locks");
  const lock = keys.find((each) => locks.ownersOf(each)[0] === "n2")!;
  const options = { timeoutMs: 20_000 };
  const calls: Record<string, (db: KademliaStore) => Promise<unknown>> = {
    "a Dynamo write": async (db) => {
      await assert.rejects(db.put(key, "value", options), { code: "OUTCOME_UNKNOWN" });
      await db.put(key, "value", options);
    },
    "a read": async (db) => assert.equal(await db.get(key, options), "value"),
    "a linearizable write": async (db) => {
      assert.equal(await db.bucket("locks").counter(lock).add(1, options), 1);
    },
    "reads that need lookups": async (db) => {
      for (const each of keys.slice(0, 6)) await db.get(each, options);
    },
  };
  // Each call has its own client, which has to notice the silence by itself.
  const clients = await Promise.all(Object.keys(calls).map(() => connectKademlia([listen!])));
  t.after(() => Promise.all(clients.map((db) => db.close())));
  for (const db of clients) {
    await eventually("a write through n2", async () => {
      assert.equal((await db.put(key, "value")).receipt.coordinator, "n2");
    });
    await db.bucket("locks").get(lock);
  }
  node.kill("SIGSTOP");
  const stoppedAt = performance.now();
  const slow = Object.entries(calls).map(async ([name, call], index) => {
    await call(clients[index]!);
    return performance.now() - stoppedAt < 5_000 ? [] : [name];
  });
  assert.deepEqual((await Promise.all(slow)).flat(), []);
});
