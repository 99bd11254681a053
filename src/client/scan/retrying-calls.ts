/**
 * Questions to nodes that may be restarting, busy or gone: each is asked a few times with pauses,
 * and of a node that just did not answer others ask only once in a while.
 *
 *     asked ─▶ no answer ─▶ 100 ms ─▶ no answer ─▶ 200 ms ─▶ … ─▶ given up: out of reach
 *     out of reach ─▶ once in two seconds somebody tries, everybody else is told at once
 *
 * A question that is longer than every node takes ends the connection, however well the node is: it
 * is asked twice, and says nothing about the node. All that is asked here may be asked twice.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkResponse, BulkRequestBody, BulkRejected } from "../../core/wire/bulk-codec.ts";
import type { RowBackend } from "./row-backend.ts";

/** A node that could not be asked, or does not want to be. */
export interface NoResponse {
  readonly kind: "no-response";
  readonly problem: string;
}

export interface RetryingCallOptions {
  /** For one answer. */
  readonly timeoutMs: number;
  readonly pauseMs?: number;
  /** How often a silent node is asked before it is given up. */
  readonly triesMax?: number;
  /** Nobody waits for a node that is out of reach while somebody tries it again. */
  readonly failFast?: boolean;
}

const PAUSE_MS = 100;
const PAUSE_DOUBLINGS_MAX = 4;
const TRIES_MAX = 6;
const LONG_TRIES_MAX = 2;
/** A busy node is there: it is asked for longer. */
const BUSY_TRIES_MAX = 60;
const RECHECK_INTERVAL_MS = 2_000;

export class RetryingCalls<Rows extends RowBackend = RowBackend> {
  readonly backend: Rows;
  /** Why each node was given up, that was: it may have answered since. */
  readonly problems: Map<NodeId, string> = new Map();
  readonly #timeoutMs: number;
  readonly #pauseMs: number;
  readonly #triesMax: number;
  readonly #failFast: boolean;
  /** When somebody may try the nodes that are out of reach again. */
  readonly #recheckAt: Map<NodeId, number> = new Map();

  constructor(
    backend: Rows,
    { timeoutMs, pauseMs = PAUSE_MS, triesMax = TRIES_MAX, failFast = false }: RetryingCallOptions,
  ) {
    this.backend = backend;
    this.#timeoutMs = timeoutMs;
    this.#pauseMs = pauseMs;
    this.#triesMax = triesMax;
    this.#failFast = failFast;
  }

  /** Every answer but "busy". */
  async send(node: NodeId, request: BulkRequestBody): Promise<BulkResponse | NoResponse> {
    const recheckAt = this.#recheckAt.get(node);
    if (recheckAt !== undefined && performance.now() < recheckAt) return this.#noResponse(node);
    // Others are told at once while this one tries.
    if (recheckAt !== undefined) this.#deferRecheck(node);
    const response = this.#send(node, request, recheckAt === undefined ? this.#triesMax : 1);
    return recheckAt !== undefined && this.#failFast ? this.#noResponse(node) : response;
  }

  async #send(
    node: NodeId,
    request: BulkRequestBody,
    triesMax: number,
  ): Promise<BulkResponse | NoResponse> {
    const response = await this.#try(node, request, triesMax);
    if (response.kind !== "no-response") this.#recheckAt.delete(node);
    else {
      this.#deferRecheck(node);
      this.problems.set(node, response.problem);
    }
    return response;
  }

  /** A question that the node may find too long: nothing else may be open to it. */
  async requestLarge(
    node: NodeId,
    request: BulkRequestBody,
    label: string,
  ): Promise<BulkResponse | NoResponse> {
    const response = await this.#try(node, request, LONG_TRIES_MAX);
    if (response.kind === "no-response") this.problems.set(node, `${label}: ${response.problem}`);
    return response;
  }

  async #try(
    node: NodeId,
    request: BulkRequestBody,
    triesMax: number,
  ): Promise<BulkResponse | NoResponse> {
    let failures = 0;
    let problem = "";
    for (let tries = 0; tries < BUSY_TRIES_MAX; tries++) {
      const response = await this.backend.copy(node, request, this.#timeoutMs);
      if (response.kind !== "failed" && !isBusy(response)) return response;
      problem = response.kind === "failed" ? response.detail : `${node} is busy`;
      if (response.kind === "failed" && ++failures >= triesMax) break;
      await this.#pause(tries);
    }
    return { kind: "no-response", problem };
  }

  #deferRecheck(node: NodeId): void {
    this.#recheckAt.set(node, performance.now() + RECHECK_INTERVAL_MS);
  }

  #noResponse(node: NodeId): NoResponse {
    return { kind: "no-response", problem: this.problems.get(node) ?? `${node} is out of reach` };
  }

  #pause(tries: number): Promise<void> {
    const ms = this.#pauseMs * 2 ** Math.min(tries, PAUSE_DOUBLINGS_MAX);
    return sleep(ms);
  }
}

function isBusy(response: BulkResponse): response is BulkRejected {
  return response.kind === "bulk-rejected" && response.reason === "busy";
}
