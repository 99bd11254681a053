/**
 * Registers of `cas` buckets as any client reads and writes them, with more patience: a majority of
 * the owners may just be restarting. Once that was waited for in vain, the next ones are asked once
 * each, until one is answered.
 */
import { Call, type Done, type Line } from "../../../client/request/call.ts";
import type { Door } from "../../../client/request/door.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { requestContext } from "../../../client/request/version.ts";
import { ShareBudget } from "../../../core/base/share-budget.ts";
import { versionIn } from "../../../core/protocol/cas-terms.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";

export interface FoundRegister {
  readonly value: Uint8Array | undefined;
  /** There was one, as far as the owners know. */
  readonly isDeleted: boolean;
}

type Given = Pick<ClientRequest, "operation" | "key"> & Partial<ClientRequest>;

const PATIENCE_MS = 5_000;
const ONCE_MS = 1_000;
const RETRIES = 50;
/** Nobody else asks here: each request may be asked again, and so many more than once. */
const RETRIES_AT_ONCE = 1_000;

export class RegisterCalls {
  readonly #line: Line;
  #isShort = false;
  /** What the nodes allow, as far as one has said. */
  #longestMs = PATIENCE_MS;

  constructor(door: Door) {
    this.#line = { door, retryBudget: new ShareBudget(1, RETRIES_AT_ONCE), isClosed: false };
  }

  /** Rejects with a GrammeError. */
  async get(key: Key): Promise<FoundRegister> {
    const done = await this.#ask({ operation: "get", key });
    if (done.kind === "found") return { value: done.siblings[0]!.value, isDeleted: false };
    // One that never was has seen no ballot.
    const isDeleted = (versionIn(done.context)?.counter ?? 0) > 0;
    return { value: undefined, isDeleted };
  }

  /** False when there is a value already. Rejects with a GrammeError. */
  async create(key: Key, value: Uint8Array): Promise<boolean> {
    const context = requestContext("cas", "put", { ifAbsent: true });
    try {
      await this.#ask({ operation: "put", key, value, context });
      return true;
    } catch (error) {
      if (GrammeError.is(error, "CONFLICT")) return false;
      throw error;
    }
  }

  async #ask(given: Given): Promise<Done> {
    const timeoutMs = Math.min(this.#isShort ? ONCE_MS : PATIENCE_MS, this.#longestMs);
    const request = clientRequest({ ...given, mode: "cas", timeoutMs });
    const retries = this.#isShort ? 0 : RETRIES;
    try {
      const done = await new Promise<Done>((resolve, reject) => {
        const caller = { read: (outcome: Done) => outcome, resolve, reject };
        new Call(this.#line, request, { retries }, caller).start();
      });
      this.#isShort = false;
      return done;
    } catch (error) {
      const longestMs = longestIn(error, timeoutMs);
      if (longestMs !== undefined) {
        this.#longestMs = longestMs;
        return this.#ask(given);
      }
      this.#isShort = error instanceof GrammeError && error.retryable;
      throw error;
    }
  }
}

/** Of a node that lets no request take as long as this one was given; else nothing. */
function longestIn(error: unknown, timeoutMs: number): number | undefined {
  if (!GrammeError.is(error, "INVALID_REQUEST") || error.got !== timeoutMs) return undefined;
  return error.needed !== undefined && error.needed < timeoutMs ? error.needed : undefined;
}
