/**
 * Sends bulk requests to nodes that may be restarting, busy or down. It retries with backoff, and
 * then acts as a circuit breaker for each unreachable node.
 *
 *     send ─▶ no response ─▶ 100 ms ─▶ no response ─▶ 200 ms ─▶ … ─▶ unreachable
 *     unreachable ─▶ one request probes the node every 2 s, and the others fail immediately
 *
 * A request that exceeds a node's frame limit closes the connection even if the node is healthy.
 * `requestLarge` therefore tries twice and does not mark the node as unreachable. All requests sent
 * here must be idempotent.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkResponse, BulkRequestBody, BulkRejected } from "../../core/wire/bulk-codec.ts";
import { aborted } from "../request/call.ts";
import { sleep } from "../request/clock.ts";
import type { RowBackend } from "./row-backend.ts";

/** The result for a node that was unreachable or stayed busy. */
export interface NoResponse {
  readonly kind: "no-response";
  readonly problem: string;
}

export interface RetryingCallOptions {
  /** The time limit for one attempt. */
  readonly timeoutMs: number;
  readonly pauseMs?: number;
  /** The number of failed attempts after which a node is considered unreachable. */
  readonly triesMax?: number;
  /** Probes an unreachable node in the background, so that no caller waits for it. */
  readonly failFast?: boolean;
}

const PAUSE_MS = 100;
const PAUSE_DOUBLINGS_MAX = 4;
const TRIES_MAX = 6;
const LONG_TRIES_MAX = 2;
/** A busy node is alive, so it gets more attempts. */
const BUSY_TRIES_MAX = 60;
const RECHECK_INTERVAL_MS = 2_000;

export class RetryingCalls<Rows extends RowBackend = RowBackend> {
  readonly backend: Rows;
  /** The latest reason why each node was given up on. The node may have responded since. */
  readonly problems: Map<NodeId, string> = new Map();
  readonly #timeoutMs: number;
  readonly #pauseMs: number;
  readonly #triesMax: number;
  readonly #failFast: boolean;
  /** The time of the next probe of each unreachable node. */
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

  /** Returns the node's response, retrying failures and "busy" rejections until the abort. */
  async send(
    node: NodeId,
    request: BulkRequestBody,
    signal?: AbortSignal,
  ): Promise<BulkResponse | NoResponse> {
    if (signal?.aborted === true) throw aborted(signal);
    const recheckAt = this.#recheckAt.get(node);
    if (recheckAt !== undefined && performance.now() < recheckAt) return this.#noResponse(node);
    // Other requests fail immediately while this one probes the node.
    if (recheckAt !== undefined) this.#deferRecheck(node);
    const triesMax = recheckAt === undefined ? this.#triesMax : 1;
    const response = this.#send(node, request, triesMax, signal);
    if (recheckAt === undefined || !this.#failFast) return response;
    // No caller waits for the probe. The node responded, so the next request gets the same error.
    response.catch(() => this.#recheckAt.delete(node));
    return this.#noResponse(node);
  }

  async #send(
    node: NodeId,
    request: BulkRequestBody,
    triesMax: number,
    signal: AbortSignal | undefined,
  ): Promise<BulkResponse | NoResponse> {
    const response = await this.#try(node, request, triesMax, signal);
    if (response.kind !== "no-response") this.#recheckAt.delete(node);
    else {
      this.#deferRecheck(node);
      this.problems.set(node, response.problem);
    }
    return response;
  }

  /**
   * Sends a request that may exceed the node's frame limit. No other request may be pending there.
   */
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
    signal?: AbortSignal,
  ): Promise<BulkResponse | NoResponse> {
    let failures = 0;
    let problem = "";
    for (let tries = 0; tries < BUSY_TRIES_MAX; tries++) {
      const response = await this.backend.copy(node, request, this.#timeoutMs);
      if (response.kind !== "failed" && !isBusy(response)) return response;
      problem = response.kind === "failed" ? response.detail : `${node} is busy`;
      if (response.kind === "failed" && ++failures >= triesMax) break;
      await this.#pause(tries);
      if (signal?.aborted === true) throw aborted(signal);
    }
    return { kind: "no-response", problem };
  }

  #deferRecheck(node: NodeId): void {
    this.#recheckAt.set(node, performance.now() + RECHECK_INTERVAL_MS);
  }

  #noResponse(node: NodeId): NoResponse {
    return { kind: "no-response", problem: this.problems.get(node) ?? `${node} is unreachable` };
  }

  #pause(tries: number): Promise<void> {
    const ms = this.#pauseMs * 2 ** Math.min(tries, PAUSE_DOUBLINGS_MAX);
    return sleep(ms);
  }
}

function isBusy(response: BulkResponse): response is BulkRejected {
  return response.kind === "bulk-rejected" && response.reason === "busy";
}
