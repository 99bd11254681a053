/**
 * Tests nodes whose DNS records never become current. All connections come from 127.0.0.1, so a
 * node that listens there stands for a pod with a new IP address.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { MemberRows } from "#src/client/remote/member-rows.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import type { NameResolver } from "#src/server/transport/dns-resolver.ts";
import { QUICK_LIMITS, until, waitForPeers } from "../../support/clusters/local-cluster.ts";
import { freePorts } from "../../support/ports.ts";

const [OLD, NEW] = ["127.0.0.2", "127.0.0.1"];
const IDS = ["n1", "n2", "n3"];

function resolverOf(hosts: Readonly<Record<string, string>>): NameResolver {
  const notFound = (): Promise<never> =>
    Promise.reject(Object.assign(new Error("queryA"), { code: "ENOTFOUND" }));
  return {
    addresses: (name) => (hosts[name] === undefined ? notFound() : Promise.resolve([hosts[name]])),
    targets: notFound,
  };
}

function start(
  index: number,
  ports: readonly number[],
  host: string,
  hosts: Readonly<Record<string, string>>,
  more: Partial<NodeSettings> = {},
): Promise<RunningNode> {
  const peers = IDS.map((id, each) => ({ id, address: `${id}:${ports[each]}` }));
  const settings = { id: IDS[index]!, listen: `${host}:${ports[index]}`, peers, partitions: 16 };
  return startNode({ ...settings, limits: QUICK_LIMITS, ...more }, { resolver: resolverOf(hosts) });
}

async function untilConnected(nodes: readonly RunningNode[]): Promise<void> {
  for (const node of nodes) {
    assert.ok(await waitForPeers(node, 15_000), JSON.stringify(node.status().peers));
  }
}

test("stale dns: a rolling restart to new IP addresses keeps all nodes connected", async (t) => {
  const ports = await freePorts(3);
  const folder = mkdtempSync(join(tmpdir(), "gramme-dns-"));
  const stale = { n1: OLD, n2: OLD, n3: OLD };
  const startAt = (index: number, host: string): Promise<RunningNode> =>
    start(index, ports, host, stale, { dataDir: join(folder, `${index}`) });
  const nodes = await Promise.all([0, 1, 2].map((index) => startAt(index, OLD)));
  t.after(async () => {
    await Promise.all(nodes.map((node) => node.stop()));
    rmSync(folder, { recursive: true });
  });
  await untilConnected(nodes);
  for (const index of [2, 1, 0]) {
    await nodes[index]!.stop();
    nodes[index] = await startAt(index, NEW);
    await untilConnected(nodes);
  }
  // The gateways use these connections for scans and watches.
  const rows = new MemberRows(nodes[1]!);
  t.after(() => rows.close());
  for (const id of ["n1", "n3"]) assert.ok("pid" in (await rows.status(nodeId(id), 5_000)), id);
  assert.doesNotMatch((await nodes[1]!.host.safeToStop()).reasons.join(), /down|respond/);
});

test("stale dns: nodes without a disk learn each other's IP address from a peer", async (t) => {
  const ports = await freePorts(3);
  const nodes = [
    await start(2, ports, NEW, {}),
    await start(1, ports, NEW, {}),
    await start(0, ports, NEW, { n2: NEW, n3: NEW }),
  ];
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  await untilConnected(nodes);
});

test("stale dns: a cluster bootstraps while its seed is cached as missing", async (t) => {
  const [port = 0] = await freePorts(1);
  const resolver = resolverOf({ "db-0.db": OLD });
  const nodes = await Promise.all(
    [OLD, NEW].map((host, index) => {
      const id = `db-${index}`;
      const addresses = { listen: `${host}:${port}`, advertise: `${id}.db:${port}` };
      const cluster = { seeds: [`db:${port}`], bootstrapExpect: 2, partitions: 16 };
      const signal = AbortSignal.timeout(30_000);
      return startNode({ id, ...addresses, ...cluster }, { resolver, signal });
    }),
  );
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  await untilConnected(nodes);
});

test("stale dns: a stored IP address does not lead into a cluster with the same name", async (t) => {
  const ports = await freePorts(3);
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-dns-"));
  const hosts = { n1: NEW, n2: NEW };
  const before = [
    await start(0, ports, NEW, hosts, { dataDir }),
    await start(1, ports, NEW, hosts),
  ];
  await until("n2 is connected", () => before[0]!.status().peers[0]!.state === "connected");
  for (const node of before) await node.stop();
  const peers = IDS.map((id, each) => ({ id, address: `${id}.other:${ports[each]}` }));
  const foreign = await start(1, ports, NEW, {}, { peers });
  let isChecked = false;
  foreign.host.onEvent(({ kind }) => (isChecked ||= kind === "client-closed"));
  const node = await start(0, ports, NEW, {}, { dataDir });
  t.after(async () => {
    await Promise.all([node.stop(), foreign.stop()]);
    rmSync(dataDir, { recursive: true });
  });
  const isConnected = (): boolean => node.status().peers[0]!.state === "connected";
  await until("the stored address was tried", () => isChecked || isConnected());
  await sleep(100);
  assert.ok(!isConnected());
  assert.equal(node.status().peers[0]!.address, `n2:${ports[1]}`);
});

test("stale dns: a relay does not dial another process at a member's old address", async (t) => {
  const ports = await freePorts(3);
  const other = createServer((socket) => socket.destroy()).listen(ports[0], OLD);
  await once(other, "listening");
  const node = await start(1, ports, NEW, { n1: OLD });
  const member = await start(0, ports, NEW, { n2: NEW });
  t.after(() => Promise.all([node.stop(), member.stop(), once(other.close(), "close")]));
  await until("n1 is connected", () => node.status().peers[0]!.state === "connected");
  const found = await new Promise((resolve) => {
    node.lookup("n1", { all: true }, (error, addresses) => resolve(error ?? addresses));
  });
  assert.deepEqual(found, [{ address: NEW, family: 4 }]);
});
