/**
 * Short random runs of puts and gets, whose messages are lost, duplicated and reordered. A bucket
 * with siblings and puts without a context make the model a set of values that only grows.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { DynamoCluster } from "../../support/scenarios/dynamo-cluster.ts";
import { textOf, valuesOf } from "../../support/scenarios/small-cluster.ts";

const SEEDS = 8;
const STEPS = 500;
const REPLICAS = ["a", "b", "c"];

class Run {
  readonly #cluster: DynamoCluster;
  readonly #random: Random;
  readonly #isStrict: boolean;
  readonly #open: Map<number, (outcome: Outcome) => void> = new Map();
  /** The values that each node had, in its row or its hints, when its disk last completed. */
  readonly #durable: Map<string, readonly string[]> = new Map();
  readonly #hinted: Map<string, readonly string[]> = new Map();
  /** The values that every strict get must return, and those that only a session read must. */
  readonly #acknowledged: string[] = [];
  readonly #returned: Set<string> = new Set();
  readonly #refused: string[] = [];
  checked = 0;

  constructor(seed: number) {
    this.#random = new Random(`dynamo ${seed}`);
    this.#isStrict = seed % 2 === 0;
    const quorums = this.#isStrict ? "strict" : "sloppy";
    this.#cluster = new DynamoCluster({ others: 2, bucket: { conflicts: "siblings", quorums } });
  }

  step(number: number): void {
    const cluster = this.#cluster;
    const draw = this.#random.integer(100);
    const [node, peer] = [this.#pick(cluster.names), this.#pick(cluster.names)];
    if (draw < 6) this.#put(`value ${number}`);
    else if (draw < 12) this.#get(draw % 2 === 0);
    else if (draw < 14) cluster.advance(100);
    else if (draw < 17 && node !== peer) cluster.disconnect(node, peer);
    else if (draw < 22 && node !== peer) cluster.connect(node, peer);
    else if (draw < 50) this.#complete(node);
    else if (cluster.transit.length > 0) this.#deliver(draw < 54 ? 0 : draw < 60 ? 2 : 1);
    for (const [id, check] of this.#open) {
      if (cluster.replies.has(id) && this.#open.delete(id)) check(cluster.reply(id));
    }
  }

  finish(): void {
    this.#cluster.run();
    for (const value of this.#refused) assert.equal(this.#cluster.holdersOf(value), "");
  }

  #put(value: string): void {
    const w = 2 + this.#random.integer(2);
    this.#open.set(this.#cluster.startPut(this.#pick(REPLICAS), value, { w }), (outcome) => {
      if (outcome.kind === "failed") {
        if (outcome.code !== "OUTCOME_UNKNOWN") this.#refused.push(value);
        return;
      }
      const holders = [...this.#durable.keys()].filter((name) => {
        return this.#durable.get(name)!.includes(value);
      });
      const replicas = holders.filter((name) => REPLICAS.includes(name));
      assert.ok(holders.length >= w, `${value} is durable only on ${holders.join()}`);
      assert.ok(replicas.length >= (this.#isStrict ? w : 1), `${value} lacks replicas`);
      if (this.#isStrict) this.#acknowledged.push(value);
      this.checked++;
    });
  }

  #get(session: boolean): void {
    const expected = [...this.#acknowledged, ...(session ? this.#returned : [])];
    this.#open.set(this.#cluster.startGet(this.#pick(REPLICAS), { session }), (outcome) => {
      if (outcome.kind === "failed") return;
      const values = valuesOf(outcome);
      for (const value of expected) assert.ok(values.includes(value), `a get misses ${value}`);
      if (session) for (const value of values) this.#returned.add(value);
      this.checked++;
    });
  }

  #complete(name: string): void {
    const member = this.#cluster.at(name);
    const values = REPLICAS.includes(name) ? member.values() : this.#hinted.get(name);
    this.#durable.set(name, values ?? []);
    member.complete();
  }

  /** Takes any message from the network, and delivers it this many times. */
  #deliver(copies: number): void {
    const { transit } = this.#cluster;
    const [envelope] = transit.splice(this.#random.integer(transit.length), 1);
    const { from, to, message } = envelope!;
    if (copies > 1 && message.kind !== "forward-request") transit.push(envelope!);
    if (copies === 0) return;
    this.#cluster.receive(from, to, message);
    if (message.kind !== "hint") return;
    const values = siblingsOf(decodeRecord(message.delta)!, 0).map(({ value }) => textOf(value));
    this.#hinted.set(to, [...(this.#hinted.get(to) ?? []), ...values]);
  }

  #pick(names: readonly string[]): string {
    return names[this.#random.integer(names.length)]!;
  }
}

test("put and get: random runs keep the promises of their quorums", () => {
  let checked = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const run = new Run(seed);
    for (let step = 0; step < STEPS; step++) run.step(step);
    run.finish();
    checked += run.checked;
  }
  assert.ok(checked > 20 * SEEDS, `only ${checked} requests have succeeded`);
});
