/**
 * Tests discovery over real sockets for nodes that know only member ids and seeds, including
 * rejections and the problems reported when discovery fails.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import type { NameResolver } from "#src/server/transport/dns-resolver.ts";
import type { SrvTarget } from "#src/server/transport/srv-order.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import {
  get,
  put,
  QUICK_LIMITS,
  until,
  waitForPeers,
} from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

const NAMES = ["n1", "n2", "n3"];
const VALUE = Uint8Array.of(1, 2, 3);

/** A resolver whose records a test can change at any time. */
class FakeDns implements NameResolver {
  readonly hosts: Map<string, readonly string[]> = new Map();
  readonly services: Map<string, readonly SrvTarget[]> = new Map();

  addresses(name: string): Promise<readonly string[]> {
    return lookup(this.hosts.get(name));
  }

  targets(service: string): Promise<readonly SrvTarget[]> {
    return lookup(this.services.get(service));
  }
}

function lookup<T>(answer: T | undefined): Promise<T> {
  if (answer !== undefined) return Promise.resolve(answer);
  return Promise.reject(Object.assign(new Error("queryA"), { code: "ENOTFOUND" }));
}

class Started {
  readonly node: RunningNode;
  readonly events: NodeEvent[];

  constructor(node: RunningNode, events: NodeEvent[]) {
    this.node = node;
    this.events = events;
  }

  get address(): string {
    return this.node.address;
  }

  /** Ids of the connected peers. */
  get connectedPeers(): readonly string[] {
    const connected = this.node.status().peers.filter(({ state }) => state === "connected");
    return connected.map(({ id }) => id);
  }

  problem(peer: string): string {
    return this.node.status().peers.find(({ id }) => id === peer)!.problem;
  }

  seedProblems(): readonly string[] {
    return this.events.flatMap((event) => (event.kind === "seed-probed" ? [event.problem] : []));
  }

  rejections(): readonly string[] {
    return this.events.flatMap((event) =>
      event.kind === "connection-rejected" ? [event.message] : [],
    );
  }
}

interface StartOptions {
  readonly seeds: readonly string[];
  readonly listen?: string;
  readonly names?: NameResolver;
  readonly settings?: Partial<NodeSettings>;
}

async function start(
  id: string,
  { seeds, listen, names, settings }: StartOptions,
): Promise<Started> {
  const events: NodeEvent[] = [];
  const node = await startNode(
    {
      id,
      listen: listen ?? at(0),
      peers: NAMES.map((name) => ({ id: name })),
      seeds,
      limits: QUICK_LIMITS,
      ...settings,
    },
    { onEvent: (event) => events.push(event), ...(names === undefined ? {} : { resolver: names }) },
  );
  return new Started(node, events);
}

async function untilConnected(nodes: readonly Started[]): Promise<void> {
  for (const { node } of nodes) {
    assert.ok(await waitForPeers(node, 20_000), JSON.stringify(node.status().peers));
  }
}

async function stop(nodes: readonly Started[]): Promise<void> {
  await Promise.all(nodes.map(({ node }) => node.stop()));
}

test("seeds: three nodes with one seed each form a cluster", async () => {
  const [port = 0] = await freePorts(1);
  const n3 = await start("n3", { seeds: [at(port)], listen: at(port) });
  const n1 = await start("n1", { seeds: [n3.address] });
  const n2 = await start("n2", { seeds: [n1.address] });
  await untilConnected([n1, n2, n3]);
  await put(n1.node.host, "a", VALUE);
  assert.deepEqual(await get(n3.node.host, "a"), VALUE);
  assert.deepEqual(n3.rejections(), [], "a node that is its own seed reports no rejection");
  await stop([n1, n2, n3]);
});

test("seeds: a node with the larger id is dialed back by the node that it found", async () => {
  const [port = 0] = await freePorts(1);
  const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
  const n2 = await start("n2", { seeds: [at(port)] });
  const n3 = await start("n3", { seeds: [at(port)] });
  await untilConnected([n1, n2, n3]);
  assert.equal(n1.events.filter(({ kind }) => kind === "peer-connection-closed").length, 0);
  await stop([n1, n2, n3]);
});

