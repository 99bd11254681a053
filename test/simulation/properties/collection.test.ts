import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { highestDotOf } from "#src/core/model/causality/context.ts";
import { type CausalRecord, EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import { complete, isSteps, type Steps } from "#src/core/base/steps.ts";
import { removeRanges } from "#src/core/commands/changes.ts";
import type { CommandRun } from "#src/core/commands/command-run.ts";
import { type KeySummary, summaryOf } from "#src/core/commands/fields.ts";
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { LPUSH, RPUSH } from "#src/core/commands/lists.ts";
import { POP } from "#src/core/commands/parts.ts";
import { applySteps, type MutationAuthor } from "#src/core/model/crdt/apply-steps.ts";
import { Collection, ROW_LIMITS, type RowLimits } from "#src/core/model/crdt/collection.ts";
import { type DataType, hasMarker, partPath } from "#src/core/model/crdt/data-type.ts";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import { routeChanges, clearChunks, type RowSteps } from "#src/core/model/crdt/row-router.ts";
import {
  PAGE_PARTS_MAX,
  rangePage,
  rankOf,
  rowPage,
  samplePage,
} from "#src/core/model/crdt/part-pages.ts";
import { encodeScore, scoreOf } from "#src/core/model/crdt/score.ts";
import type { PartRange } from "#src/core/model/crdt/part-range.ts";
import {
  add,
  type Change,
  changing,
  clear,
  expireAfter,
  remove,
  runOf,
  SINGLE_ROW,
} from "#src/core/model/crdt/single-row.fixture.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const REMOVAL_ROWS = 32;
const TINY: RowLimits = { parts: 2, bytes: 1000 };
const ALL: PartRange = { by: "rank", start: 0, stop: -1 };

interface Response {
  readonly parts: readonly (readonly [name: string, value: string])[];
  readonly summary: KeySummary;
  readonly count: number;
}

/** The rows of one key on one replica. */
class Replica {
  readonly rows = new Map<number, CausalRecord>();
  readonly index: Collection;
  wallMs = 1000;
  mostRowsWritten = 0;
  #mutations = 0;
  readonly #id: number;

  constructor(limits: RowLimits, id = 1) {
    this.index = new Collection(limits);
    this.#id = id;
  }

  get view(): KeyView {
    return new KeyView(this.index, this.wallMs);
  }

  /** Returns the results of the changes, or an error code. */
  mutate(dataType: DataType | undefined, ...changes: readonly Change[]): unknown {
    const run = this.#runOf(dataType, changes);
    while (!run.isDone) {
      const { view } = this;
      const failure = run.proceed(view);
      if (failure !== undefined) return failure.code;
      while (view.isCleared && this.index.chunkCount > REMOVAL_ROWS) {
        this.commit(clearChunks(this.index, REMOVAL_ROWS));
      }
      this.commit(complete(routeChanges(view)));
    }
    return run.reply;
  }

  /** Runs a mutation on a view, as a script does, and leaves the commit to the caller. */
  run(view: KeyView, dataType: DataType, changes: readonly Change[]): unknown {
    const run = this.#runOf(dataType, changes);
    return run.proceed(view)?.code ?? run.reply;
  }

  commit(rows: readonly RowSteps[]): void {
    const deltas = new Map<number, CausalRecord>();
    for (const { row, steps } of rows) {
      deltas.set(row, applySteps(this.#row(row), steps, this.#author(row)) as CausalRecord);
    }
    this.mostRowsWritten = Math.max(this.mostRowsWritten, deltas.size);
    this.receive(deltas);
  }

  query(range: PartRange, view = this.view): Response {
    const { parts, count } = rangePage(view, range);
    const texts = parts.map(([name, value]) => [name, utf8Decode(value)!] as const);
    return { parts: texts, summary: summaryOf(view), count };
  }

  #runOf(dataType: DataType | undefined, changes: readonly Change[]): CommandRun {
    return runOf(changing(dataType, changes), `${this.#id}.${this.#mutations++}`, REMOVAL_ROWS);
  }

  receive(rows: ReadonlyMap<number, CausalRecord>): void {
    for (const [id, record] of rows) {
      this.rows.set(id, this.#row(id).join(record));
      this.index.setRow(id, this.#row(id));
    }
  }

  #row(id: number): CausalRecord {
    return this.rows.get(id) ?? EMPTY_RECORD;
  }

  #author(row: number): MutationAuthor {
    const actor = { high: this.#id, low: 0, epoch: row + 1 };
    const last = highestDotOf(this.#row(row).context, actor)?.n ?? 0;
    return { ...actor, n: last + 1, wallMs: this.wallMs };
  }
}

function put(dataType: DataType, name: string, value: number | string): Change {
  const bytes = typeof value === "number" ? encodeScore(value) : utf8Encode(value);
  return (view) => view.put(partPath(dataType, name), bytes);
}

function push(end: "first" | "last", value: string): Change {
  const command = end === "first" ? LPUSH : RPUSH;
  return (view, context) => replyOf(command.run(view, [utf8Encode(value)], context));
}

/** Pops or claims elements of a list, and returns their values. */
function pop(from: "first" | "last", count: number, claimMs = 0): Change {
  return (view, context) => {
    const { parts } = replyOf(
      claimMs === 0
        ? POP.run(view, { dataType: "list", from, count }, context)
        : CLAIM.run(view, { from, count, claimMs }, context),
    );
    return parts.map(([, value]) => utf8Decode(value)).join("");
  };
}

function replyOf<Reply>(result: Reply | Steps<Reply>): Reply {
  return isSteps(result) ? complete(result) : result;
}

function trim(...ranges: readonly PartRange[]): Change {
  return (view, context) => complete(removeRanges(view, context, ranges));
}

function valuesOf({ parts }: Response): string {
  return parts.map(([, value]) => value).join("");
}

function randomRange(random: Random): PartRange {
  const window = {
    reverse: random.chance(0.5),
    offset: random.pick([0, 0, 1, 3]),
    limit: random.pick([Infinity, Infinity, 0, 2, 5]),
  };
  const by = random.pick(["rank", "score", "name"] as const);
  if (by === "rank") {
    return { by, ...window, start: random.between(-20, 20), stop: random.between(-20, 20) };
  }
  const name = () => ({ name: String(random.integer(20)), isOpen: random.chance(0.5) });
  const score = () => ({ score: randomScore(random), isOpen: random.chance(0.5) });
  return by === "name"
    ? { by, ...window, min: name(), max: name() }
    : { by, ...window, min: score(), max: score() };
}

function randomScore(random: Random): number {
  return random.pick([-Infinity, -2.5, -1, -0, 0, 1, 2, 3, 1e9, Infinity]);
}

function randomStep(random: Random, dataType: DataType): Change {
  const path = partPath(dataType, String(random.integer(20)));
  const value = encodeScore(random.between(-3, 3));
  const roll = random.integer(100);
  if (roll < 40) return (view) => view.put(path, value);
  if (roll < 52) return (view) => view.get(path) === undefined && view.put(path, value);
  if (roll < 72) return add(path, random.between(1, 5));
  if (roll < 88) return remove(path);
  return roll < 99 ? trim(randomRange(random)) : clear;
}

test("collection: chunks behave like a single row in random concurrent histories", () => {
  for (let seed = 0; seed < scaled(100); seed++) {
    const random = new Random(seed);
    const worlds = [SINGLE_ROW, TINY].map((limits) =>
      [1, 2, 3].map((id) => new Replica(limits, id)),
    );
    for (let turn = 0; turn < 80; turn++) {
      const [at, from] = [random.integer(3), random.integer(3)];
      const dataType = random.chance(0.97) ? "sorted-set" : "hash";
      const steps = Array.from({ length: random.between(1, 3) }, () =>
        randomStep(random, dataType),
      );
      const isSync = random.chance(0.3);
      const [single, chunked] = worlds.map((replicas): unknown => {
        const replica = replicas[at]!;
        replica.wallMs = 1000 + turn;
        if (isSync) replica.receive(replicas[from]!.rows);
        const response = replica.mutate(dataType, ...steps);
        return [response, replica.query(ALL)];
      });
      assert.deepEqual(chunked, single, `seed ${seed}, turn ${turn}`);
    }
  }
});

test("collection: mutations on one view act like mutations that are committed one by one", () => {
  for (let seed = 0; seed < scaled(300); seed++) {
    const random = new Random(seed);
    const [each, together] = [new Replica(TINY), new Replica(TINY)];
    const dataTypes = random.pick([["sorted-set"], ["list"], ["sorted-set", "list"]] as const);
    for (let script = 0; script < 8; script++) {
      each.wallMs = together.wallMs += 10;
      const view = new KeyView(together.index, together.wallMs);
      for (let turn = random.between(1, 12); turn > 0; turn--) {
        const dataType = random.pick<DataType>(dataTypes);
        const steps = Array.from({ length: random.between(1, 2) }, (): Change => {
          const roll = random.integer(100);
          if (roll < 8) return expireAfter(random.pick([0, 15, 500]));
          if (dataType !== "list") return randomStep(random, dataType);
          if (roll < 65) return push(random.pick(["first", "last"] as const), `${roll}`);
          return pop(roll % 2 === 0 ? "last" : "first", 2, roll > 90 ? 25 : 0);
        });
        const where = `seed ${seed}, script ${script}`;
        assert.deepEqual(
          together.run(view, dataType, steps),
          each.mutate(dataType, ...steps),
          where,
        );
        const range = randomRange(random);
        assert.deepEqual(together.query(range, view), each.query(range), where);
      }
      together.commit(complete(routeChanges(view)));
      assert.deepEqual(together.query(ALL), each.query(ALL), `seed ${seed}, script ${script}`);
    }
  }
});

test("collection: ranges, counts and ranks agree with a sorted array", () => {
  const random = new Random("ranges");
  const replica = new Replica(TINY);
  const scores = new Map<string, number>();
  for (let turn = 0; turn < 2000; turn++) {
    const name = String(random.integer(20));
    scores.set(name, randomScore(random));
    replica.mutate("sorted-set", put("sorted-set", name, scores.get(name)!));
    const byName = [...scores.keys()].sort();
    const byScore = byName.toSorted((a, b) => Math.sign(scores.get(a)! - scores.get(b)!) || 0);
    assert.equal(rankOf(replica.view, partPath("sorted-set", name)), byScore.indexOf(name));

    const range = randomRange(random);
    const ascending = range.by === "name" ? byName : byScore;
    const within = (range.reverse ? ascending.toReversed() : ascending).filter((each, rank) => {
      if (range.by === "rank") {
        const resolve = (at: number): number => (at < 0 ? scores.size + at : at);
        return rank >= resolve(range.start) && rank <= resolve(range.stop);
      }
      const [low, own, high] =
        range.by === "name"
          ? [range.min!.name, each, range.max!.name]
          : [range.min!.score, scores.get(each)!, range.max!.score];
      const isAbove = range.min!.isOpen ? own > low : own >= low;
      return isAbove && (range.max!.isOpen ? own < high : own <= high);
    });
    const { parts, count } = replica.query(range);
    assert.deepEqual(
      [parts.map(([each]) => each), count],
      [within.slice(range.offset).slice(0, range.limit), within.length],
    );
  }
});

test("collection: a list keeps its order, and hides a claimed element until its deadline", () => {
  for (const limits of [SINGLE_ROW, TINY]) {
    const list = new Replica(limits);
    list.mutate("list", push("last", "c"), push("first", "b"), push("last", "d"));
    list.mutate("list", push("first", "a"), push("last", "e"));
    assert.deepEqual(list.mutate("list", pop("last", 1)), ["e"]);
    for (const expected of "ab") {
      assert.deepEqual(list.mutate("list", pop("first", 1, 1000)), [expected]);
    }
    list.wallMs = 1999;
    assert.deepEqual([valuesOf(list.query(ALL)), list.query(ALL).summary.size], ["cd", 2]);
    list.wallMs = 2000;
    assert.equal(valuesOf(list.query(ALL)), "abcd");
  }
});

test("collection: concurrent pushes all survive in one order", () => {
  const [left, right] = [new Replica(TINY, 1), new Replica(TINY, 2)];
  for (const value of "abc") left.mutate("list", push("last", value));
  for (const value of "xyz") right.mutate("list", push("last", value));
  left.receive(right.rows);
  right.receive(left.rows);
  assert.equal(valuesOf(left.query(ALL)), valuesOf(right.query(ALL)));
  assert.equal(valuesOf(left.query(ALL)).replaceAll(/[xyz]/g, ""), "abc");
  assert.equal(left.query(ALL).summary.size, 6);
});

function filled(count: number, limits: RowLimits = TINY): Replica {
  const replica = new Replica(limits);
  for (let i = 0; i < count; i++) {
    replica.mutate("sorted-set", put("sorted-set", `m${i}`, (i * 7919) % count));
  }
  return replica;
}

test("collection: the index of a large sorted set takes under 240 bytes per member", () => {
  const { memoryBytes } = filled(2_000, ROW_LIMITS).index;
  assert.ok(memoryBytes < 2_000 * 240, `${memoryBytes / 2_000}`);
});

test("collection: a write changes one chunk and the header, and responses are bounded", () => {
  const replica = filled(1000, ROW_LIMITS);
  assert.equal(replica.mostRowsWritten, 2);
  assert.equal(replica.index.chunkCount, (1000 - 32) / 8);
  const { parts, summary, count } = replica.query(ALL);
  assert.deepEqual([parts.length, count, summary.size], [PAGE_PARTS_MAX, 1000, 1000]);
  const sample = samplePage(replica.view, 100, 1);
  assert.equal(sample.length, 100);
  assert.notDeepEqual(samplePage(replica.view, 100, 2), sample);

  const seen = new Set<string>();
  let cursor = 0;
  do {
    const page = rowPage(replica.view, cursor, 50);
    for (const [name] of page.parts) seen.add(name);
    cursor = page.cursor;
  } while (cursor !== 0);
  assert.equal(seen.size, 1000);
});

test("collection: large removals take bounded writes and leave no chunks or marker", () => {
  const trimmed = filled(1000);
  const response = trimmed.mutate(
    "sorted-set",
    trim({ by: "rank", start: 0, stop: 399 }, { by: "rank", start: 403, stop: -1 }),
  );
  assert.deepEqual(response, [997]);
  assert.equal(valuesOf(trimmed.query(ALL)), "400401402");
  trimmed.mutate("sorted-set", trim(ALL));

  const cleared = filled(1000);
  cleared.mutate(undefined, clear);

  const expired = filled(1000);
  expired.mutate(undefined, expireAfter(5));
  assert.equal(expired.query(ALL).summary.expiresAtMs, 1005);
  expired.wallMs = 1005;
  assert.equal(expired.query(ALL).summary.dataType, undefined);
  expired.mutate("set", put("set", "a", ""));
  assert.deepEqual(expired.query(ALL).parts, [["a", ""]]);
  assert.equal(expired.query(ALL).summary.expiresAtMs, Infinity);

  for (const { index, mostRowsWritten } of [trimmed, cleared, expired]) {
    assert.deepEqual([index.chunkCount, hasMarker(index.header)], [0, false]);
    assert.ok(mostRowsWritten <= 65);
  }
  assert.equal(cleared.index.memoryBytes, Collection.of(cleared.index.header).memoryBytes);
});

test("collection: every change to a chunk changes the version of the whole key", () => {
  const replica = filled(1000);
  const version = (): string => {
    return new KeyView(replica.index, replica.wallMs).history.join(",");
  };
  const before = version();
  replica.mutate("sorted-set", remove(partPath("sorted-set", "missing")));
  assert.equal(version(), before);
  replica.mutate("sorted-set", remove(partPath("sorted-set", "m999")));
  assert.notEqual(version(), before);
  assert.equal(scoreOf(replica.index.value(partPath("sorted-set", "m1"))!), 919);
});

test("collection: the version changes when a chunk is lost, and returns with its repair", () => {
  const { index, wallMs } = filled(1000);
  const [before, chunk] = [index.version(wallMs), index.record(1)];
  index.setRow(1, EMPTY_RECORD);
  assert.notDeepEqual(index.version(wallMs), before);
  index.setRow(1, chunk);
  assert.deepEqual(index.version(wallMs), before);
});
