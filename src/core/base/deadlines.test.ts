import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "./random.ts";
import { Deadline, DeadlineWheel } from "./deadlines.ts";

interface Row {
  readonly id: number;
  readonly deadline: Deadline;
  /** The requested time, or undefined while unset. `turn` records the order of setting. */
  at: number | undefined;
  turn: number;
}

/** Applies each operation to the wheel and to a plain list. Both must fire in the same order. */
class Pair {
  readonly wheel = new DeadlineWheel();
  readonly rows: Row[] = [];
  readonly called: number[] = [];
  onCall: (entry: Row, now: number) => void = () => {};
  #turn = 0;

  constructor(count: number) {
    for (let id = 0; id < count; id++) {
      const entry: Row = {
        id,
        deadline: new Deadline({ onDeadline: (now) => this.#called(entry, now) }),
        at: undefined,
        turn: 0,
      };
      this.rows.push(entry);
    }
  }

  set(entry: Row, at: number): void {
    entry.at = at;
    entry.turn = ++this.#turn;
    this.wheel.set(entry.deadline, at);
  }

  cancel(entry: Row): void {
    entry.at = undefined;
    this.wheel.cancel(entry.deadline);
  }

  /**
   * Returns the ids that should fire by `now`, ordered by due millisecond and then by order of
   * setting.
   */
  due(now: number): number[] {
    return this.rows
      .filter(({ at }) => at !== undefined && Math.ceil(at) <= Math.floor(now))
      .sort((one, other) => Math.ceil(one.at!) - Math.ceil(other.at!) || one.turn - other.turn)
      .map(({ id }) => id);
  }

  earliest(): number {
    return Math.min(...this.rows.map(({ at }) => at ?? Number.POSITIVE_INFINITY));
  }

  #called(entry: Row, now: number): void {
    assert.ok(entry.at !== undefined, `deadline ${entry.id} fired but was not set`);
    assert.ok(now >= entry.at, `deadline ${entry.id} fired at ${now}, before ${entry.at}`);
    entry.at = undefined;
    this.called.push(entry.id);
    this.onCall(entry, now);
  }
}

test("deadlines: agree with a sorted list over thousands of sets, cancels and advances", () => {
  for (const span of [8, 300, 1024, 1025, 5000, 200_000]) {
    const random = new Random(`wheel ${span}`);
    const pair = new Pair(60);
    let now = random.fraction() * 10_000;
    pair.wheel.advance(now);
    for (let step = 0; step < 6000; step++) {
      const entry = random.pick(pair.rows);
      const roll = random.fraction();
      if (roll < 0.55) pair.set(entry, now + 1 + random.fraction() * span);
      else if (roll < 0.7) pair.cancel(entry);
      else now = advance(pair, random, now, span);
      const earliest = pair.earliest();
      if (earliest === Number.POSITIVE_INFINITY) assert.equal(pair.wheel.earliest, undefined);
      else assert.ok(pair.wheel.earliest! <= Math.ceil(earliest), "earliest is a lower bound");
      const count = pair.rows.filter(({ at }) => at !== undefined).length;
      assert.equal(pair.wheel.count, count);
    }
  }
});

function advance(pair: Pair, random: Random, from: number, span: number): number {
  const now = from + random.fraction() * (random.chance(0.1) ? span * 2 : span / 50);
  const expected = pair.due(now);
  pair.called.length = 0;
  pair.wheel.advance(now);
  assert.deepEqual(pair.called, expected);
  return now;
}

test("deadlines: repeatedly waking at `earliest` fires every deadline in few steps", () => {
  const random = new Random("progress");
  for (let round = 0; round < 200; round++) {
    const pair = new Pair(30);
    for (const entry of pair.rows) pair.set(entry, 1 + random.fraction() * 5000);
    for (const entry of pair.rows) if (random.chance(0.5)) pair.cancel(entry);
    const expected = pair.due(10_000);
    let wakes = 0;
    for (let at = pair.wheel.earliest; at !== undefined; at = pair.wheel.earliest) {
      pair.wheel.advance(at);
      assert.ok(pair.wheel.earliest === undefined || pair.wheel.earliest > at, "no progress");
      wakes++;
    }
    assert.deepEqual(pair.called, expected);
    assert.ok(wakes <= pair.rows.length, `${wakes} wakes`);
  }
});

test("deadlines: round a fractional time up and never fire early", () => {
  const pair = new Pair(1);
  pair.set(pair.rows[0]!, 10.25);
  pair.wheel.advance(10.9);
  assert.deepEqual(pair.called, []);
  assert.equal(pair.wheel.earliest, 11);
  pair.wheel.advance(11);
  assert.deepEqual(pair.called, [0]);
});

test("deadlines: a time in the past fires at the next millisecond", () => {
  const pair = new Pair(1);
  pair.wheel.advance(500);
  pair.wheel.set(pair.rows[0]!.deadline, 20);
  assert.equal(pair.wheel.earliest, 501);
});

test("deadlines: a target may set and cancel other deadlines, even in the same millisecond", () => {
  const random = new Random("re-entrancy");
  for (let round = 0; round < 500; round++) {
    const pair = new Pair(12);
    const cancelled = new Set<number>();
    for (const entry of pair.rows) pair.set(entry, 1 + random.integer(3) * 1024);
    pair.onCall = (_, now) => {
      const other = random.pick(pair.rows);
      if (random.chance(0.5)) {
        if (other.at !== undefined) cancelled.add(other.id);
        pair.cancel(other);
      } else if (pair.called.length < 60) {
        // A deadline set in the past must not fire again in the current millisecond.
        const at = random.pick([1, now, now + 1, now + 1024]);
        other.at = at;
        pair.wheel.set(other.deadline, at);
      }
    };
    for (let now = 1; pair.wheel.count > 0; now += 512) {
      assert.ok(now < 200_000, "the wheel never became empty");
      pair.wheel.advance(now);
    }
    const missing = pair.rows.filter(({ id }) => !pair.called.includes(id));
    assert.ok(missing.every(({ id }) => cancelled.has(id)));
    assert.equal(pair.wheel.earliest, undefined);
  }
});

test("deadlines: a deadline that keeps rescheduling itself does not block the wheel", () => {
  const wheel = new DeadlineWheel();
  let calls = 0;
  const again: Deadline = new Deadline({
    onDeadline: (now) => {
      calls++;
      wheel.set(again, now);
    },
  });
  wheel.set(again, 1);
  wheel.advance(100);
  assert.ok(calls >= 1 && calls <= 100, `${calls} calls`);
  assert.equal(wheel.earliest, 101);
});

test("deadlines: setting again replaces the earlier time, and canceling twice is harmless", () => {
  const pair = new Pair(2);
  const [one, other] = pair.rows as [Row, Row];
  pair.set(one, 10);
  pair.set(other, 10);
  pair.set(one, 2000);
  pair.cancel(other);
  pair.cancel(other);
  pair.wheel.advance(1500);
  assert.deepEqual(pair.called, []);
  assert.equal(pair.wheel.count, 1);
  pair.wheel.advance(2000);
  assert.deepEqual(pair.called, [0]);
});
