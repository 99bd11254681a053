/**
 * The chaos workload: closed loops that get, put and delete, and record every outcome.
 *
 * Each value is unique within the run, so it identifies its put. Requests vary in context (none,
 * the latest, or an older one) and consistency: some count only primary replicas, most allow
 * fallbacks, a few need one replica, and a few use session guarantees. The client library's
 * `isRetryable` decides whether a request is retried.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Random } from "#src/core/base/random.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { isRetryable } from "#src/core/retry/retries.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RequestAttempt } from "#src/sim/cluster/history.ts";
import { base64, type HistoryLine } from "./history-line.ts";

export interface LoadOptions {
  readonly client: string;
  readonly seed: number;
  readonly keys: number;
  readonly loops: number;
}

/** An operation to execute, from a loop or from the final read of all replicas. */
export interface LoadOperation {
  readonly key: Key;
  readonly request: ClientRequest;
  readonly value: string | undefined;
  /** Whether to retry once if the failure is retryable. */
  readonly mayRetry: boolean;
}

/** The client library selects the node and does not report which one. */
const NO_NODE = "" as NodeId;
const GET_SHARE = 0.45;
const PUT_SHARE = 0.45;
const WEAK_SHARE = 0.15;
const SESSION_SHARE = 0.15;
const CONTEXT_SHARE = 0.6;
const OLD_SHARE = 0.1;
const RETRY_SHARE = 0.75;
const CONTEXTS_KEPT = 3;
const PAUSE_AFTER_FAILURE_MS = 20;
const REPEATED_AFTER_MS_MAX = 10;
const VALUE_BYTES_MAX = 150;
const LONG_SHARE = 0.08;
const LONG_BYTES_MAX = 6_000;

/** Half of the keys are in the bucket `default`, and the others in one that keeps siblings. */
export function chaosKey(index: number): Key {
  return keyOf(index % 2 === 0 ? "default" : "siblings", `k${index}`);
}

export class ChaosLoad {
  readonly #client: RemoteClient;
  readonly #options: LoadOptions;
  readonly #now: () => number;
  readonly #write: (line: HistoryLine) => void;
  readonly #retryRandom: Random;
  /** The number of active loops, and their mean think time between operations. */
  #active = 0;
  #thinkMs = 0;
  #isOver = false;
  readonly #loops: Promise<unknown>;

