/**
 * One request of a client, in the words of an overlay, and its outcome in those of a client.
 *
 *     get      ──▶ find (place of the key, R)    ──▶ found, not-found
 *     put      ──▶ store (a value, W)            ──▶ stored
 *     delete   ──▶ store (nothing, W)            ──▶ deleted; what is not there needs no deletion
 *
 * What only a cluster can promise is refused by name, and nothing is lowered in silence.
 */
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
import { levelCount } from "../core/replication/coordinator/quorum.ts";

/** What all requests of a process share. */
export interface OverlayOperationEnv {
  readonly node: NodeId;
  /** N. */
  readonly replicas: number;
  /** Seals contexts, so that one of another key is found out. */
  readonly secret: SipKey;
}

/** Entries of a context, which the size of a record bounds anyway. */
const ENTRIES_MAX = 65_536;
const RETRY_AFTER_MS = 100;

export class OverlayOperation {
  readonly request: ClientRequest;
  readonly #env: OverlayOperationEnv;
  readonly #needed: number;
  readonly #context: CausalContext | undefined;
  /** Of a deletion: it found something to delete. */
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

  /** The order, or why there can be none. */
  static of(env: OverlayOperationEnv, request: ClientRequest): OverlayOperation | Failed {
    const { operation, r, w, mode, key, context: token } = request;
    const problem = unsupportedReason(request);
    if (problem !== undefined) return failed("INVALID_REQUEST", problem);
    // A deletion reads what it deletes: as many must answer as are to hold it.
    const levels = operation === "get" ? [r] : operation === "put" ? [w] : [r, w];
    let needed = 1;
    for (const level of levels) {
      const count = countOf(level, env.replicas);
      if (count === undefined) {
        const detail = `${level} were asked for, and ${env.replicas} nodes hold a record`;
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
    return failed("CONTEXT_INVALID", "the context is none of this key in this overlay");
  }

  /** Asks for it under this number. */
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
        // Of values that are all there, a bucket of mode lww wants the newest.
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
        throw new Error(`${outcome.kind} is no answer to a ${this.request.operation}`);
    }
  }

  #seal(context: CausalContext): Uint8Array {
    return sealContext(this.#env.secret, this.request.key, context).slice();
  }

  /** Nobody knows the closest by their positions: the masks say how many they are. */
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
  session,
  ttlMs,
  pr,
  pw,
}: ClientRequest): string | undefined {
  if (operation === "query" || operation === "mutate") {
    return "counters, sets and maps need a cluster: here a record is a value alone";
  }
  if (mode === "cas") return "mode cas needs a cluster: an overlay has no one order of changes";
  if (session) return "a session needs a cluster: the nodes that hold a record change";
  if (ttlMs !== 0) return "ttlMs needs a cluster: here all records live equally long";
  if (pr === "default" && pw === "default") return undefined;
  return "pr and pw need a cluster: here nobody stands in for anybody";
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
      return failed(code, "too few nodes were found near the key", { needed, got });
    case "OUTCOME_UNKNOWN":
      return failed(code, "some nodes did not say whether they hold it", { needed, got });
    case "OVERLOADED": {
      const detail = `this process has its ${needed} requests to the overlay`;
      return failed(code, detail, { needed, got, retryAfterMs: RETRY_AFTER_MS });
    }
    case "VALUE_TOO_LARGE": {
      const detail = `with its siblings the record has ${got} bytes, and ${needed} are the most`;
      return failed(code, detail, { needed, got });
    }
    case "EPOCHS_EXHAUSTED":
      return failed("QUORUM_NOT_MET", "this process has used up its epochs: start it again");
  }
}