test("seeds: nodes that start before their seeds find them", async () => {
  const [port = 0] = await freePorts(1);
  const n2 = await start("n2", { seeds: [at(port)] });
  const n3 = await start("n3", { seeds: [at(port)] });
  await until("request sent", () => n2.seedProblems().length > 0);
  assert.match(n2.seedProblems()[0]!, /ECONNREFUSED/);
  assert.equal(n2.problem("n3"), "no address is known yet");
  const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
  await untilConnected([n1, n2, n3]);
  assert.deepEqual(n2.seedProblems().slice(1), [""]);
  await stop([n1, n2, n3]);
});

test("seeds: a seed can stop after the first contact", async () => {
  const [port = 0] = await freePorts(1);
  const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
  const n2 = await start("n2", { seeds: [at(port)] });
  const n3 = await start("n3", { seeds: [at(port)] });
  await untilConnected([n1, n2, n3]);
  await stop([n1]);
  await until("alone", () => n2.connectedPeers.length === 1 && n3.connectedPeers.length === 1);
  assert.deepEqual([n2.connectedPeers, n3.connectedPeers], [["n3"], ["n2"]]);
  await put(n2.node.host, "a", VALUE);
  await stop([n2, n3]);
});

test("seeds: peers reconnect to a member that restarts at another address", async () => {
  const [port = 0] = await freePorts(1);
  const n2 = await start("n2", { seeds: [at(port)], listen: at(port) });
  const others = [
    await start("n1", { seeds: [at(port)] }),
    await start("n3", { seeds: [at(port)] }),
  ];
  await untilConnected([n2, ...others]);
  for (const [index, id] of ["n1", "n3"].entries()) {
    const before = others[index]!;
    await stop([before]);
    await until("lost", () => n2.connectedPeers.length === 1);
    const [elsewhere = 0] = await freePorts(1);
    others[index] = await start(id, { seeds: [at(port)], listen: at(elsewhere) });
    assert.notEqual(others[index].address, before.address);
    await untilConnected([n2, ...others]);
  }
  await stop([n2, ...others]);
});

test("seeds: a client learns the current address of a member", async () => {
  const [port = 0] = await freePorts(1);
  const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
  const n2 = await start("n2", { seeds: [at(port)] });
  const client = await RemoteClient.connect([n1.address], {
    reconnectDelayMsMin: 5,
    reconnectDelayMsMax: 50,
  });
  const n3 = await start("n3", { seeds: [at(port)] });
  await untilConnected([n1, n2, n3]);
  const reportedAddress = async (): Promise<string> => {
    for (let tries = 0; tries < 1_000; tries++) {
      const status = await client.status(nodeId("n3"));
      if (!("kind" in status)) return status.address;
      await new Promise((next) => setTimeout(next, 10));
    }
    return "never";
  };
  assert.equal(await reportedAddress(), n3.address);
  await stop([n3]);
  const again = await start("n3", { seeds: [at(port)] });
  await untilConnected([n1, n2, again]);
  assert.notEqual(again.address, n3.address);
  assert.equal(await reportedAddress(), again.address);
  await client.close();
  await stop([n1, n2, again]);
});

test("seeds: a member's new address overrides its configured one", async () => {
  const ports = await freePorts(4);
  const peers = NAMES.map((id, index) => ({ id, address: at(ports[index]!) }));
  const settings = { peers };
  const at0 = (index: number): StartOptions => ({ seeds: [], listen: at(ports[index]!), settings });
  const [n1, n2, n3] = [
    await start("n1", at0(0)),
    await start("n2", at0(1)),
    await start("n3", at0(2)),
  ];
  await untilConnected([n1, n2, n3]);
  await stop([n3]);
  const moved = peers.map((peer) =>
    peer.id === "n3" ? { id: "n3", address: at(ports[3]!) } : peer,
  );
  const again = await start("n3", { seeds: [], listen: at(ports[3]!), settings: { peers: moved } });
  await untilConnected([n1, n2, again]);
  assert.equal(again.node.layout().node(nodeId("n3"))!.address, again.address);
  await stop([n1, n2, again]);
});

