/**
 * Translates a client request into an overlay call, and the overlay's outcome into a client
 * outcome.
 *
 *     get      ──▶ find (key id, R)        ──▶ found, not-found
 *     put      ──▶ store (value, W)        ──▶ stored
 *     delete   ──▶ store (tombstone, W)    ──▶ deleted; a missing key gets no tombstone
 *
 * Options that require a cluster are rejected by name. No guarantee is weakened silently.
 */
import { isOrdered } from "../core/model/ring/key.ts";
import type { Instant } from "../core/base/instant.ts";
import type { SipKey } from "../core/base/siphash.ts";
import { overlayIdOfKey } from "../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../core/kademlia/overlay-outcomes.ts";
import type { Overlay } from "../core/kademlia/overlay.ts";
import { type CausalContext, EMPTY_CONTEXT } from "../core/model/causality/context.ts";
import type { CausalRecord } from "../core/model/causality/record.ts";
import { siblingsOf } from "../core/model/causality/register.ts";
import { openContext, sealContext } from "../core/model/causality/sealed-context.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import { type Failed, type Outcome, type CoreReceipt, failed } from "../core/protocol/outcomes.ts";
import type { ClientRequest, Level } from "../core/protocol/requests.ts";
import { levelCount } from "../core/model/ring/level.ts";

/** Values shared by all requests of a process. */
export interface OverlayOperationEnv {
  readonly node: NodeId;
  /** The replication factor, N. */
  readonly replicas: number;
  /** Seals contexts, so that a context from another key is detected. */
  readonly secret: SipKey;
}

/** Limit on the entries of a context. The record size limit also bounds them. */
const ENTRIES_MAX = 65_536;
const RETRY_AFTER_MS = 100;

export class OverlayOperation {
  readonly request: ClientRequest;
  readonly #env: OverlayOperationEnv;
  readonly #needed: number;
  readonly #context: CausalContext | undefined;
  /** For a delete: whether the key had a value. */
  #existed = false;

  private constructor(
    env: OverlayOperationEnv,
    request: ClientRequest,
    needed: number,
    context: CausalContext | undefined,
  ) {
    this.#env = env;
    this.request = request;
    this.#needed = needed;
    this.#context = context;
  }

  /** Validates a request and returns its operation, or the failure. */
  static of(env: OverlayOperationEnv, request: ClientRequest): OverlayOperation | Failed {
    const { operation, r, w, mode, key, context: token } = request;
    const problem = unsupportedReason(request);
    if (problem !== undefined) return failed("INVALID_REQUEST", problem);
    // A delete reads before it writes, so it uses the larger of R and W.
    const levels = operation === "get" ? [r] : operation === "put" ? [w] : [r, w];
    let needed = 1;
    for (const level of levels) {
      const count = countOf(level, env.replicas);
      if (count === undefined) {
        const detail =
          `requested ${level} replicas, but the Kademlia overlay has only ` +
          `${env.replicas} per key (kademlia.replicas)`;
        return failed("INVALID_REQUEST", detail, { needed: env.replicas, got: Number(level) });
      }
      needed = Math.max(needed, count);
    }
    const isConcurrent = operation === "put" && (mode === "siblings" || mode === "merge");
    if (token.length === 0) {
      return new OverlayOperation(env, request, needed, isConcurrent ? EMPTY_CONTEXT : undefined);
    }
    const context = openContext(env.secret, key, token, ENTRIES_MAX);
    if (context !== undefined) return new OverlayOperation(env, request, needed, context);
    return failed(
      "CONTEXT_INVALID",
      "the context is corrupt, or belongs to another key or Kademlia overlay",
    );
  }

