/**
 * Tests each epoch rule of `Replica` with a model of one key on three replicas, which lose rows,
 * roll back and suffer corruption. With all rules, no acknowledged write is lost. Without any one
 * of them, writes are lost, which shows that every rule is necessary.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Completions } from "#src/core/protocol/completions.ts";
import { Random } from "#src/core/base/random.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { deleteDelta, EMPTY_RECORD, putDelta, REGISTER } from "#src/core/model/causality/record.ts";
import type { Dot, CausalRecord } from "#src/core/model/causality/record.ts";
import type { EpochReason } from "#src/core/protocol/events.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import type { RowRead } from "#src/core/storage/engine.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { EpochLease } from "#src/core/model/causality/epoch-lease.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { decodeRow, encodeRow } from "#src/core/storage/row.ts";
import { NO_JOURNALS } from "#src/core/journal/no-journals.fixture.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const ROW_ID = { partition: 0, key: keyOf("b", "k") };
const NO_TOKEN = { to: nodeId("nobody"), id: 0 };
const LEASE = 4;
const STEPS = 22;

type FaultKind = "forget" | "damage" | "roll-back-and-restart" | "roll-back-silently" | "restart";

/** The faults to inject, the behavior of the clients, and the rules to disable. */
interface World {
  readonly faults: readonly FaultKind[];
  /** Every put first reads all three replicas, and no message is delayed. */
  readonly isCareful?: boolean;
  readonly without?: EpochReason;
  /** A clean restart resets the boot floor that an earlier crash has raised. */
  readonly lowersFloor?: boolean;
}

const HARSH: World = { faults: ["forget", "damage", "roll-back-and-restart", "restart"] };
const CAREFUL: World = { faults: ["roll-back-silently"], isCareful: true };

class Site {
  readonly index: number;
  readonly #world: World;
  row: RowRead = undefined;
  /** Every version of the row so far, oldest first. */
  past: RowRead[] = [undefined];
  replica!: Replica;
  #lastToken = 0;
  #completions = new Completions();
  #leaseEnd = 1;
  #floor = 0;
  #lastReason: EpochReason | undefined = undefined;

  constructor(index: number, world: World) {
    this.index = index;
    this.#world = world;
    this.#boot();
  }

  get identity(): { high: number; low: number } {
    return { high: this.index, low: -this.index };
  }

