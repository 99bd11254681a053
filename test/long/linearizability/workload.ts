/**
 * Drives the clients and records their calls. Each client has one caller for each kind of key, and
 * all callers of a kind use the same key. A change of the coordinator takes only milliseconds, so
 * they call without pauses when one is likely. At other times, they call together at each tick.
 */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { CONTROL, type ModelClient } from "./clients.ts";
import { type ModelOperation, nowUs, type RecordedCall } from "./history.ts";

interface UsedKey {
  readonly name: string;
  readonly kind: string;
  calls: number;
  unknown: number;
}

const TICK_MS = 50;
const BURST_MS = 500;
const KEY_TURN_MS = 2_000;
/** In a sharded bucket, several keys of a kind have different coordinators. */
const KEYS_PER_KIND = 4;
/** A key is replaced at these limits. Each unknown outcome can double the time of its check. */
const KEY_LIMITS = { calls: 2_000, unknown: 4 };
/** Written values are this far apart, so that increments do not turn one into another. */
const VALUE_STEP = 1_000;
/** These errors promise that the call has had no effect. */
const REFUSAL = /^(QUORUM_NOT_MET|OVERLOADED|NOT_OWNER|UNAVAILABLE|LOADING|CONFLICT)\b/;
const PROGRESS = { calls: 30, withinMs: 60_000 };

export class RecordedWorkload {
  readonly calls: RecordedCall[] = [];
  readonly #clients: readonly ModelClient[];
  readonly #loops: readonly Promise<void>[];
  readonly #keys: UsedKey[] = [];
  readonly #current: Map<string, UsedKey> = new Map();
  #burstUntil = 0;
  #lastValue = 0;
  #isStopped = false;

  constructor(clients: readonly ModelClient[]) {
    this.#clients = clients;
    this.#loops = clients.flatMap(({ kinds }, client) =>
      Object.keys(kinds).map((kind) => this.#loop(client, kind)),
    );
  }

  /** Makes the clients call without pauses for a short time. */
  burst(): void {
    this.#burstUntil = performance.now() + BURST_MS;
  }

  /** Waits until each of these clients has completed some more calls successfully. */
  async progress(clients: readonly number[]): Promise<void> {
    const from = this.calls.length;
    const end = performance.now() + PROGRESS.withinMs;
    for (const client of clients) {
      const isSuccess = (call: RecordedCall): boolean =>
        call.client === client && call.outcome === "ok";
      while (this.calls.slice(from).filter(isSuccess).length < PROGRESS.calls) {
        assert.ok(performance.now() < end, `client ${client} makes no progress`);
        await sleep(TICK_MS);
      }
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  /** Reads every key, so that the loss of its last writes shows too. */
  async readAll(): Promise<void> {
    for (const key of this.#keys) {
      const client = this.#clients.findIndex(({ kinds }) => key.kind in kinds);
      await eventually(`the last read of ${key.name}`, async () => {
        const { outcome, reply } = await this.#call(client, key, "get");
        assert.equal(outcome, "ok", reply);
      });
    }
  }

  async #loop(index: number, kind: string): Promise<void> {
    const client = this.#clients[index]!;
    const operations = Object.keys(client.kinds[kind]!) as ModelOperation[];
    let wasConnected = true;
    while (!this.#isStopped) {
      const isConnected = await client.connect();
      if (isConnected && !wasConnected) this.burst();
      wasConnected = isConnected;
      let isOk = false;
      if (isConnected) {
        const key = this.#key(kind, Math.floor(performance.now() / KEY_TURN_MS) % KEYS_PER_KIND);
        const operation = operations[randomInt(operations.length)]!;
        isOk = (await this.#call(index, key, operation)).outcome === "ok";
      }
      const now = performance.now();
      if (!isOk || kind === CONTROL || now > this.#burstUntil) {
        await sleep(TICK_MS - (now % TICK_MS));
      }
    }
  }

  #key(kind: string, position: number): UsedKey {
    const key = this.#current.get(kind + position);
    if (key && key.calls < KEY_LIMITS.calls && key.unknown < KEY_LIMITS.unknown) return key;
    const next = { name: `${kind}-${this.#keys.length}`, kind, calls: 0, unknown: 0 };
    this.#keys.push(next);
    this.#current.set(kind + position, next);
    return next;
  }

  async #call(client: number, key: UsedKey, operation: ModelOperation): Promise<RecordedCall> {
    const send = this.#clients[client]!.kinds[key.kind]![operation]!;
    const argument = `${(this.#lastValue += VALUE_STEP)}`;
    const startUs = nowUs();
    let outcome: RecordedCall["outcome"] = "ok";
    let reply: string;
    try {
      reply = String((await send(key.name, argument)) ?? "");
    } catch (error) {
      reply = (error as Error).message;
      outcome = operation === "get" || REFUSAL.test(reply) ? "failed" : "unknown";
    }
    const call = {
      client,
      key: key.name,
      operation,
      argument,
      outcome,
      reply,
      startUs,
      endUs: nowUs(),
    };
    this.calls.push(call);
    key.calls++;
    if (outcome === "unknown") key.unknown++;
    return call;
  }
}
