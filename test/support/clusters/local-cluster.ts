/**
 * A cluster of real nodes in this process, connected by TCP on 127.0.0.1. Each node can run behind
 * its own proxy, in which case its peers know only the proxy's address.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Backend } from "#src/client/request/backend.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import type { ClientRequestInit } from "#src/core/protocol/requests.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { runRedisProgram } from "#src/gateway/redis/lazy-program-runner.ts";
import type { NodeSettings } from "#src/server/config/node-settings.ts";
import type { NodeEvent } from "#src/server/runtime/events.ts";
import type { ServerLimits } from "#src/server/config/server-limits.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { at, freePorts } from "../ports.ts";
import { TcpProxy } from "../faults/tcp-proxy.ts";
import { recordSettings } from "../usage.ts";

export interface LocalClusterOptions {
  readonly count?: number;
  readonly proxied?: boolean;
  /** Gives each node a data directory in this folder. */
  readonly dataRoot?: string;
  readonly settings?: Partial<NodeSettings>;
}

/** Short timeouts, so that tests do not wait long. */
export const QUICK_LIMITS: Partial<ServerLimits> = {
  reconnectDelayMsMin: 5,
  reconnectDelayMsMax: 50,
  handshakeTimeoutMs: 500,
  drainMs: 500,
};

const CONNECTED_WITHIN_MS = 10_000;

export class LocalCluster {
  readonly nodes: RunningNode[] = [];
  readonly proxies: TcpProxy[] = [];
  /** The events of each node since its first start. */
  readonly events: NodeEvent[][] = [];
  readonly #settings: NodeSettings[] = [];

  static async start(options: LocalClusterOptions = {}): Promise<LocalCluster> {
    const { count = 3, proxied = false } = options;
    const cluster = new LocalCluster();
    const ports = await freePorts(proxied ? count * 2 : count);
    const dialled = proxied ? ports.slice(count) : ports;
    const peers = dialled.map((port, index) => ({ id: `n${index + 1}`, address: at(port) }));
    for (const [index, peer] of peers.entries()) {
      const { limits, ...others } = options.settings ?? {};
      const listen = at(ports[index]!);
      const address = { listen, advertise: peer.address };
      cluster.#settings.push({
        id: peer.id,
        ...address,
        peers,
        limits: { ...QUICK_LIMITS, ...limits },
        ...(options.dataRoot !== undefined && { dataDir: `${options.dataRoot}/${peer.id}` }),
        ...others,
      });
      cluster.events.push([]);
      if (proxied) cluster.proxies.push(await TcpProxy.start(dialled[index]!, ports[index]!));
    }
    for (const index of peers.keys()) await cluster.startNode(index);
    await cluster.connected();
    await Promise.all(cluster.nodes.map((node) => node.readiness.wait(CONNECTED_WITHIN_MS)));
    return cluster;
  }

  get addresses(): readonly string[] {
    return this.nodes.map(({ address }) => address);
  }

  settings(index: number): NodeSettings {
    return this.#settings[index]!;
  }

  async startNode(index: number, changes: Partial<NodeSettings> = {}): Promise<RunningNode> {
    const node = await startNode(recordSettings({ ...this.#settings[index]!, ...changes }), {
      onEvent: (event) => this.events[index]!.push(event),
      runProgram: runRedisProgram,
    });
    this.nodes[index] = node;
    return node;
  }

  async connected(): Promise<void> {
    for (const node of this.nodes) {
      assert.equal(
        await waitForPeers(node, CONNECTED_WITHIN_MS),
        true,
        `${node.host.id} is not connected`,
      );
    }
  }

  /** Returns a node's events of one kind. */
  eventsOf<Kind extends NodeEvent["kind"]>(
    index: number,
    kind: Kind,
  ): readonly Extract<NodeEvent, { readonly kind: Kind }>[] {
    return this.events[index]!.filter((event) => event.kind === kind) as never;
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
    for (const proxy of this.proxies) proxy.close();
  }
}

/** Resolves to true once the node is connected to all other members, or to false on timeout. */
export async function waitForPeers(node: RunningNode, timeoutMs: number): Promise<boolean> {
  const end = performance.now() + timeoutMs;
  for (;;) {
    const peers = node.status().peers.filter(({ state }) => state === "connected");
    const connected = new Set([node.host.id, ...peers.map(({ id }) => id)]);
    if (node.layout().nodes.every(({ id }) => connected.has(id))) return true;
    if (performance.now() >= end) return false;
    await sleep(5);
  }
}

/** Submits one request and resolves with its outcome. */
export function done(
  backend: Pick<Backend, "submit">,
  request: ClientRequestInit,
): Promise<CallOutcome> {
  return new Promise((resolve) => {
    backend.submit(clientRequest(request), resolve);
  });
}

export async function put(
  backend: Pick<Backend, "submit">,
  name: string,
  value: Uint8Array,
): Promise<void> {
  const outcome = await done(backend, { operation: "put", key: keyOf("default", name), value });
  assert.equal(outcome.kind, "stored", problemOf(outcome));
}

export async function get(backend: Pick<Backend, "submit">, name: string): Promise<Uint8Array> {
  const outcome = await done(backend, { operation: "get", key: keyOf("default", name) });
  assert.equal(outcome.kind, "found", problemOf(outcome));
  return outcome.siblings[0]!.value;
}

function problemOf(outcome: CallOutcome): string {
  return outcome.kind === "failed" ? `${outcome.code}: ${outcome.detail}` : outcome.kind;
}

/** Polls until the predicate holds, and fails the test on timeout. */
export async function until(
  description: string,
  predicate: () => boolean,
  withinMs = 10_000,
): Promise<void> {
  const end = performance.now() + withinMs;
  while (!predicate()) {
    assert.ok(performance.now() < end, `${description}: not within ${withinMs} ms`);
    await sleep(2);
  }
}
