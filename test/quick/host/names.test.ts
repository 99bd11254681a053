/** Tests name resolution against a real DNS server. */
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { resolveSeed, DnsResolver } from "#src/server/transport/dns-resolver.ts";
import { startNode } from "#src/server/lifecycle/start-node.ts";
import { DnsServer } from "../../support/faults/dns-server.ts";
import { QUICK_LIMITS, until, waitForPeers } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const SERVICE = "_gramme._tcp.example.test";

test("dns: address and SRV records are resolved without caching", async () => {
  const server = await DnsServer.start();
  const names = new DnsResolver([server.address]);
  server.hosts.set("db.example.test", ["10.0.0.1", "10.0.0.2"]);
  const addresses = await names.addresses("db.example.test");
  assert.deepEqual(addresses.toSorted(), ["10.0.0.1", "10.0.0.2"]);
  server.hosts.set("db.example.test", ["10.0.0.3"]);
  assert.deepEqual(await names.addresses("db.example.test"), ["10.0.0.3"]);
  server.services.set(SERVICE, [
    { name: "db.example.test", port: 2, priority: 2, weight: 0 },
    { name: "db.example.test", port: 1, priority: 1, weight: 7 },
  ]);
  const endpoints = await resolveSeed({ kind: "service", name: SERVICE }, names, () => 0);
  assert.deepEqual(endpoints, [
    { host: "10.0.0.3", port: 1 },
    { host: "10.0.0.3", port: 2 },
  ]);
  await assert.rejects(names.addresses("other.example.test"), { code: "ENOTFOUND" });
  server.close();
});

test("dns: an unresponsive server times out in seconds and does not block file I/O", async () => {
  const server = await DnsServer.start();
  server.isSilent = true;
  const names = new DnsResolver([server.address]);
  const began = performance.now();
  const asked = Array.from({ length: 16 }, (_, index) =>
    assert.rejects(names.addresses(`db${index}.example.test`), { code: "ETIMEOUT" }),
  );
  // The process has four threads for file I/O, and none may be blocked by a DNS lookup.
  const reads = Promise.all(Array.from({ length: 8 }, () => readFile(import.meta.filename)));
  assert.ok(await Promise.race([reads, ...asked]), "files are read during the lookups");
  await Promise.all(asked);
  assert.ok(performance.now() - began < 10_000, "the lookups time out promptly");
  assert.ok(server.queryCount >= 16);
  server.close();
});

test("dns: three nodes find each other through one SRV record set", async () => {
  const server = await DnsServer.start();
  const ports = await freePorts(3);
  const ids = ["n1", "n2", "n3"];
  server.hosts.set("db.example.test", ["127.0.0.1"]);
  server.services.set(
    SERVICE,
    ports.map((port, index) => ({ name: "db.example.test", port, priority: index, weight: 1 })),
  );
  const nodes = await Promise.all(
    ids.map((id, index) =>
      startNode(
        {
          id,
          listen: at(ports[index]!),
          advertise: `db.example.test:${ports[index]}`,
          peers: ids.map((peer) => ({ id: peer })),
          seeds: [`srv:${SERVICE}`],
          limits: QUICK_LIMITS,
        },
        { resolver: new DnsResolver([server.address]) },
      ),
    ),
  );
  for (const node of nodes) assert.ok(await waitForPeers(node, 15_000), node.host.id);
  await Promise.all(nodes.map((node) => node.stop()));
  server.close();
});

test("dns: concurrent lookups of short names all use the search domains", async () => {
  const server = await DnsServer.start();
  const folder = await mkdtemp(join(tmpdir(), "gramme-names-"));
  await writeFile(join(folder, "resolv.conf"), "search other.test example.test\noptions ndots:5\n");
  const names = new DnsResolver([server.address], join(folder, "resolv.conf"));
  const hosts = Array.from({ length: 8 }, (_, index) => `db-${index}.db`);
  for (const host of hosts) server.hosts.set(`${host}.example.test`, ["10.0.0.1"]);
  server.services.set(SERVICE, [{ name: "db", port: 1, priority: 1, weight: 1 }]);
  const found = await Promise.all(hosts.map((host) => names.addresses(host)));
  assert.deepEqual(found.flat(), Array(8).fill("10.0.0.1"));
  assert.equal((await names.targets("_gramme._tcp")).length, 1);
  server.close();
  await rm(folder, { recursive: true });
});

test("dns: a node that stops while it waits or runs cancels its lookups", async () => {
  const server = await DnsServer.start();
  server.isSilent = true;
  const resolver = new DnsResolver([server.address]);
  for (const cluster of [{ bootstrapExpect: 2 }, { peers: [{ id: "db-0" }, { id: "db-1" }] }]) {
    const startup = new AbortController();
    const settings = { id: "db-0", listen: at(0), seeds: ["db.example.test"], ...cluster };
    const started = startNode(settings, { resolver, signal: startup.signal }).catch(() => {});
    server.queryCount = 0;
    await until("a query was sent", () => server.queryCount > 0);
    const pending = assert.rejects(resolver.addresses("db.example.test"), { code: "ECANCELLED" });
    startup.abort();
    await (await started)?.stop();
    await pending;
  }
  server.close();
});
