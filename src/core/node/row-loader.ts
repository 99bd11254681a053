/**
 * Holds back the inputs whose rows are not in memory, until the engine has loaded them. The
 * subsystems read synchronously, and would otherwise stop the whole node for each disk read.
 *
 *     input ──▶ all rows at hand? ──yes──────────────▶ run
 *                      ├─no──▶ held ──the loads end──▶ run
 *                      │         └─time is up────────▶ rejected
 *                      └─no, and the disk is behind──▶ rejected
 *
 * Inputs of one key and one kind run in the order of their arrival. Other inputs overtake them.
 * Holding an input is like a delay in the network: everything is checked when it runs. A load is
 * only an optimization, so a row that was evicted or changed by then is read synchronously.
 *
 * A load cannot be cancelled. If an overloaded disk were given loads that end too late, it would
 * soon do nothing else. An input is therefore rejected if the loads before it will take too long.
 *
 * This stage does nothing while the engine's reads are fast.
 */
import { IdTable } from "../base/id-table.ts";
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import { batchKeysOf } from "../protocol/atomic-batch.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { type Forwarded, requestBatch, rowsOf } from "../protocol/messages.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { storedBounds, isValidRangeQuery, type RangeQuery } from "../protocol/range.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import { WOULD_WAIT } from "../quorum/shared-run.ts";
import { timeoutMsOf } from "../quorum/request-timeout.ts";
import type { RowLoads, RowRange } from "../storage/engine.ts";
import type { KeyLoader, Loading } from "../storage/row-cache.ts";
import {
  type Held,
  type HeldInput,
  type HeldInputs,
  type HeldRequest,
  requestOf,
} from "./held-inputs.ts";
import { detached, type Message } from "./messages.ts";

export interface RowLoaderDeps {
  readonly self: NodeId;
  readonly rows: RowLoads;
  readonly config: NodeConfig;
  readonly layout: () => Layout;
  readonly inputs: HeldInputs;
  /** Runs inputs that were held, in order. */
  readonly run: (now: Instant, inputs: readonly HeldInput[]) => void;
}

/** The rows that an input will read. For a range, the one key is the prefix of its keys. */
interface Needs {
  readonly keys: readonly Key[];
  readonly range?: RangeQuery | undefined;
}

class Wait implements Loading {
  readonly token: number;
  /** The keys whose inputs run in order. A range has none. */
  readonly keys: readonly Key[];
  loads = 0;
  /** The number of loads in progress once those of this wait had started. */
  position = 0;
  /** Whether time was up before the loads ended. */
  isLate = false;
  /** The number of earlier inputs of the same keys that are still held. */
  earlier = 0;
  readonly later: Wait[] = [];
  /** Undefined for the wait of a background job. */
  held: Held | undefined;
  /** The size of a held message. */
  bytes = 0;

  constructor(token: number, keys: readonly Key[]) {
    this.token = token;
    this.keys = keys;
  }

  get isDone(): boolean {
    return (this.loads === 0 || this.isLate) && this.earlier === 0;
  }
}

const DONE: Loading = { isDone: true };
/** A message without a timeout waits for this long. A request waits for half of its timeout. */
const HOLD_MS = 1_000;
/** An input is rejected if it is expected to wait for more than this share of its limit. */
const EXPECTED_SHARE_MAX = 2 / 3;
/** This many loads may run in parallel, so the wait for fewer says little about the disk's rate. */
const PARALLEL_LOADS = 64;
/** The weight of one wait in the average time per load. */
const SAMPLE_WEIGHT = 1 / 8;
/** Bounds the memory of the loads on a disk that has stopped. */
const LOADS_MAX = 16_384;
/** Beyond this size, messages are not held, so that reading their rows slows down their senders. */
const MESSAGE_BYTES_MAX: number = 16 * 1024 * 1024;
/** The approximate size of a held message, per key, in addition to its records. */
const KEY_BYTES = 1_024;

export class RowLoader implements KeyLoader {
  #heldCount = 0;
  readonly #deps: RowLoaderDeps;
  /** The waits that have loads in progress. */
  readonly #waits: IdTable<Wait> = new IdTable();
  /** The latest held input of each key. */
  readonly #latest: Map<Key, Wait> = new Map();
  #messageBytes = 0;
  /** The loads in progress, including those of rejected inputs. */
  #loads = 0;
  #msPerLoad = 0;

  constructor(deps: RowLoaderDeps) {
    this.#deps = deps;
  }

  get isActive(): boolean {
    return this.#heldCount > 0 || this.#deps.rows.isSlow === true;
  }