test("seeds: a durable node finds its cluster again when all seeds are gone", async () => {
  const folder = mkdtempSync(join(tmpdir(), "gramme-seeds-"));
  try {
    const [port = 0, second = 0] = await freePorts(2);
    const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
    const n2 = await start("n2", { seeds: [at(port)], listen: at(second) });
    const durable: StartOptions = {
      seeds: [at(port)],
      settings: { dataDir: join(folder, "n3") },
    };
    const n3 = await start("n3", durable);
    await untilConnected([n1, n2, n3]);
    await stop([n3]);
    await stop([n1]);
    // The node restarts on another port, so no peer can dial it until it announces itself.
    const again = await start("n3", durable);
    await until("found", () => again.connectedPeers.includes("n2"));
    await stop([n2, again]);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("seeds: a seed of another cluster is rejected, and the other seeds are used", async () => {
  const outsider = await startNode({ id: "n1", listen: at(0), clusterId: "blue" });
  const [port = 0] = await freePorts(1);
  const n2 = await start("n2", { seeds: [at(port)], listen: at(port) });
  const n3 = await start("n3", { seeds: [outsider.address, n2.address] });
  await until("connected", () => n3.connectedPeers.includes("n2"));
  await until("rejected", () => n3.rejections().length > 0);
  assert.match(
    n3.rejections()[0]!,
    /^n[13] is in cluster (gramme|blue), but n[13] is in (gramme|blue)$/,
  );
  assert.match(n3.seedProblems().join(), /WRONG_CLUSTER: n[13] is in cluster/);
  await outsider.stop();
  await stop([n2, n3]);
});

test("seeds: a nonmember and a duplicate id are rejected with a reason", async () => {
  const [port = 0] = await freePorts(1);
  const n1 = await start("n1", { seeds: [at(port)], listen: at(port) });
  const settings = { peers: [{ id: "n2" }, { id: "n3" }] };
  const twin = await start("n1", { seeds: [at(port)] });
  await until("the duplicate is rejected", () => twin.rejections().length > 0);
  assert.match(twin.rejections()[0]!, /two nodes have the id n1: generation \d+ at \S+ and/);
  const n4 = await start("n4", { seeds: [at(port)], settings });
  await until("n4 rejected", () => n4.rejections().length > 0);
  assert.match(n4.rejections()[0]!, /n1/);
  assert.match(n4.rejections()[0]!, /n4/);
  await stop([n1, twin, n4]);
});

test("seeds: all addresses of a name and all ports of an SRV record are tried", async () => {
  const names = new FakeDns();
  const [port = 0, shut = 0] = await freePorts(2);
  const seeds = ["srv:_gramme._tcp.db", `db:${port}`];
  const n1 = await start("n1", { seeds: [`db:${port}`], listen: at(port), names });
  const n2 = await start("n2", { seeds, names });
  await until("not found", () => n2.seedProblems().length === 2);
  assert.deepEqual(n2.seedProblems().toSorted(), [
    "DNS: cannot resolve _gramme._tcp.db (ENOTFOUND)",
    "DNS: cannot resolve db (ENOTFOUND)",
  ]);
  names.hosts.set("db", ["127.0.0.2", "127.0.0.1"]);
  await until("connected", () => n2.connectedPeers.includes("n1"));
  names.services.set("_gramme._tcp.db", [
    { name: "db", port: shut, priority: 1, weight: 1 },
    { name: "db", port, priority: 2, weight: 1 },
  ]);
  const n3 = await start("n3", { seeds: ["srv:_gramme._tcp.db"], names });
  await untilConnected([n1, n2, n3]);
  assert.match(n3.seedProblems()[0]!, /ECONNREFUSED/);
  await stop([n1, n2, n3]);
});
