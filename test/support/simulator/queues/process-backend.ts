/**
 * Connects the store of one process to a simulated cluster. Unlike `SimulatedBackend`, it has its
 * own copy of the layout, serves indexes and journals, and can be cut off from the nodes.
 *
 * A request that has timed out may still reach its node later.
 */
import type { StoreRows } from "#src/client/api/store.ts";
import type { Backend, OutcomeCallback } from "#src/client/request/backend.ts";
import type { Random } from "#src/core/base/random.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type ClientRequest, isReadOnly } from "#src/core/protocol/requests.ts";
import {
  type CallFailure,
  type CallOutcome,
  lostResponse,
  unavailable,
} from "#src/core/retry/call-outcome.ts";
import { SILENCE_MS } from "#src/core/retry/retries.ts";
import type { BulkRequestBody, BulkResponse } from "#src/core/wire/bulk-codec.ts";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { BulkService } from "./bulk-service.ts";
import type { ClientProcess } from "./client-process.ts";

export interface Cut {
  /** Whether requests still reach the nodes. */
  readonly isOneWay: boolean;
  /** Whether the messages are lost. Otherwise they arrive when the cut heals. */
  readonly drops: boolean;
}

interface Exchange<Response> {
  readonly node: NodeId;
  readonly timeoutMs: number;
  readonly onTimeout: CallFailure;
  readonly serve: (node: NodeHandle, respond: (response: Response) => void) => void;
  readonly settle: (response: Response | CallFailure) => void;
}

const RETRANSMIT_MS = 50;
const TIMEOUT_GRACE_MS = 250;
/** How long requests for keys avoid a node that has failed one. */
const AVOID_MS = 3_000;
const CLOSED: CallFailure = { ...unavailable("the store is closed"), isFinal: true };

export class ProcessBackend implements Backend, StoreRows {
  readonly clock: ClientProcess;
  readonly takesRuns = true;
  cut: Cut | undefined = undefined;
  /** The nodes that get no requests for keys, like those that a real client has found isolated. */
  avoided: readonly NodeId[] = [];
  indexQueries = 0;
  readonly #sim: Simulation;
  readonly #bulk: BulkService;
  readonly #random: Random;
  readonly #cancels = new Map<number, () => void>();
  readonly #failedAt = new Map<NodeId, number>();
  #layout: Layout;
  #lastId = 0;
  #isClosed = false;

  constructor(sim: Simulation, bulk: BulkService, clock: ClientProcess, random: Random) {
    this.#sim = sim;
    this.#bulk = bulk;
    this.clock = clock;
    this.#random = random;
    // Stores with the same layout object would share the correction of their clocks.
    this.#layout = new Layout(sim.layout.data);
  }

  wallMs(): number {
    return this.clock.wallMs();
  }

  layout(): Layout {
    return this.#layout;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const [id, node] = [++this.#lastId, this.#nodeFor(request)];
    const cancel = this.#exchange<CallOutcome>({
      node,
      timeoutMs: (request.timeoutMs || this.#sim.config.requestTimeoutMs) + TIMEOUT_GRACE_MS,
      onTimeout: lostResponse(isReadOnly(request.operation), "the request timed out"),
      serve: (handle, respond) => handle.request(request, respond),
      settle: (outcome) => {
        this.#cancels.delete(id);
        const hasFailed = outcome.kind === "failed" && outcome.code !== "CONFLICT";
        if (hasFailed) this.#failedAt.set(node, this.#sim.now);
        settle(outcome);
      },
    });
    this.#cancels.set(id, cancel);
    return id;
  }

  cancel(id: number): void {
    this.#cancels.get(id)?.();
    this.#cancels.delete(id);
  }

  copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs: number = SILENCE_MS,
  ): Promise<BulkResponse | CallFailure> {
    if (request.kind === "index-request") this.indexQueries++;
    return new Promise((settle) => {
      this.#exchange<BulkResponse>({
        node,
        timeoutMs,
        onTimeout: unavailable("no response in time"),
        serve: (handle, respond) => this.#bulk.handle(handle, request, respond),
        settle,
      });
    });
  }

  admin(): never {
    throw new Error("the buckets of a queue run are declared from the start");
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  /** Prefers the replicas of the key, as the client library does. */
  #nodeFor({ key }: ClientRequest): NodeId {
    const members = this.#layout.nodes
      .map(({ id }) => id)
      .filter((id) => !this.avoided.includes(id));
    const isUsable = (id: NodeId): boolean =>
      members.includes(id) && this.#sim.now >= (this.#failedAt.get(id) ?? -Infinity) + AVOID_MS;
    return [...this.#layout.ownersOf(key), ...members].find(isUsable) ?? this.#random.pick(members);
  }

  /** Returns a function that abandons the exchange. */
  #exchange<Response>(exchange: Exchange<Response>): () => void {
    const node = this.#sim.node(exchange.node);
    let result: Response | CallFailure = exchange.onTimeout;
    let layout = this.#layout;
    const end = (): void => {
      abandon();
      if (layout.epoch > this.#layout.epoch) this.#layout = new Layout(layout.data);
      exchange.settle(result);
    };
    const arrival = this.clock.expect(end);
    const cancelTimeout = this.clock.after(exchange.timeoutMs, end);
    const abandon = (): void => (arrival.cancel(), cancelTimeout());
    const respond = (response: Response | CallFailure): void => {
      const known = node.layout;
      this.#transmit(undefined, () => {
        [result, layout] = [response, known];
        arrival.fire();
      });
    };
    if (this.#isClosed) respond(CLOSED);
    else {
      this.#transmit(node, () => {
        if (node.isUp) exchange.serve(node, respond);
        else respond(unavailable(`${node.id} is down`));
      });
    }
    return abandon;
  }

  /** Carries a message to a node, or else to this process. A paused node reads it later. */
  #transmit(to: NodeHandle | undefined, deliver: () => void): void {
    const { delayMs, delayMsMean } = this.#sim.network.options;
    const arrive = (): void => {
      const cut = to !== undefined && this.cut?.isOneWay === true ? undefined : this.cut;
      if (cut?.drops === true) return;
      if (cut !== undefined || to?.isPaused === true) this.#sim.after(RETRANSMIT_MS, arrive);
      else deliver();
    };
    this.#sim.after(delayMs + this.#random.exponential(delayMsMean), arrive);
  }
}