  /** Holds or rejects some of the requests, and returns the others. */
  admitRequests(now: Instant, requests: readonly ClientRequest[]): readonly ClientRequest[] {
    if (!this.isActive) return requests;
    return requests.filter((request) => !this.#holdRequest(now, { kind: "request", request }));
  }

  admitForwarded(now: Instant, batch: readonly Forwarded[]): readonly Forwarded[] {
    if (!this.isActive) return batch;
    return batch.filter((forwarded) => !this.#holdRequest(now, { kind: "forwarded", forwarded }));
  }

  /** Returns the part of the message that can be handled now, if any. */
  admitMessage(now: Instant, from: NodeId, message: Message): Message | undefined {
    if (!this.isActive) return message;
    if (message.kind === "request-batch") {
      const ready = message.requests.filter((each) => this.admitMessage(now, from, each));
      return ready.length === 0 ? undefined : requestBatch(ready);
    }
    // The rows of a log entry are read only once a later message says that it is chosen.
    if (message.kind === "commit-log") {
      for (const each of message.messages) {
        if (each.kind === "log-accept") this.load(each.entry.rows.map(({ key }) => key));
      }
    }
    const needs = this.#messageBytes < MESSAGE_BYTES_MAX ? needsOfMessage(message) : undefined;
    if (needs === undefined) return message;
    const holdMs = "remainingMs" in message ? message.remainingMs : HOLD_MS;
    if (this.#rejects({ kind: "message", from, message }, needs, holdMs)) return undefined;
    const wait = this.#waitFor(needs);
    if (wait.isDone) return message;
    const bytes = (1 + wait.keys.length) * KEY_BYTES + recordBytes(message);
    this.#hold(now, wait, { kind: "message", from, message: detached(message) }, bytes, holdMs);
    return undefined;
  }

  readonly load = (keys: readonly Key[]): Loading =>
    this.#deps.rows.isSlow === true ? this.#startLoads({ keys }) : DONE;

  loadScan(partition: number, from: string, limit: number): Loading {
    const { rows } = this.#deps;
    if (rows.isSlow !== true) return DONE;
    const wait = new Wait(this.#waits.nextId(), []);
    if (rows.loadScan?.(partition, from, limit, wait.token) !== true) return DONE;
    wait.loads = 1;
    this.#loads++;
    this.#waits.set(wait.token, wait);
    return wait;
  }

  onLoaded(now: Instant, tokens: readonly number[]): void {
    const ready: Wait[] = [];
    for (const token of tokens) {
      const wait = this.#waits.get(token);
      if (wait === undefined) continue;
      this.#loads--;
      if (--wait.loads > 0) continue;
      this.#waits.take(token);
      if (wait.held === undefined) continue;
      const sampleMs = (now - wait.held.at) / Math.max(PARALLEL_LOADS, wait.position);
      this.#msPerLoad += (sampleMs - this.#msPerLoad) * SAMPLE_WEIGHT;
      if (wait.isDone && !wait.isLate) ready.push(wait);
    }
    this.#release(now, ready);
  }

  #holdRequest(now: Instant, input: HeldRequest): boolean {
    const request = requestOf(input);
    // Rule L57: Each command would wait for the rows of all. Only the log can refuse a resent run.
    if (request.isShared && request.call?.isResent !== true) {
      this.#deps.inputs.reject(input, WOULD_WAIT);
      return true;
    }
    const timeoutMs = timeoutMsOf(request, this.#deps.config);
    // The coordinator rejects a request for which it has no capacity.
    if (!this.#deps.inputs.hasCapacity(now, timeoutMs)) return false;
    const needs = needsOfRequest(request);
    if (this.#rejects(input, needs, timeoutMs / 2)) return true;
    const wait = this.#waitFor(needs);
    if (wait.isDone) return false;
    this.#hold(now, wait, input, 0, timeoutMs / 2);
    return true;
  }

  /** Rejects an input that needs a load, if the load would not end in time. */
  #rejects(input: HeldInput, needs: Needs, holdMs: number): boolean {
    const expectedMs = this.#loads * this.#msPerLoad;
    const isBehind = this.#loads >= LOADS_MAX || expectedMs > holdMs * EXPECTED_SHARE_MAX;
    if (!isBehind || this.#countLoads(needs, undefined) === 0) return false;
    this.#deps.inputs.reject(input, unloadedFailure(this.#deps.self));
    return true;
  }

  /** Starts the loads of an input, and queues it behind the held inputs of its keys. */
  #waitFor(needs: Needs): Wait {
    const wait = this.#startLoads(needs);
    for (const key of wait.keys) {
      const earlier = this.#latest.get(key);
      if (earlier === undefined) continue;
      earlier.later.push(wait);
      wait.earlier++;
    }
    return wait;
  }

  #startLoads(needs: Needs): Wait {
    const wait = new Wait(this.#waits.nextId(), needs.range === undefined ? needs.keys : []);
    wait.loads = this.#countLoads(needs, wait.token);
    wait.position = this.#loads += wait.loads;
    if (wait.loads > 0) this.#waits.set(wait.token, wait);
    return wait;
  }

  /** Returns the number of loads that are needed. With a token, it also starts them. */
  #countLoads({ keys, range }: Needs, token: number | undefined): number {
    const { rows, self } = this.#deps;
    const layout = this.#deps.layout();
    let count = 0;
    for (const key of keys) {
      const partition = layout.partitioner.of(key);
      if (!layout.isHolder(self, partition)) continue;
      const isLoading =
        range === undefined
          ? rows.loadRow?.(partition, key, token)
          : rows.loadRange?.(rowRange(partition, key, range), token);
      if (isLoading === true) count++;
    }
    return count;
  }

  #hold(now: Instant, wait: Wait, input: HeldInput, bytes: number, holdMs: number): void {
    wait.held = this.#deps.inputs.hold(now, input, holdMs, (at) => this.#giveUp(at, wait));
    wait.bytes = bytes;
    this.#heldCount++;
    this.#messageBytes += bytes;
    for (const key of wait.keys) this.#latest.set(key, wait);
  }

  /** An input whose own loads have ended goes on waiting for the earlier ones of its keys. */
  #giveUp(now: Instant, wait: Wait): void {
    wait.isLate = wait.loads > 0;
    if (wait.isDone) this.#release(now, [wait]);
  }

  /** `ready` grows by the inputs that were waiting only for these. */
  #release(now: Instant, ready: Wait[]): void {
    const inputs: HeldInput[] = [];
    for (const wait of ready) {
      const { input, at } = wait.held!;
      this.#deps.inputs.release(wait.held!);
      this.#heldCount--;
      this.#messageBytes -= wait.bytes;
      if (wait.isLate) this.#deps.inputs.reject(input, unloadedFailure(this.#deps.self));
      else inputs.push(this.#afterWaiting(input, Math.floor(now - at)));
      for (const key of wait.keys) if (this.#latest.get(key) === wait) this.#latest.delete(key);
      for (const later of wait.later) if (--later.earlier === 0 && later.isDone) ready.push(later);
    }
    if (inputs.length > 0) this.#deps.run(now, inputs);
  }

  #afterWaiting(input: HeldInput, waitedMs: number): HeldInput {
    if (input.kind === "message" || waitedMs === 0) return input;
    const leftMs = Math.max(1, timeoutMsOf(requestOf(input), this.#deps.config) - waitedMs);
    return this.#deps.inputs.afterWaiting(input, leftMs);
  }
}

/** The failure of a request whose rows the disk cannot deliver in time. */
function unloadedFailure(self: NodeId): Failed {
  const detail =
    `the disk of node ${self} has more reads to do than it can finish within the ` +
    "timeout; nothing was written";
  return failed("OVERLOADED", detail, { retryAfterMs: 50 });
}

/** A program chooses its keys while it runs, so only the key of its request is loaded. */
function needsOfRequest({ operation, key, body, later }: ClientRequest): Needs {
  // The request has not been admitted yet, so its range may be invalid.
  if (operation === "range" && isValidRangeQuery(body)) return { keys: [key], range: body };
  if (operation === "batch") return { keys: batchKeysOf(body) };
  return { keys: [...new Set([key, ...later.map((command) => command.key)])] };
}

function needsOfMessage(message: Message): Needs | undefined {
  const keysOf = (rows: readonly { readonly key: Key }[]): Needs => ({
    keys: rows.map(({ key }) => key),
  });
  if (message.kind === "write") return keysOf(rowsOf(message));
  if (message.kind === "read" || message.kind === "read-repair") return { keys: [message.key] };
  if (message.kind === "range-read") return { keys: [message.key], range: message.query };
  if (message.kind === "tombstone-gc" && "rows" in message.payload) {
    return keysOf(message.payload.rows);
  }
  return undefined;
}

function recordBytes(message: Message): number {
  if (message.kind === "read-repair") return message.record.length;
  if (message.kind !== "write") return 0;
  return rowsOf(message).reduce((bytes, { delta }) => bytes + delta.length, 0);
}

/** One row more than the limit shows whether the range continues. */
function rowRange(partition: number, prefix: Key, query: RangeQuery): RowRange {
  const { reverse, limit } = query;
  return { partition, ...storedBounds(prefix, query), isReverse: reverse, limit: limit + 1 };
}