  restart(): void {
    if (this.#world.lowersFloor === true) this.#floor = 0;
    this.#boot();
  }

  restartAfterCrash(): void {
    if (this.#world.without !== "boot-floor") this.#floor = this.#leaseEnd - 1;
    this.#boot();
  }

  #boot(): void {
    const next = this.#leaseEnd;
    this.#leaseEnd += LEASE;
    const lease = new EpochLease({ next, end: this.#leaseEnd, bootFloor: this.#floor });
    this.#completions = new Completions();
    this.replica = new Replica({
      completions: this.#completions,
      journals: NO_JOURNALS,
      recordBytesMax: 100,
      hasLostKeys: () => false,
      identity: this.identity,
      epochs: lease,
      rows: { get: () => this.row, range: () => [] },
      acknowledger: { onStored: () => {} },
      onRow: () => {},
      onWritten: () => {},
      effects: {
        emit: (event) => {
          if (event.kind === "epoch-allocated") this.#lastReason = event.reason;
          if (lease.end === this.#leaseEnd) lease.extend((this.#leaseEnd += LEASE));
        },
        persist: ([write], token) => {
          this.#store(write!.row!);
          this.#lastToken = token;
          return true;
        },
      },
    });
  }

  /** Makes the last write durable. In this model that happens before any other step. */
  complete(): void {
    this.#completions.deliver(0, this.#lastToken, "durable");
  }

  record(): CausalRecord | undefined {
    if (this.row === DAMAGED) return undefined;
    return this.row === undefined ? EMPTY_RECORD : decodeRow(this.row)!.record;
  }

  #store(row: Uint8Array): void {
    const { without } = this.#world;
    const isSwitchedOff = without !== undefined && this.#lastReason === without;
    this.#lastReason = undefined;
    // The rule reserves an epoch for the next dot. Disabling the rule discards the reservation.
    this.row = isSwitchedOff ? encodeRow(0, decodeRow(row)!.record) : row;
    this.past.push(this.row);
  }
}

interface Put {
  readonly value: number;
  readonly holders: Set<number>;
}

interface Sent {
  readonly to: Site;
  readonly delta: CausalRecord;
  readonly put: Put | undefined;
}

class Model {
  readonly #random: Random;
  readonly #world: World;
  readonly #sites: readonly Site[];
  readonly #sent: Sent[] = [];
  readonly #puts: Put[] = [];
  /** Values that a write has seen and replaced, so they need not survive. */
  readonly #replaced = new Set<number>();
  readonly #dots = new Map<string, number>();
  #clientKnows: CausalRecord = EMPTY_RECORD;
  repeatedDots = 0;

  constructor(seed: number, world: World) {
    this.#random = new Random(seed);
    this.#world = world;
    this.#sites = [0, 1, 2].map((index) => new Site(index, world));
    for (let step = 0; step < STEPS; step++) this.#step();
    while (this.#sent.length > 0) this.#deliver(this.#sent.length - 1);
  }

  /** Counts the acknowledged values that were not replaced and that no replica has. */
  lost(): number {
    const live = valuesOf(this.#joined(this.#sites));
    return this.#expected().filter((value) => !live.has(value)).length;
  }

  #step(): void {
    const random = this.#random;
    const site = random.pick(this.#sites);
    const dice = random.fraction();
    if (dice < 0.4) return this.#put(site);
    if (dice < 0.45) return this.#delete(site);
    if (dice < 0.6) return this.#fault(site, random.pick(this.#world.faults));
    if (dice < 0.75) return this.#repair(site, random.pick(this.#sites));
    if (dice < 0.85) this.#clientKnows = this.#joined([site, random.pick(this.#sites)]);
    else if (this.#sent.length > 0) this.#deliver(random.integer(this.#sent.length));
  }

  #put(site: Site): void {
    const row = site.replica.load(ROW_ID.partition, ROW_ID.key);
    if (row === DAMAGED) return;
    const seen = this.#seenBy(row.record);
    const clientContext = "without" in seen ? undefined : seen.record.context;
    const assumed = this.#world.without === "context-ahead" ? undefined : clientContext;
    const next = site.replica.nextDot(ROW_ID.key, row, assumed);
    if (next === undefined) return;
    const put: Put = { value: this.#puts.length, holders: new Set([site.index]) };
    this.#puts.push(put);
    this.#replace(seen.record);
    const payload = Uint8Array.of(put.value);
    const dot: Dot = { ...site.identity, ...next, kind: REGISTER, path: "", payload };
    this.#checkDot(dot, put.value);
    const delta = putDelta(seen.record.context, dot);
    site.replica.storeRows(
      ROW_ID.partition,
      [{ key: ROW_ID.key, delta, isMinted: true }],
      NO_TOKEN,
    );
    site.complete();
    this.#replicate(site, delta, put);
  }

  /**
   * Chooses the state that a put replaces: all replicas', the client's, the coordinator's, or none.
   */
  #seenBy(own: CausalRecord): { record: CausalRecord; without?: true } {
    if (this.#world.isCareful === true) return { record: this.#joined(this.#sites) };
    const dice = this.#random.fraction();
    if (dice < 0.5) return { record: this.#clientKnows };
    return { record: dice < 0.8 ? own : EMPTY_RECORD, without: true };
  }

  #delete(site: Site): void {
    const delta = deleteDelta(this.#clientKnows.context);
    this.#replace(this.#clientKnows);
    site.replica.apply(ROW_ID, delta, NO_TOKEN);
    this.#replicate(site, delta, undefined);
  }

  #replicate(from: Site, delta: CausalRecord, put: Put | undefined): void {
    for (const to of this.#sites) {
      if (to === from) continue;
      this.#sent.push({ to, delta, put });
      if (this.#world.isCareful === true || this.#random.chance(0.5)) {
        this.#deliver(this.#sent.length - 1);
      }
    }
  }

  #deliver(index: number): void {
    const { to, delta, put } = this.#sent[index]!;
    const isDoubled = this.#world.isCareful !== true && this.#random.chance(0.1);
    if (!isDoubled) this.#sent.splice(index, 1);
    const incoming = { record: delta, bytes: encodeRecord(delta) };
    if (to.replica.apply(ROW_ID, incoming.record, NO_TOKEN) === undefined) {
      put?.holders.add(to.index);
    }
  }

  #repair(target: Site, source: Site): void {
    const record = source.record();
    if (record === undefined || target === source) return;
    target.replica.repair(ROW_ID, { record, bytes: encodeRecord(record) });
  }

  #fault(site: Site, fault: FaultKind): void {
    if (fault === "restart") return site.restart();
    // Never destroy the last copy of an acknowledged value, because no rule could restore it.
    const others = valuesOf(this.#joined(this.#sites.filter((other) => other !== site)));
    if (this.#expected().some((value) => !others.has(value))) return;
    if (fault === "forget") site.row = undefined;
    else if (fault === "damage") site.row = site.row === undefined ? undefined : DAMAGED;
    else site.row = this.#random.pick(site.past);
    if (fault === "roll-back-and-restart") site.restartAfterCrash();
  }

  #expected(): number[] {
    return this.#puts
      .filter(({ value, holders }) => holders.size >= 2 && !this.#replaced.has(value))
      .map(({ value }) => value);
  }

  #joined(sites: readonly Site[]): CausalRecord {
    return sites.reduce((joined, site) => joined.join(site.record() ?? EMPTY_RECORD), EMPTY_RECORD);
  }

  #replace(record: CausalRecord): void {
    for (const value of valuesOf(record)) this.#replaced.add(value);
  }

  #checkDot({ high, epoch, n }: Dot, value: number): void {
    const name = `${high},${epoch},${n}`;
    if (this.#dots.has(name)) this.repeatedDots++;
    this.#dots.set(name, value);
  }
}

test("amnesia: with all rules, no acknowledged write is lost and no dot is reused", () => {
  for (let seed = 0; seed < scaled(20_000); seed++) {
    const model = new Model(seed, HARSH);
    assert.equal(model.lost(), 0, `seed ${seed}`);
    assert.equal(model.repeatedDots, 0, `seed ${seed}`);
  }
});

test("amnesia: an undetected rollback loses no write if clients send up-to-date contexts", () => {
  for (let seed = 0; seed < scaled(2_000); seed++) {
    const model = new Model(seed, CAREFUL);
    assert.equal(model.lost(), 0, `seed ${seed}`);
    assert.equal(model.repeatedDots, 0, `seed ${seed}`);
  }
});

for (const [without, world] of [
  ["replica-ahead", HARSH],
  ["boot-floor", HARSH],
  ["damaged", HARSH],
  ["context-ahead", CAREFUL],
] as const) {
  test(`amnesia: without the rule "${without}", acknowledged writes are lost`, () => {
    assert.equal(countLossySeeds({ ...world, without }, 5_000, 1), 1);
  });
}

test("amnesia: if a clean restart lowers the boot floor of a crash, writes are lost", () => {
  assert.equal(countLossySeeds({ ...HARSH, lowersFloor: true }, 5_000, 1), 1);
});

test("amnesia: with one fixed epoch per node, many writes are lost", () => {
  const take = Object.getOwnPropertyDescriptor(EpochLease.prototype, "take")!;
  EpochLease.prototype.take = () => 1;
  try {
    assert.equal(countLossySeeds({ faults: ["forget"], without: "boot-floor" }, 1_000, 100), 100);
  } finally {
    Object.defineProperty(EpochLease.prototype, "take", take);
  }
});

/** Counts the seeds that lose a write, stopping at `enough`. */
function countLossySeeds(world: World, seeds: number, enough: number): number {
  let count = 0;
  for (let seed = 0; seed < seeds && count < enough; seed++) {
    if (new Model(seed, world).lost() > 0) count++;
  }
  return count;
}

function valuesOf(record: CausalRecord): Set<number> {
  return new Set(record.dots.map(({ payload }) => payload[0]!));
}
