/**
 * A log engine on a simulated disk, with a model of all writes that checks the state after a crash.
 *
 * The log preserves write order, so the recovered state must be a prefix of all writes. The prefix
 * must include the last acknowledged write, and must not end inside a multi-row write. The value of
 * each key constrains where the prefix can end, and the model checks that one end satisfies all
 * keys.
 */
import assert from "node:assert/strict";
import { Random } from "#src/core/base/random.ts";
import { keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import type { Disk } from "#src/core/storage/disk.ts";
import type { DiskWriteResult } from "#src/core/storage/engine.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { LogEngine } from "#src/core/storage/log-engine/log-engine.ts";
import type {
  LogEngineOptions,
  LogEngineSizes,
  SyncPolicy,
} from "#src/core/storage/log-engine/options.ts";
import { recoverSegments } from "#src/core/storage/log-engine/recovery.ts";
import type { DiskFault } from "#src/sim/storage/disk/disk-faults.ts";
import { FAST_LATENCY } from "#src/sim/storage/disk/disk-latency.ts";
import { SimulatedDisk } from "#src/sim/storage/disk/simulated-disk.ts";

/** Small enough that a few hundred writes cross every size boundary. */
export const TINY_SIZES: LogEngineSizes = {
  segmentBytes: 4096,
  reserveBytes: 16_384,
  reserveBytesMin: 4096,
  tailCacheBytes: 2048,
  chunkBytes: 512,
  savedIndexKeysMin: 10,
};
const PARTITIONS = 3;
const NEVER = Infinity;
/** The state of every key before the first write. */
const INITIAL: ModelWrite = { sequence: 0, row: undefined };

interface Ticket {
  readonly at: number;
  readonly ticket: number;
}

interface ModelWrite {
  /** The position of the write in the global order. */
  readonly sequence: number;
  /** Undefined for a removal. */
  readonly row: Uint8Array | undefined;
}

/** One row of a write. An undefined row is a removal. */
export type ScenarioRow = readonly [partition: number, name: string, row: Uint8Array | undefined];

export class LogEngineScenario {
  readonly random: Random;
  readonly disk: SimulatedDisk;
  readonly faults: Map<DiskFault, number> = new Map();
  removalRate = 0.25;
  engine!: LogEngine;
  /** The error with which the engine failed, if any. */
  failure: string | undefined = undefined;
  readonly #sizes: LogEngineSizes;
  readonly #sync: SyncPolicy;
  readonly #wrap: (disk: Disk) => Disk;
  #tickets: Ticket[] = [];
  #now = 0;
  #boot = 0;
  #sequence = 0;
  /** The sequence number of the last acknowledged write. */
  #acknowledged = 0;
  readonly #rejected = new Set<number>();
  /** The writes in order, by partition and key. */
  readonly #written = new Map<string, ModelWrite[]>();

  constructor(
    seed: string,
    sync: SyncPolicy = "always",
    sizes: LogEngineSizes = TINY_SIZES,
    wrap: (disk: Disk) => Disk = (disk) => disk,
  ) {
    this.random = new Random(seed);
    this.#sync = sync;
    this.#sizes = sizes;
    this.#wrap = wrap;
    const now = (): number => this.#now;
    this.disk = new SimulatedDisk(this.random.fork("disk"), FAST_LATENCY, {
      get now() {
        return now();
      },
      complete: (delayMs, ticket) => {
        this.#tickets.push({ at: this.#now + delayMs, ticket });
        this.#tickets.sort((one, other) => one.at - other.at);
      },
      onFault: (fault) => void this.faults.set(fault, (this.faults.get(fault) ?? 0) + 1),
    });
  }

  /** Recovers and starts the engine. Returns the error message if recovery fails. */
  open(): string | undefined {
    const boot = ++this.#boot;
    const disk = this.#wrap(this.disk);
    const options: LogEngineOptions = {
      ...this.#sizes,
      sync: this.#sync,
      hashSecret: { high: boot, low: 7 },
      newStoreId: Uint8Array.of(1, 2, 3, 4, 5, 6, 7, boot),
    };
    let problem: string | undefined = "recovery never completed";
    recoverSegments(disk, options, (log) => {
      problem = "problem" in log ? log.problem : undefined;
      if ("problem" in log) return;
      this.failure = undefined;
      this.engine = new LogEngine(disk, options, log, {
        completed: (token, result) => this.#onCompleted(boot, token, result),
        failed: (text) => {
          if (boot === this.#boot) this.failure = text;
        },
      });
    });
    this.settle();
    return problem;
  }

  /** Submits one write. Its token is its sequence number. */
  write(rows: readonly ScenarioRow[]): void {
    const sequence = ++this.#sequence;
    for (const [partition, name, row] of rows) {
      const id = `${partition} ${name}`;
      const written = this.#written.get(id) ?? [];
      written.push({ sequence, row });
      this.#written.set(id, written);
    }
    this.engine.write(
      rows.map(([partition, name, row]) => ({ partition, key: keyOf("b", name), row })),
      sequence,
    );
  }

  /** Submits a random write or removal over a few hot keys and many cold ones. */
  writeRandom(): void {
    const { random } = this;
    const count = random.chance(0.1) ? random.between(2, 5) : 1;
    const rows = Array.from({ length: count }, () => {
      const name = random.chance(0.6) ? `hot ${random.integer(6)}` : `cold ${random.integer(150)}`;
      const partition = random.integer(PARTITIONS);
      if (random.chance(this.removalRate)) return [partition, name, undefined] as const;
      const length = random.chance(0.02) ? random.integer(3000) : random.integer(200);
      const row = Uint8Array.from({ length }, () => random.integer(256));
      return [partition, name, row] as const;
    });
    this.write(rows);
  }

  /** Completes up to `count` disk operations. */
  settle(count: number = Infinity): void {
    for (let i = 0; i < count; i++) {
      const next = this.#tickets.shift();
      if (next === undefined) return;
      this.#now = Math.max(this.#now, next.at);
      this.disk.complete(next.ticket);
    }
  }

  /** Flushes and settles until no write or background work remains. */
  drain(): void {
    for (let round = 0; round < 2000; round++) {
      this.engine.flush();
      this.settle();
      if (!this.engine.work(1 << 20)) return;
    }
    assert.fail("background work did not finish");
  }

  close(): void {
    let isClosed = false;
    this.engine.close(() => (isClosed = true));
    this.settle();
    assert.ok(isClosed, "the engine did not close");
  }

  /** Simulates a process crash. The page cache survives. */
  kill(): void {
    this.#boot++;
    this.disk.kill();
    this.#tickets = [];
  }

  /** Simulates a power failure. */
  crash(): void {
    this.#boot++;
    this.disk.crash();
    this.#tickets = [];
  }

  /** Checks that reads, scans and the key count reflect the last write of every key. */
  checkCurrent(): void {
    const expected = new Set<string>();
    for (const [id, written] of this.#written) {
      const row = this.#lastOf(written, NEVER)?.row;
      assert.deepEqual(this.#read(id), row, id);
      if (row !== undefined) expected.add(id);
    }
    const scanned = new Set<string>();
    for (let partition = 0; partition < PARTITIONS; partition++) {
      for (const { key } of this.engine.scan(partition, undefined, Infinity).entries) {
        scanned.add(`${partition} ${userKeyOf(key)}`);
      }
    }
    assert.deepEqual(scanned, expected);
    assert.equal(this.engine.stats().keys, expected.size);
  }

  /**
   * Checks that the recovered state is a prefix of all writes that extends at least to `atLeast`.
   * Later writes are dropped from the model.
   */
  checkRecovered(atLeast: number = this.#acknowledged): void {
    /** A difference array: the change in the number of keys that match each possible prefix end. */
    const changes = new Int32Array(this.#sequence + 2);
    for (const [id, written] of this.#written) {
      const row = this.#read(id);
      assert.notEqual(row, DAMAGED, `${id} is damaged`);
      let isKnown = false;
      let before: ModelWrite = INITIAL;
      for (const each of [...written, { sequence: this.#sequence + 1, row: undefined }]) {
        if (this.#rejected.has(each.sequence)) continue;
        if (isSame(before.row, row as Uint8Array | undefined)) {
          isKnown = true;
          changes[before.sequence]!++;
          changes[each.sequence]!--;
        }
        before = each;
      }
      assert.ok(isKnown, `${id} has a value that was never written to it`);
    }
    let matching = 0;
    let end: number | undefined = undefined;
    for (let sequence = 0; sequence <= this.#sequence; sequence++) {
      matching += changes[sequence]!;
      if (matching === this.#written.size && sequence >= atLeast) end = sequence;
    }
    assert.ok(
      end !== undefined,
      `the state matches no prefix of at least ${atLeast} writes: a row is missing`,
    );
    this.#discardAfter(end);
  }

  /**
   * Checks that every row is either correct or reported as damaged: no acknowledged row is absent
   * or stale, and no removed row has reappeared. Returns the number of damaged keys.
   */
  checkAfterDamage(): number {
    let damaged = 0;
    for (const [id, written] of this.#written) {
      const row = this.#read(id);
      if (row === DAMAGED) {
        damaged++;
        continue;
      }
      const least = this.#lastOf(written, this.#acknowledged) ?? INITIAL;
      const found = [INITIAL, ...written].findLast((each) => isSame(each.row, row));
      assert.ok(found !== undefined, `${id} has a value that was never written to it`);
      const description =
        row === undefined
          ? "was acknowledged and is absent"
          : "is older than the acknowledged write";
      assert.ok(found.sequence >= least.sequence, `${id} ${description}`);
    }
    return damaged;
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  get rejections(): number {
    return this.#rejected.size;
  }

  #onCompleted(boot: number, token: number, result: DiskWriteResult): void {
    assert.equal(boot, this.#boot, "a crashed engine completed a write");
    if (result === "full") {
      this.#rejected.add(token);
      return;
    }
    assert.ok(token > this.#acknowledged, `token ${token} after ${this.#acknowledged}`);
    this.#acknowledged = token;
  }

  #discardAfter(sequence: number): void {
    for (const [id, written] of this.#written) {
      this.#written.set(
        id,
        written.filter((each) => each.sequence <= sequence),
      );
    }
  }

  #lastOf(written: readonly ModelWrite[], sequence: number): ModelWrite | undefined {
    return written.findLast(
      (each) => each.sequence <= sequence && !this.#rejected.has(each.sequence),
    );
  }

  #read(id: string): ReturnType<LogEngine["get"]> {
    const at = id.indexOf(" ");
    return this.engine.get(Number(id.slice(0, at)), keyOf("b", id.slice(at + 1)));
  }
}

function isSame(left: Uint8Array | undefined, right: Uint8Array | undefined): boolean {
  if (left === undefined || right === undefined) return left === right;
  return Buffer.compare(left, right) === 0;
}
