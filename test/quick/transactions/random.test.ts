/**
 * Short random runs of transactions across partitions, with faults that aim at narrow windows. Each
 * transaction appends its number to some keys, so their final values show the order of all writes.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { AtomicItem, AtomicCheck } from "#src/core/protocol/atomic-batch.ts";
import type { CallId } from "#src/core/protocol/call-id.ts";
import { type OpenRequest, resent } from "../../support/scenarios/log-calls.ts";
import { valueOf } from "../../support/scenarios/one-member.ts";
import {
  absent,
  mutate,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import { WINDOW_FAULTS } from "../../support/simulator/runner/narrow-windows.ts";
import { Nemesis, NO_FAULTS } from "../../support/simulator/runner/nemesis.ts";

const FIRST_SEED = Number(process.env["GRAMME_TEST_FIRST_SEED"] ?? 1);
const FAULTS_MS = 1_500;
const CLIENTS = 4;

/** A get, or a transaction with its resends. */
interface Operation {
  readonly startedAt: number;
  /** It is Infinity while the operation may still take effect. */
  endedAt: number;
  hasSucceeded: boolean;
  readonly writes: readonly Key[];
  /** The values that a get has returned, or that a transaction has checked. */
  readonly reads: Map<Key, string>;
}

class Client {
  readonly #cluster: TransactionCluster;
  readonly #random: Random;
  readonly #keys: readonly Key[];
  readonly #history: Operation[];
  readonly #seen: Map<Key, { readonly check: AtomicCheck; readonly value: string }> = new Map();
  #poll: (() => void) | undefined = undefined;

  constructor(
    cluster: TransactionCluster,
    random: Random,
    keys: readonly Key[],
    history: Operation[],
  ) {
    this.#cluster = cluster;
    this.#random = random;
    this.#keys = keys;
    this.#history = history;
  }

  step(): void {
    if (this.#poll !== undefined) return this.#poll();
    const random = this.#random;
    const isGet = random.chance(0.5);
    const writes = isGet ? [] : this.#keys.filter(() => random.chance(0.4));
    const times = { startedAt: this.#cluster.sim.now, endedAt: Infinity };
    const operation = { ...times, hasSucceeded: false, writes, reads: new Map<Key, string>() };
    const number = this.#history.push(operation) - 1;
    if (isGet) return this.#get(operation, random.pick(this.#keys));
    const checked = [...this.#seen].filter(() => random.chance(0.7));
    this.#seen.clear();
    for (const [key, { value }] of checked) operation.reads.set(key, value);
    const checks = checked.map(([, { check }]) => check);
    const items = writes.map((key) => mutate(key, `append ${number},`));
    if (checks.length + items.length === 0) return;
    this.#commit(operation, items, checks, this.#cluster.newCall());
  }

  #get(operation: Operation, key: Key): void {
    const send = (node: string): OpenRequest => this.#cluster.send(node, "", { key }, 0);
    this.#await(send, (open) => {
      const { outcome } = open;
      if (outcome === undefined || outcome.kind === "failed") return;
      const isFound = outcome.kind === "found";
      const value = isFound ? (valueOf(open) as string) : "";
      this.#seen.set(key, {
        check: isFound ? { key, version: outcome.version! } : absent(key),
        value,
      });
      operation.reads.set(key, value);
      Object.assign(operation, { endedAt: this.#cluster.sim.now, hasSucceeded: true });
    });
  }

