/**
 * The real client library in the simulator. Each call runs through `Call` and `RemoteClient` with
 * the default options, so the library chooses the connections, detects silent nodes, times out,
 * resends and retries. Only its process (`virtual-process.ts`) and its sockets
 * (`simulated-socket.ts`) are simulated.
 */
import type { Socket } from "node:net";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { DEFAULT_REMOTE_OPTIONS } from "#src/client/remote/remote-options.ts";
import { CallQueue } from "#src/client/request/call-queue.ts";
import { Call, type CallScope, type SuccessOutcome } from "#src/client/request/call.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import type { Random } from "#src/core/base/random.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { failed, type FailureCode } from "#src/core/protocol/outcomes.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { retryBudget } from "#src/core/retry/retries.ts";
import type { TransportSecurity } from "#src/net/tcp/security.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import type { Caller } from "#src/sim/cluster/clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { SimulatedSocket } from "./simulated-socket.ts";
import { VirtualProcess } from "./virtual-process.ts";

export class LibraryClient implements Caller {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #process: VirtualProcess;
  readonly #scope: CallScope;
  /** Whether this client still reaches a node that is cut off from all of its peers. */
  readonly #reachesIsolated: boolean;
  readonly #sockets = new Set<SimulatedSocket>();
  /** The nodes that have crashed silently, and have not restarted yet. */
  readonly #vanished = new Set<NodeId>();

  constructor(sim: Simulation, random: Random) {
    this.#sim = sim;
    this.#random = random.fork("sockets");
    this.#reachesIsolated = random.chance(0.5);
    this.#process = new VirtualProcess(sim, random.fork("process"));
    this.#scope = this.#process.run(() => {
      // The library opens its sockets through the interface that otherwise adds TLS.
      const security: Pick<TransportSecurity, "dial" | "verifyPeer"> = {
        dial: ({ host }) => this.#dial(host) as unknown as Socket,
        verifyPeer: () => undefined,
      };
      const seeds = sim.members.map((host) => ({ host, port: 1 }));
      const backend = new RemoteClient(seeds, DEFAULT_REMOTE_OPTIONS, {
        tick: new Tick(),
        pool: new WriterPool(),
        security: security as TransportSecurity,
      });
      backend.onLayout(sim.layout);
      const queue = new CallQueue(backend.callLimits);
      return { backend, queue, retryBudget: retryBudget(), isClosed: false };
    });
    sim.observe({
      onFault: (kind, node) => {
        if (kind === "crash-silent") this.#vanished.add(node!);
        if (kind !== "stop" && kind !== "crash" && kind !== "crash-silent") return;
        for (const socket of this.#socketsTo(node!)) socket.onNodeDown(kind);
      },
      onRestart: (node) => void this.#vanished.delete(node),
      onEvent: (node, { kind }) => {
        // The server sends its layout without a request in these two cases.
        const isRemoved = kind === "layout-adopted" && !sim.node(node).layout.node(node);
        if (kind !== "layout-known" && !isRemoved) return;
        for (const socket of this.#socketsTo(node)) socket.sendLayout();
      },
    });
  }

  call(request: ClientRequest, onDone: (outcome: CallOutcome) => void): void {
    // The workload and the checkers must run outside the client's process.
    const settle = (outcome: CallOutcome): void => this.#sim.after(0, () => onDone(outcome));
    const handler = {
      read: (outcome: SuccessOutcome) => outcome,
      resolve: settle,
      reject: (error: unknown) => {
        if (!(error instanceof GrammeError)) throw error;
        settle(failed(error.code as FailureCode, error.message));
      },
    };
    this.#process.run(() => new Call(this.#scope, request, {}, handler).start());
  }

  #dial(host: string): SimulatedSocket {
    const sim = this.#sim;
    const node = sim.node(host);
    const socket: SimulatedSocket = new SimulatedSocket({
      sim,
      process: this.#process,
      node,
      drawDelayMs: () => {
        const { delayMs, delayMsMean } = sim.network.options;
        return delayMs + this.#random.exponential(delayMsMean);
      },
      isReachable: () => !this.#vanished.has(node.id) && !this.#isCutOff(node.id),
      onEnded: () => void this.#sockets.delete(socket),
    });
    this.#sockets.add(socket);
    return socket;
  }

  #isCutOff(node: NodeId): boolean {
    const { nodes, network } = this.#sim;
    const index = nodes.indexOf(node);
    const hasPeer = nodes.some((_, peer) => peer !== index && network.isConnected(index, peer));
    return !hasPeer && !this.#reachesIsolated;
  }

  #socketsTo(id: NodeId): readonly SimulatedSocket[] {
    return [...this.#sockets].filter(({ node }) => node.id === id);
  }
}
