/** Tests the Redis gateway of nodes started from the CLI. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Dev, gramme, grammeJson, RunningProcess } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";

test("cli: a node opens its Redis listeners before it reports ready", async () => {
  const [port = 0, redisPort = 0, clusterPort = 0] = await freePorts(3);
  const dir = mkdtempSync(join(tmpdir(), "gramme-tokens-"));
  const file = join(dir, "tokens");
  const allow = ["--allow", "read *", "--allow", "write *"];
  const { token } = await grammeJson(["tokens", "create", "shop", "--file", file, ...allow]);
  const args = ["start", "--id", "n0", "--listen", at(port), "--redis", `0.0.0.0:${redisPort}`];
  const more = ["--redis-cluster", at(clusterPort), "--redis-allow-anonymous", "--tokens", file];
  const node = await RunningProcess.start([...args, ...more]);
  assert.match(node.log, new RegExp(`n0 serves redis-cluster at ${at(clusterPort)}`));
  assert.match(node.log, new RegExp(`n0 serves redis at 0.0.0.0:${redisPort}`));
  using payload = new RawRedisClient(redisPort);
  payload.socket.write(`SET motto hello\r\nAUTH ${String(token)}\r\n`);
  const replies = await payload.send("SET motto hello");
  assert.equal(replies, "-NOAUTH Authentication required.\r\n+OK\r\n+OK\r\n");
  const { stdout } = await gramme(["get", "motto", "--bucket", "db0", "--node", at(port)], {
    env: { GRAMME_TOKEN: String(token) },
  });
  assert.equal(stdout, "hello\n");
  const stopped = node.stop();
  assert.equal(await payload.readUntilClose(), "");
  assert.equal(await stopped, 0);
  rmSync(dir, { recursive: true });
});

test("cli: dev serves Redis clients on --redis-port", async () => {
  const [redisPort = 0] = await freePorts(1);
  const dev = await Dev.start(["--redis-port", `${redisPort}`], 1);
  using payload = new RawRedisClient(redisPort);
  assert.equal(await payload.send("PING"), "+PONG\r\n");
  payload[Symbol.dispose]();
  await dev.stop();
});

test("cli: start and dev apply --max-memory", async (t) => {
  const [port = 0, startPort = 0, devPort = 0] = await freePorts(3);
  const budget = ["--max-memory", "256MiB"];
  const args = ["start", "--id", "n0", "--listen", at(port), "--redis", at(startPort)];
  const node = await RunningProcess.start([...args, ...budget]);
  t.after(() => node.stop());
  const dev = await Dev.start(["--redis-port", `${devPort}`, ...budget], 1);
  t.after(() => dev.stop());
  for (const redisPort of [startPort, devPort]) {
    using client = new RawRedisClient(redisPort);
    assert.match(await client.send("CONFIG GET maxmemory"), /\r\n268435456\r\n$/);
  }
});

test("cli: a setting maps a database to a bucket, and a token is bound to one", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-tokens-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const file = join(dir, "tokens");
  const create = async (...args: string[]): Promise<string> => {
    const flags = ["--allow", "read *", "--allow", "write *", "--allow", "admin", "--file", file];
    return `AUTH ${String((await grammeJson(["tokens", "create", ...args, ...flags]))["token"])}`;
  };
  const [asRoot, asShop] = [await create("root"), await create("shop", "--bucket", "carts")];
  const [port = 0, redisPort = 0] = await freePorts(2);
  const listeners = ["--listen", at(port), "--redis", at(redisPort), "--tokens", file];
  const args = ["start", "--id", "n0", ...listeners];
  const node = await RunningProcess.start(args);
  t.after(() => node.stop());
  using client = new RawRedisClient(redisPort);
  assert.equal(await client.send(asRoot, asShop, "SET b 1"), "+OK\r\n".repeat(3));
  const set = ["bucket", "set", "carts", "--database", "3"];
  const env = { GRAMME_TOKEN: asRoot.slice("AUTH ".length) };
  assert.equal((await gramme([...set, "--node", at(port)], { env })).stderr, "");
  assert.equal(await client.send(asShop, "SET a 1", "SELECT 0"), "+OK\r\n".repeat(3));
  assert.match(await client.send("SELECT 1", "GRAMME.BUCKET db1"), /^-ERR DB .*\r\n-NOPERM/);
  assert.equal(
    await client.send(asRoot, "GET a", "SELECT 3", "GET a"),
    "+OK\r\n$-1\r\n+OK\r\n$1\r\n1\r\n",
  );
});