  /** Starts the overlay call with the given request id. */
  start(now: Instant, overlay: Overlay, requestId: number): void {
    const { operation, key, value, wallMs } = this.request;
    const params = { keyId: overlayIdOfKey(key), needed: this.#needed, wallMs };
    if (operation === "get") return overlay.find(now, requestId, params);
    const store = { ...params, context: this.#context };
    if (operation === "put") return overlay.store(now, requestId, { ...store, value });
    const precondition = (stored: CausalRecord): boolean => {
      this.#existed = siblingsOf(stored, wallMs).length > 0;
      return this.#existed;
    };
    overlay.store(now, requestId, { ...store, value: undefined, precondition });
  }

  outcomeOf(outcome: OverlayOutcome): Outcome {
    switch (outcome.kind) {
      case "found": {
        const { responded, stored, context } = outcome;
        // The overlay stores all siblings. In mode lww, return only the newest.
        const isLww = this.request.mode === "lww";
        const siblings = isLww ? outcome.siblings.slice(0, 1) : outcome.siblings;
        const receipt = this.#receipt(responded, stored, siblings.length);
        return { kind: "found", siblings, context: this.#seal(context), receipt };
      }
      case "not-found": {
        const receipt = this.#receipt(outcome.responded, outcome.stored, 0);
        return { kind: "not-found", context: this.#seal(outcome.context), receipt };
      }
      case "stored": {
        const receipt = this.#receipt(outcome.stored, outcome.stored, 1);
        const context = this.#seal(outcome.context);
        if (this.request.operation === "put") return { kind: "stored", context, receipt };
        return { kind: "deleted", existed: this.#existed, context, receipt };
      }
      case "superseded": {
        const receipt = this.#receipt(this.#needed, this.#needed, 0);
        return { kind: "deleted", existed: false, context: this.#seal(EMPTY_CONTEXT), receipt };
      }
      case "failed":
        return failureOf(outcome);
      case "located":
      case "owners":
        throw new Error(`unexpected outcome ${outcome.kind} for a ${this.request.operation}`);
    }
  }

  #seal(context: CausalContext): Uint8Array {
    return sealContext(this.#env.secret, this.request.key, context).slice();
  }

  /** Overlay replicas have no fixed positions, so the bit masks encode only counts. */
  #receipt(responded: number, stored: number, siblings: number): CoreReceipt {
    return {
      coordinator: this.#env.node,
      epoch: 0,
      needed: this.#needed,
      answered: maskOf(responded),
      stored: maskOf(stored),
      hinted: 0,
      siblings,
    };
  }
}

function unsupportedReason({
  operation,
  mode,
  key,
  session,
  ttlMs,
  pr,
  pw,
}: ClientRequest): string | undefined {
  if (isOrdered(key)) return "tuple keys require a cluster: a Kademlia overlay has only plain keys";
  if (operation === "query" || operation === "mutate") {
    return "counters, sets and maps require a cluster: a Kademlia overlay has only plain values";
  }
  if (mode === "linearizable") {
    return "mode linearizable requires a cluster: a Kademlia overlay cannot order writes";
  }
  if (session) return "session requires a cluster: a Kademlia overlay has no fixed replicas";
  if (ttlMs !== 0) return "ttlMs requires a cluster: a Kademlia overlay has one TTL for all keys";
  if (pr === "default" && pw === "default") return undefined;
  return "pr and pw require a cluster: a Kademlia overlay has no fallback replicas";
}

function countOf(level: Level, replicas: number): number | undefined {
  return levelCount(level === "default" ? "quorum" : level, replicas);
}

function maskOf(count: number): number {
  return 2 ** count - 1;
}

function failureOf({ code, needed, got }: Extract<OverlayOutcome, { kind: "failed" }>): Failed {
  switch (code) {
    case "QUORUM_NOT_MET":
      return failed(
        code,
        "too few of the nodes closest to the key are available, or they are full",
        { needed, got },
      );
    case "OUTCOME_UNKNOWN":
      return failed(code, "too few Kademlia overlay nodes acknowledged the write", {
        needed,
        got,
      });
    case "OVERLOADED": {
      const detail =
        `this process reached the limit of ${needed} concurrent Kademlia overlay ` +
        "requests (kademlia.requestsMax)";
      return failed(code, detail, { needed, got, retryAfterMs: RETRY_AFTER_MS });
    }
    case "VALUE_TOO_LARGE": {
      const detail =
        `the record has ${got} bytes with its siblings; the limit is ${needed} ` +
        "(kademlia.recordBytesMax)";
      return failed(code, detail, { needed, got });
    }
    case "EPOCHS_EXHAUSTED":
      return failed(
        "QUORUM_NOT_MET",
        "this process has used up the version numbers (epochs) reserved for its writes; " +
          "restart it",
      );
  }
}
