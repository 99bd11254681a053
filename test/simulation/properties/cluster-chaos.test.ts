/**
 * Runs core nodes under random message delivery, disconnections and unreadable rows. No assertion
 * may fail, every request must complete exactly once without leaking state, and every acknowledged
 * value must end up on every replica unless a later write saw and replaced it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import type { ConflictRule } from "#src/core/model/buckets/catalogue.ts";
import type { ClientRequestInit } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  textOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const OWNERS = ["a", "b", "c"];
const NODES = ["a", "b", "c", "x"];
const STEPS = 60;

interface Submitted {
  readonly id: number;
  readonly value: string | undefined;
}

class Chaos {
  readonly cluster: SmallCluster;
  readonly #random: Random;
  readonly #conflicts: ConflictRule;
  readonly #submitted: Submitted[] = [];
  /** The contexts that clients have read, with the values that each covers. */
  readonly #known: { context: Uint8Array; values: string[] }[] = [];
  /** Values that may have been replaced, because a write or its coordinator had seen them. */
  readonly #replaced = new Set<string>();
  /** A blind write may read the existing values at any time until it responds. */
  readonly #open: number[] = [];
  readonly #cut = new Set<string>();

  constructor(seed: number, conflicts: ConflictRule) {
    this.cluster = new SmallCluster({ owners: 3, others: 1, bucket: { conflicts } });
    this.#random = new Random(seed);
    this.#conflicts = conflicts;
    for (let step = 0; step < STEPS; step++) this.#step();
    this.#heal();
  }

  #step(): void {
    const random = this.#random;
    const { cluster } = this;
    const dice = random.fraction();
    if (dice < 0.3) this.#submit();
    else if (dice < 0.6) this.#deliverSome();
    else if (dice < 0.75) cluster.complete();
    else if (dice < 0.83) cluster.advance(random.pick([1, 20, 25, 400, 1100]));
    else if (dice < 0.9) this.#toggleLink();
    else if (dice < 0.94) this.#damage();
    else cluster.run();
    this.#learn();
  }

  #submit(): void {
    const random = this.#random;
    const operation = random.pick(["get", "get", "put", "put", "put", "delete"] as const);
    const known =
      this.#known.length > 0 && random.chance(0.5) ? random.pick(this.#known) : undefined;
    const value = operation === "put" ? `${this.#submitted.length}` : undefined;
    const options: Partial<ClientRequestInit> = {
      r: random.pick(["default", "one", "all"] as const),
      timeoutMs: random.pick([0, 30, 500]),
    };
    const at = random.pick(NODES);
    const isBlind = this.#isBlind(operation, known !== undefined);
    if (operation !== "get") for (const each of known?.values ?? []) this.#replaced.add(each);
    if (isBlind) this.#replaceAll();
    // A blind write that is still in flight may also see this value.
    const isWatched = this.#open.some((open) => this.#mayStillRun(open));
    if (value !== undefined && isWatched) this.#replaced.add(value);
    const id = this.cluster.submit(at, {
      operation,
      ...options,
      value: bytesOf(value ?? ""),
      context: known?.context ?? new Uint8Array(0),
    });
    this.#submitted.push({ id, value });
    if (isBlind) this.#open.push(id);
  }

  /** A blind write replaces the values that its coordinator sees, possibly all submitted so far. */
  #isBlind(operation: "get" | "put" | "delete", hasContext: boolean): boolean {
    if (operation === "delete") return !hasContext;
    return operation === "put" && this.#conflicts === "newest" && !hasContext;
  }

  #replaceAll(): void {
    for (const { value } of this.#submitted) if (value !== undefined) this.#replaced.add(value);
  }

  #mayStillRun(id: number): boolean {
    const outcome = this.cluster.replies.get(id);
    return outcome === undefined || kindOrCode(outcome) === "OUTCOME_UNKNOWN";
  }

  #deliverSome(): void {
    const random = this.#random;
    const { cluster } = this;
    for (const envelope of cluster.drop()) {
      const dice = random.fraction();
      if (dice < 0.1) continue;
      if (dice < 0.4) cluster.transit.push(envelope);
      else cluster.receive(envelope.from, envelope.to, envelope.message);
      // Only replica messages are safe to duplicate: a duplicated forwarded request executes twice.
      if (dice > 0.9 && envelope.message.kind !== "forward-request") cluster.transit.push(envelope);
    }
    random.shuffle(cluster.transit);
  }

  #toggleLink(): void {
    const [one, other] = this.#random.pick(["ab", "ac", "bc", "ax", "bx", "cx"]);
    const name = `${one}${other}`;
    if (this.#cut.delete(name)) return this.cluster.connect(one!, other!);
    this.#cut.add(name);
    this.cluster.disconnect(one!, other!);
  }

  /** Never damages the last readable copy of a value, whose acknowledgment may be in flight. */
  #damage(): void {
    const victim = this.#random.pick(OWNERS);
    const others = OWNERS.filter((name) => name !== victim);
    const elsewhere = new Set(others.flatMap((name) => this.#valuesAt(name)));
    const isCopied = this.#valuesAt(victim).every((value) => elsewhere.has(value));
    const isReadable = others.some((name) => !this.cluster.at(name).isDamaged(KEY));
    if (isCopied && isReadable) this.cluster.at(victim).damage(KEY);
  }

  #valuesAt(name: string): string[] {
    const member = this.cluster.at(name);
    if (member.isDamaged(KEY)) return [];
    return member.record().dots.map(({ payload }) => textOf(payload.subarray(8)));
  }

  #learn(): void {
    for (const outcome of this.cluster.replies.values()) {
      if (outcome.kind !== "found" && outcome.kind !== "not-found") continue;
      const values =
        outcome.kind === "found" ? outcome.siblings.map((each) => textOf(each.value)) : [];
      if (this.#known.every(({ context }) => context !== outcome.context)) {
        this.#known.push({ context: outcome.context, values });
      }
    }
  }

  #expected(): string[] {
    return this.#submitted.flatMap(({ id, value }) => {
      const outcome = this.cluster.replies.get(id);
      if (value === undefined || outcome?.kind !== "stored") return [];
      return this.#replaced.has(value) ? [] : [value];
    });
  }

  #heal(): void {
    const { cluster } = this;
    for (const name of this.#cut) cluster.connect(name[0]!, name[1]!);
    // A delete whose ping was lost starts late. Its disk write must not stall during `finish`.
    for (let step = 0; step < 10; step++) {
      // As in a host, a probe shows that a disk whose last write was late works again.
      for (const { node } of cluster.members.values()) {
        node.subsystems.load.disk.probeIfIdle(cluster.now);
      }
      cluster.run();
      cluster.advance(100);
    }
    cluster.finish();
    for (const { id } of this.#submitted) assert.ok(cluster.replies.has(id));
    for (let round = 0; round < 3; round++) {
      for (const name of OWNERS) cluster.get(name, { r: "all" });
    }
    cluster.finish();
  }

  /** Returns the acknowledged values that are missing. */
  lost(): string[] {
    const live = new Set(this.#valuesAt("a"));
    return this.#expected().filter((value) => !live.has(value));
  }

  isAgreed(): boolean {
    const forms = OWNERS.map((name) => Buffer.from(encodeRecord(this.cluster.at(name).record())));
    return forms.every((form) => form.equals(forms[0]!));
  }
}

for (const conflicts of ["siblings", "newest"] as const) {
  test(`chaos: no acknowledged write is lost, and replicas converge (${conflicts})`, () => {
    for (let seed = 0; seed < scaled(150); seed++) {
      const chaos = new Chaos(seed, conflicts);
      assert.deepEqual(chaos.lost(), [], `seed ${seed}`);
      assert.ok(chaos.isAgreed(), `seed ${seed}`);
      assert.equal(
        kindOrCode(chaos.cluster.put("b", "end", { w: "all" })),
        "stored",
        `seed ${seed}`,
      );
      chaos.cluster.finish();
    }
  });
}
