/**
 * The most recent slow requests that clients have sent to this member. A request is timed from its
 * arrival at the host to its response. A forwarded request is recorded only here, with the timing
 * that its coordinator has returned. A batch that ends a transaction stands for all of it.
 */
import { nodeOf } from "../../core/model/node-id.ts";
import {
  formatClient,
  formatTimeSpent,
  keyNameOf,
  largestFirst,
  type SlowRequest,
  type TimeSpent,
  TOP_ENTRIES_MAX,
} from "../../core/node/reports/top-report.ts";
import type { TransactionProgress } from "../../core/protocol/atomic-batch.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import type { RunClient } from "../../core/protocol/request-client.ts";
import { type RequestTiming, totalMsOf } from "../../core/protocol/request-timing.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { laterOutcomesOf } from "../../core/protocol/run.ts";
import { outcomeNameOf, wholeMsOf } from "../../core/protocol/transaction-progress.ts";
import type { SlowRequestEvent } from "./events.ts";

/** A Redis client chooses its own name. */
const CLIENT_NAME_LENGTH_MAX = 64;

interface FinishedRequest {
  readonly request: ClientRequest;
  readonly client: RunClient;
  readonly outcome: Outcome;
  readonly elapsedMs: number;
  /** The time since the start of the input that has led to the response. */
  readonly cpuMs: number;
  readonly timing: RequestTiming;
  readonly ended: TransactionProgress | undefined;
}

export class SlowRequests {
  /** The number of slow requests since the start. `reset` does not change it. */
  count = 0;
  readonly #node: string;
  readonly #entries: SlowRequest[] = [];

  constructor(member: string) {
    this.#node = nodeOf(member);
  }

  /** Returns the newest first. */
  list(limit: number): readonly SlowRequest[] {
    return this.#entries.toReversed().slice(0, limit);
  }

  reset(): void {
    this.#entries.length = 0;
  }

  /** Records each command of a slow request that has run, and returns their events. */
  add(finished: FinishedRequest): readonly SlowRequestEvent[] {
    const { request, outcome } = finished;
    const { senderOfLater, ...client } = finished.client;
    const outcomes = laterOutcomesOf(outcome);
    const later = request.later.slice(0, outcomes.length).map((each, at) => {
      const sender = senderOfLater?.(at) ?? client;
      return { ...finished, request: each, client: sender, outcome: outcomes[at]! };
    });
    return [{ ...finished, client }, ...later].map((command) => this.#add(command));
  }

  #add(finished: FinishedRequest): SlowRequestEvent {
    const { request, ended } = finished;
    const { key, traceparent } = request;
    const operation = ended === undefined ? request.operation : "transaction";
    const name = finished.client.name?.slice(0, CLIENT_NAME_LENGTH_MAX);
    const client = { ...finished.client, name };
    const outcome = outcomeNameOf(request, finished.outcome);
    const elapsedMs = roundMs(wholeMsOf(finished.elapsedMs, ended));
    const reruns = ended?.reruns ?? 0;
    const spent = this.#timeSpent(finished);
    const { scopes } = finished.timing;
    const details = { time: Date.now(), node: this.#node, client, operation, scopes, outcome };
    const length = this.#entries.push({ ...keyNameOf(key), ...details, reruns, elapsedMs, spent });
    if (length > TOP_ENTRIES_MAX) this.#entries.shift();
    this.count++;
    return {
      kind: "slow-request",
      operation,
      key,
      scopes,
      reruns,
      outcome,
      elapsedMs,
      client: formatClient(client),
      spent: formatTimeSpent(spent),
      traceparent,
    };
  }

  /** The time that the core has not seen was spent in the host's queues. */
  #timeSpent({ elapsedMs, cpuMs, timing, ended }: FinishedRequest): readonly TimeSpent[] {
    const own = [this.#node];
    const coordinator = timing.forwardedTo === undefined ? own : [nodeOf(timing.forwardedTo)];
    const hostQueueMs = Math.max(0, elapsedMs - cpuMs - totalMsOf(timing));
    const queues: TimeSpent[] =
      coordinator[0] === this.#node
        ? [{ cause: "queue", ms: hostQueueMs + timing.queueMs, nodes: own }]
        : [
            { cause: "queue", ms: hostQueueMs, nodes: own },
            { cause: "queue", ms: timing.queueMs, nodes: coordinator },
          ];
    const parts: TimeSpent[] = [
      ...queues,
      { cause: "cpu", ms: cpuMs, nodes: own },
      { cause: "script", ms: timing.scriptMs, nodes: coordinator },
      { cause: "disk", ms: timing.diskMs, nodes: coordinator },
      { cause: "replica", ms: timing.replicaMs, nodes: timing.replicas.map(nodeOf) },
      { cause: "forward", ms: timing.forwardMs, nodes: coordinator },
      { cause: "prepare", ms: timing.prepareMs, nodes: coordinator },
      { cause: "hold", ms: timing.holdMs, nodes: coordinator },
      { cause: "callback", ms: ended?.callbackMs ?? 0, nodes: [] },
      { cause: "contention", ms: ended?.contentionMs ?? 0, nodes: [] },
    ];
    const rounded = parts.map((part) => ({ ...part, ms: roundMs(part.ms) }));
    return largestFirst(rounded, ({ ms }) => ms).filter(({ ms }) => ms > 0);
  }
}

function roundMs(ms: number): number {
  return Math.round(ms * 10) / 10;
}