  constructor(
    client: RemoteClient,
    options: LoadOptions,
    now: () => number,
    write: (line: HistoryLine) => void,
  ) {
    this.#client = client;
    this.#options = options;
    this.#now = now;
    this.#write = write;
    this.#retryRandom = new Random(options.seed).fork(`retries ${options.client}`);
    const loops = Array.from({ length: options.loops }, (_, loop) => this.#loop(loop));
    this.#loops = Promise.all(loops);
  }

  pace(active: number, thinkMs: number): void {
    this.#active = active;
    this.#thinkMs = thinkMs;
  }

  /** Resolves when all operations in flight have completed. */
  async end(): Promise<void> {
    this.#isOver = true;
    await this.#loops;
  }

  async #loop(loop: number): Promise<void> {
    const { seed, client } = this.#options;
    const random = new Random(seed).fork(`${client} ${loop}`);
    const name = `${client}.${loop}`;
    const contexts = new Map<Key, Uint8Array[]>();
    for (let step = 0; !this.#isOver; step++) {
      if (loop >= this.#active) {
        await sleep(50);
        continue;
      }
      const planned = this.#draw(random, contexts, `${name}.${step}`);
      const outcome = await this.execute(name, planned);
      const isFailed = outcome.kind === "failed";
      if (isFailed) await sleep(PAUSE_AFTER_FAILURE_MS);
      else remember(contexts, planned.key, outcome.context);
      if (this.#thinkMs > 0) await sleep(random.exponential(this.#thinkMs));
    }
  }

  #draw(random: Random, contexts: ReadonlyMap<Key, Uint8Array[]>, name: string): LoadOperation {
    const index = random.integer(this.#options.keys);
    const key = chaosKey(index);
    const drawn = random.fraction();
    const level = random.chance(WEAK_SHARE) ? 1 : "default";
    const [hasContext, isOld] = [random.chance(CONTEXT_SHARE), random.chance(OLD_SHARE)];
    const mayRetry = random.chance(RETRY_SHARE);
    const session = random.chance(SESSION_SHARE);
    const isLong = random.chance(LONG_SHARE);
    const length = random.integer(isLong ? LONG_BYTES_MAX : VALUE_BYTES_MAX);
    const common = { key, session, r: level, w: level } as const;
    if (drawn < GET_SHARE) {
      const request = clientRequest({ operation: "get", ...common });
      return { key, request, value: undefined, mayRetry };
    }
    const known = contexts.get(key);
    const seen = (isOld ? known?.[0] : known?.at(-1)) ?? EMPTY_BYTES;
    const context = hasContext ? seen : EMPTY_BYTES;
    if (drawn >= GET_SHARE + PUT_SHARE) {
      const request = clientRequest({ operation: "delete", ...common, context });
      return { key, request, value: undefined, mayRetry };
    }
    const value = `${name} `.padEnd(length, ".");
    const bytes = utf8Encode(value);
    const request = clientRequest({ operation: "put", ...common, context, value: bytes });
    return { key, request, value, mayRetry };
  }

  /** Executes one operation, with at most one retry, and records it in the history. */
  async execute(name: string, planned: LoadOperation): Promise<CallOutcome> {
    const invokedAt = this.#now();
    const tries: RequestAttempt[] = [];
    let result: CallOutcome | undefined = undefined;
    for (;;) {
      const one: RequestAttempt = { node: NO_NODE, at: this.#now(), failure: undefined };
      tries.push(one);
      const outcome = await this.#submit(planned.request);
      if (outcome.kind !== "failed") {
        this.#record(name, planned, invokedAt, tries, outcome);
        return outcome;
      }
      one.failure = outcome.code;
      // If an attempt may have taken effect, a later failure must not hide that.
      if (result?.kind !== "failed" || result.code !== "OUTCOME_UNKNOWN") result = outcome;
      if (tries.length > 1 || !planned.mayRetry || !isRetryable(outcome.code, planned.request)) {
        this.#record(name, planned, invokedAt, tries, result);
        return result;
      }
      const jitterMs = this.#retryRandom.fraction() * REPEATED_AFTER_MS_MAX;
      await sleep(outcome.retryAfterMs + jitterMs);
    }
  }

  #submit(request: ClientRequest): Promise<CallOutcome> {
    return new Promise((resolve) => {
      this.#client.submit(request, resolve);
    });
  }

  #record(
    client: string,
    { key, request, value }: LoadOperation,
    invokedAt: number,
    tries: readonly RequestAttempt[],
    outcome: CallOutcome,
  ): void {
    const { operation, r, w, session, context } = request;
    const isFailed = outcome.kind === "failed";
    const isUnknown = isFailed && outcome.code === "OUTCOME_UNKNOWN";
    this.#write({
      client,
      operation,
      key,
      r: Number(r),
      w: Number(w),
      session,
      value,
      inputContext: base64(context),
      invokedAt,
      completedAt: this.#now(),
      status: isUnknown ? "info" : isFailed ? "fail" : "ok",
      code: isFailed ? outcome.code : undefined,
      detail: isFailed ? outcome.detail : undefined,
      returned: returnedOf(outcome),
      sealed: base64(outcome.context),
      receipt: isFailed ? undefined : outcome.receipt,
      tries,
    });
  }
}

function returnedOf(outcome: CallOutcome): readonly string[] | undefined {
  if (outcome.kind === "not-found") return [];
  if (outcome.kind !== "found") return undefined;
  return outcome.siblings.map(({ value }) => utf8Decode(value) ?? "(not text)");
}

function remember(contexts: Map<Key, Uint8Array[]>, key: Key, context: Uint8Array): void {
  if (context.length === 0) return;
  const known = contexts.get(key);
  if (known === undefined) contexts.set(key, [context.slice()]);
  else if (known.push(context.slice()) > CONTEXTS_KEPT) known.shift();
}
