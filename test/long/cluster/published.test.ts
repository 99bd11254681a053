/**
 * Tests clients that reach three node processes only through a round-robin load balancer. For the
 * clients, the advertised address of db-0 never responds, that of db-1 leads to db-2, and that of
 * db-2 is closed. The nodes use TLS and tokens, and have the variables of Kubernetes service links.
 */
import assert from "node:assert/strict";
import { createConnection, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { readFileSync } from "node:fs";
import { Cluster } from "ioredis";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { connect } from "#src/index.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { Certificates } from "../../support/certificates.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { OUTSIDE_HOST, SPLIT_DNS_ENV } from "../../support/faults/split-dns.ts";

const IDS = ["db-0", "db-1", "db-2"];
const KEYS = Array.from({ length: 20 }, (_, index) => `k${index}`).toSorted();
const ENV = {
  ...SPLIT_DNS_ENV,
  GRAMME_PORT: "tcp://10.0.0.1:7400",
  GRAMME_HTTP_PORT: "tcp://10.0.0.1:7480",
  GRAMME_SERVICE_HOST: "10.0.0.1",
};
const certificates = new Certificates();
const tls = certificates.make("client", "app");
const tokenFile = join(certificates.dir, "tokens");
const [root, reader] = [generateToken("root"), generateToken("reader")];
const [native = 0, redis = 0, ...free] = await freePorts(8);
const [ports, redisPorts] = [free.slice(0, 3), free.slice(3)];
const servers: Server[] = [];
const sockets: Socket[] = [];
let nodes: RunningProcess[] = [];

/** Forwards each connection to the next target. Without targets, it never responds. */
function balance(host: string, port: number, targets: readonly number[]): void {
  let count = 0;
  const server = createServer({ noDelay: true }, (near) => {
    sockets.push(near.on("error", () => {}));
    if (targets.length === 0) return;
    const target = targets[count++ % targets.length]!;
    const far = createConnection({ host: "127.0.0.1", port: target, noDelay: true });
    far.on("error", () => near.destroy());
    near.on("close", () => far.destroy());
    near.pipe(far).pipe(near);
  });
  servers.push(server.listen(port, host));
}

function tlsFlags({ ca, cert, key }: typeof tls): readonly string[] {
  return ["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key];
}

async function cli(...args: readonly string[]): Promise<string> {
  const env = { ...ENV, GRAMME_TOKEN: root, GRAMME_NODE: at(native) };
  const { code, stdout, stderr } = await gramme([...args, ...tlsFlags(tls)], { env });
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}${stdout}`);
  assert.doesNotMatch(stdout + stderr, /unreachable|warning|no response/, args.join(" "));
  return stdout;
}

before(async () => {
  const token = (name: string, secret: string, lines: readonly string[]) => {
    const grants = lines.map((line) => parseGrant(line) as Grant);
    return { name, hash: hashToken(secret), grants, expiresMs: undefined };
  };
  const all = ["admin", "read *", "write *"];
  writeTokens(tokenFile, [token("root", root, all), token("reader", reader, ["read *"])]);
  balance("127.0.0.1", native, ports);
  balance("127.0.0.1", redis, redisPorts);
  balance(OUTSIDE_HOST, ports[0]!, []);
  balance(OUTSIDE_HOST, ports[1]!, [ports[2]!]);
  const addresses = IDS.map((id, index) => `${id}.cluster.test:${ports[index]}`);
  const started = IDS.map((id, index) => {
    const args = [
      ...["start", "--id", id, "--listen", at(ports[index]!), "--advertise", addresses[index]!],
      ...["--bootstrap-expect", "3", "--seeds", addresses.join(), "--tokens", tokenFile],
      ...["--data-dir", join(certificates.dir, id), ...tlsFlags(certificates.make("node", id))],
      ...["--redis-cluster", at(redisPorts[index]!), "--redis-cluster-published", at(redis)],
    ];
    return RunningProcess.start([...args, ...SMALL_RING], ENV);
  });
  nodes = await Promise.all(started);
});

after(async () => {
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  for (const socket of sockets) socket.destroy();
  for (const server of servers) server.close();
  certificates.remove();
});

test("published address: a healthy first start logs no alarm", () => {
  for (const { stderr } of nodes) assert.doesNotMatch(stderr, /SAME_NODE|WRONG_NODE|warning/);
});

test("published address: the library scans, watches, updates and queries every node", async () => {
  await using db = await connect([at(native)], { tls, token: root, requestTimeoutMs: 10_000 });
  assert.deepEqual(
    (await db.status()).map(({ id }) => id),
    IDS,
  );
  const watch = await db.watch();
  for (const key of KEYS) {
    await db.put(key, key);
    await db.bucket("updated").update(key, () => key);
  }
  const changed = new Set<unknown>();
  for await (const event of watch) {
    assert.ok(event.type !== "gap");
    if (changed.add(event.key).size === KEYS.length) break;
  }
  const listed: unknown[] = [];
  for await (const key of db.keys({ r: "all" })) listed.push(key);
  assert.deepEqual(listed.map(String).toSorted(), KEYS);
});

test("published address: a relayed call has only the grants of the client's token", async () => {
  const client = await RemoteClient.connect([at(native)], { tls, token: reader });
  for (const { id } of client.layout().nodes) {
    await assert.rejects(client.status(id), { code: "FORBIDDEN" });
  }
  await client.close();
});

test("published address: the CLI reaches every node", async () => {
  const backup = join(certificates.dir, "backup");
  assert.match(await cli("status"), /3 of 3 nodes up/);
  assert.equal((await cli("scan")).trim().split("\n").length, KEYS.length);
  assert.match(await cli("safe-to-stop", "db-0"), /is safe/);
  await cli("backup", backup);
  await cli("restore", backup);
  await cli("locate", "k1");
  await cli("repair", "--partition", "0");
  await cli("hints");
  await cli("layout");
  await cli("top", "--count", "1");
});

test("published address: a Redis Cluster client sees one shard with all keys", async () => {
  const redisOptions = { password: root, tls: { ca: readFileSync(tls.ca) } };
  const client = new Cluster([{ host: "127.0.0.1", port: redis }], { redisOptions });
  try {
    for (const key of KEYS) await client.set(key, "redis");
    const masters = client.nodes("master");
    assert.deepEqual(
      masters.map(({ options }) => options.port),
      [redis],
    );
    assert.deepEqual((await masters[0]!.keys("k*")).toSorted(), KEYS);
  } finally {
    client.disconnect();
  }
});

test("published address: a dead node is reported, and the others stay reachable", async () => {
  const client = await RemoteClient.connect([at(native)], { tls, token: root });
  await nodes[0]!.stop("SIGKILL");
  const [dead, ...others] = client.layout().nodes;
  // The first call may use a connection that was open before the kill.
  assert.ok("detail" in (await client.status(dead!.id)));
  const failure = await client.status(dead!.id);
  assert.match("detail" in failure ? failure.detail : "", /relayed through .*UNREACHABLE/);
  for (const { id } of others) assert.ok("pid" in (await client.status(id)), id);
  await client.close();
});