  #commit(operation: Operation, items: AtomicItem[], checks: AtomicCheck[], call: CallId): void {
    const { sim, commit } = this.#cluster;
    const send = (node: string): OpenRequest => commit(items, { checks, call, node, forMs: 0 });
    this.#await(send, ({ outcome }) => {
      const isUnknown =
        outcome === undefined ||
        (outcome.kind === "failed" &&
          (outcome.code === "OUTCOME_UNKNOWN" || (call.isResent && !outcome.isSettled)));
      if (isUnknown) return this.#commit(operation, items, checks, resent(call));
      Object.assign(operation, { endedAt: sim.now, hasSucceeded: outcome.kind !== "failed" });
    });
  }

  /** A node that crashes never responds. */
  #await(send: (node: string) => OpenRequest, done: (open: OpenRequest) => void): void {
    const { sim } = this.#cluster;
    const node = this.#random.pick(sim.nodes);
    const none = { outcome: undefined, result: undefined, token: undefined };
    const [open, until] = sim.isUp(node) ? [send(node), sim.now + 500] : [none, sim.now];
    this.#poll = () => {
      if (open.outcome === undefined && sim.now < until) return;
      this.#poll = undefined;
      done(open);
    };
  }
}

/** Fails unless one order of the operations explains all values, and agrees with their times. */
function assertSerial(history: readonly Operation[], values: ReadonlyMap<Key, string>): void {
  const state = new Map([...values.keys()].map((key) => [key, ""]));
  const lists = new Map([...values].map(([key, value]) => [key, value.split(",").slice(0, -1)]));
  const left = new Map(
    [...history.entries()].filter(([number, { writes, hasSucceeded, endedAt }]) => {
      const isWritten = writes.some((key) => lists.get(key)!.includes(`${number}`));
      return hasSucceeded || (isWritten && endedAt === Infinity);
    }),
  );
  const isNext = ([number, operation]: readonly [number, Operation]): boolean => {
    const isOwn = (key: Key): boolean => values.get(key)!.startsWith(`${state.get(key)}${number},`);
    const isBlockedBy = (other: Operation): boolean =>
      other.endedAt < operation.startedAt ||
      operation.writes.some(
        (key) => other !== operation && other.reads.get(key) === state.get(key),
      );
    return (
      [...operation.reads].every(([key, value]) => state.get(key) === value) &&
      operation.writes.every(isOwn) &&
      ![...left.values()].some(isBlockedBy)
    );
  };
  while (left.size > 0) {
    const next = [...left].find(isNext);
    assert.ok(next !== undefined, `no order continues with operation ${[...left.keys()][0]}`);
    for (const key of next[1].writes) state.set(key, `${state.get(key)}${next[0]},`);
    left.delete(next[0]);
  }
  assert.deepEqual(state, values);
}

for (let seed = FIRST_SEED; seed < FIRST_SEED + scaled(4); seed++) {
  test(`random transactions: they are strictly serializable, seed ${seed}`, () => {
    const network = { delayMsMean: 1, spikeRate: 0.02, spikeMsMax: 60, duplicateRate: 0.03 };
    const cluster = transactionCluster({ seed, network, config: { requestTimeoutMs: 400 } });
    const { sim, low, middle, high, findScope, read, settle } = cluster;
    const beside = findScope(
      (each) => each.partition === high.partition && each.scope !== high.scope,
    );
    const keys = [low.key, low.keyOf("b"), middle.key, high.key, beside.key];
    const [random, history] = [new Random(seed), [] as Operation[]];
    const clients = Array.from(
      { length: CLIENTS },
      () => new Client(cluster, random, keys, history),
    );
    const windows = { intervalMsMean: 100, durationMsMax: 250, kinds: WINDOW_FAULTS };
    const nemesis = new Nemesis(sim, random.fork("nemesis"), { ...NO_FAULTS, windows });
    nemesis.start();
    for (const end = sim.now + FAULTS_MS; sim.now < end; sim.runFor(2)) {
      for (const client of clients) client.step();
    }
    nemesis.stop();
    sim.disableFaults();
    sim.runFor(1_500);
    settle();
    const values = keys.map(
      (key) => [key, (read(key) as string).replace("not-found", "")] as const,
    );
    assertSerial(history, new Map(values));
    assert.ok(history.some(({ hasSucceeded }) => hasSucceeded));
  });
}
