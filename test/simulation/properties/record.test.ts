import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { Actor } from "#src/core/model/causality/actor.ts";
import { compareActors } from "#src/core/model/causality/actor.ts";
import type { CausalContext } from "#src/core/model/causality/context.ts";
import {
  contains,
  EMPTY_CONTEXT,
  highestDotOf,
  withDot,
} from "#src/core/model/causality/context.ts";
import type { Dot, CounterReset } from "#src/core/model/causality/record.ts";
import {
  compareDots,
  deleteDelta,
  EMPTY_RECORD,
  putDelta,
  CausalRecord,
  REGISTER,
} from "#src/core/model/causality/record.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const ACTORS: readonly Actor[] = [
  { high: -3, low: 5, epoch: 1 },
  { high: 0, low: -1, epoch: 4 },
  { high: 7, low: 7, epoch: 2 },
];

/** More dots than any replica issues in these histories. */
const ALL_DOTS = ACTORS.flatMap((actor) =>
  Array.from({ length: 40 }, (_, index) => dotOf(actor, index + 1)),
);

/** One write, described by explicit sets of dots, so that the oracle needs no contexts or joins. */
interface Event {
  readonly dot: string | undefined;
  readonly covered: ReadonlySet<string>;
  readonly delta: CausalRecord;
}

/** A replica's record, and the events that it has received directly or through full states. */
interface Copy {
  record: CausalRecord;
  received: Set<Event>;
}

/** Three replicas whose deltas are lost, duplicated, reordered, and overtaken by full states. */
class History {
  readonly random: Random;
  readonly copies: Copy[] = ACTORS.map(() => ({ record: EMPTY_RECORD, received: new Set() }));
  readonly events: Event[] = [];
  /** Contexts that clients read earlier, with the dots that each one contains. */
  readonly #taken: { context: CausalContext; covered: ReadonlySet<string> }[] = [];

  constructor(seed: string, steps: number) {
    this.random = new Random(seed);
    for (let step = 0; step < steps; step++) this.#step();
  }

  #step(): void {
    const { random } = this;
    const roll = random.fraction();
    const at = random.integer(3);
    if (roll < 0.4) this.#write(at);
    else if (roll < 0.75 && this.events.length > 0) this.deliver(at, random.pick(this.events));
    else if (roll < 0.85) this.#sync(at, random.integer(3));
    else this.#take(this.copies[at]!);
  }

  #take(copy: Copy): void {
    this.#taken.push({ context: copy.record.context, covered: seenBy(copy) });
  }

  #write(at: number): void {
    const { random } = this;
    const copy = this.copies[at]!;
    const choice = random.integer(3);
    const nothing = { context: EMPTY_CONTEXT, covered: new Set<string>() };
    const own = { context: copy.record.context, covered: seenBy(copy) };
    const stale = this.#taken.length === 0 ? own : random.pick(this.#taken);
    const { context, covered } = [nothing, own, stale][choice]!;
    if (random.chance(0.25)) {
      return this.#received(at, { dot: undefined, covered, delta: deleteDelta(context) });
    }
    const actor = ACTORS[at]!;
    const n = (highestDotOf(copy.record.context, actor)?.n ?? 0) + 1;
    const dot = dotOf(actor, n);
    this.#received(at, { dot: nameOf(dot), covered, delta: putDelta(context, dot) });
  }

  #received(at: number, event: Event): void {
    this.events.push(event);
    this.deliver(at, event);
  }

  deliver(at: number, event: Event): void {
    const copy = this.copies[at]!;
    copy.record = copy.record.join(event.delta);
    copy.received.add(event);
  }

  #sync(to: number, from: number): void {
    const [target, source] = [this.copies[to]!, this.copies[from]!];
    target.record = target.record.join(source.record);
    for (const event of source.received) target.received.add(event);
  }
}

test("record: a replica matches the oracle despite lost, duplicated and reordered deltas", () => {
  for (let seed = 0; seed < scaled(800); seed++) {
    const { copies } = new History(`history ${seed}`, 40);
    for (const copy of copies) {
      const names = copy.record.dots.map(nameOf).sort();
      assert.deepEqual(names, [...liveBy(copy)].sort(), `seed ${seed}`);
      checkWellFormed(copy.record);
      const claimed = ALL_DOTS.filter((dot) => contains(copy.record.context, dot, dot.n));
      assert.deepEqual(claimed.map(nameOf).sort(), [...seenBy(copy)].sort(), `seed ${seed}`);
    }
  }
});

test("record: the join of reachable states is commutative, associative and idempotent", () => {
  for (let seed = 0; seed < scaled(3000); seed++) {
    const { copies, events, random } = new History(`laws ${seed}`, 30);
    const states = [...copies.map(({ record }) => record), ...events.map(({ delta }) => delta)];
    checkJoinProperties(
      random.pick(states),
      random.pick(states),
      random.pick(states),
      `seed ${seed}`,
    );
  }
});

test("record: the join laws also hold for well-formed but unreachable states", () => {
  const random = new Random("unreachable");
  for (let round = 0; round < scaled(10_000); round++) {
    const [a, b, c] = [randomRecord(random), randomRecord(random), randomRecord(random)];
    checkJoinProperties(a, b, c, `round ${round}`);
  }
});

test("record: reordered and duplicated deltas give the same result as joining full states", () => {
  for (let seed = 0; seed < scaled(500); seed++) {
    const { copies, events, random } = new History(`order ${seed}`, 30);
    const whole = copies.map(({ record }) => record).reduce((left, right) => left.join(right));
    const repeated = [...events, ...events.filter(() => random.chance(0.3))];
    for (let order = 0; order < 3; order++) {
      random.shuffle(repeated);
      const state = repeated.reduce((record, { delta }) => record.join(delta), EMPTY_RECORD);
      assert.equal(formOf(state), formOf(whole), `seed ${seed}`);
    }
  }
});

test("record: a join returns one of its arguments if the result equals it", () => {
  const random = new Random("arguments");
  const records = Array.from({ length: 4000 }, () => randomRecord(random));
  for (let seed = 0; seed < 200; seed++) {
    const { copies, events } = new History(`arguments ${seed}`, 20);
    records.push(...copies.map(({ record }) => record), ...events.map(({ delta }) => delta));
  }
  for (let round = 0; round < scaled(30_000); round++) {
    const at = random.integer(records.length);
    const left = records[at]!;
    const right = records[Math.min(records.length - 1, at + random.integer(8))]!;
    const joined = left.join(right);
    const form = formOf(joined);
    if (form === formOf(left)) assert.equal(joined, left, `round ${round}`);
    else if (form === formOf(right)) assert.equal(joined, right, `round ${round}`);
    assert.equal(left.absorbs(right), form === formOf(left), `round ${round}`);
  }
});

test("record: joining a write with the delete that covers it returns the delete", () => {
  const dot = dotOf(ACTORS[0]!, 1);
  const put = putDelta(EMPTY_CONTEXT, dot);
  const deletion = deleteDelta(put.context);
  assert.equal(put.join(deletion), deletion);
  assert.equal(deletion.join(put), deletion);
  assert.ok(deletion.isTombstone && !put.isTombstone);
  assert.ok(deletion.absorbs(put) && !put.absorbs(deletion));
});

test("record: a concurrent value survives a delete, and a late deleted value stays deleted", () => {
  const [first, second] = [dotOf(ACTORS[0]!, 1), dotOf(ACTORS[1]!, 1)];
  const put = putDelta(EMPTY_CONTEXT, first);
  const concurrent = putDelta(EMPTY_CONTEXT, second);
  const deletion = deleteDelta(put.context);
  assert.deepEqual(deletion.join(concurrent).join(put).dots.map(nameOf), [nameOf(second)]);
});

test("record: a blind put does not cover earlier dots of its own actor", () => {
  const [actor] = ACTORS as [Actor];
  const blind = putDelta(EMPTY_CONTEXT, dotOf(actor, 5));
  const earlier = putDelta(EMPTY_CONTEXT, dotOf(actor, 4));
  assert.deepEqual(
    blind.join(earlier).dots.map(({ n }) => n),
    [4, 5],
  );
});

function checkJoinProperties(
  a: CausalRecord,
  b: CausalRecord,
  c: CausalRecord,
  label: string,
): void {
  assert.equal(formOf(a.join(b)), formOf(b.join(a)), `commutative, ${label}`);
  assert.equal(formOf(a.join(b).join(c)), formOf(a.join(b.join(c))), `associative, ${label}`);
  assert.equal(a.join(a), a, `idempotent, ${label}`);
  const joined = a.join(b);
  assert.equal(joined.join(a), joined, `grown, ${label}`);
  assert.equal(joined.join(b), joined, `grown, ${label}`);
  assert.equal(a.join(EMPTY_RECORD), a);
  assert.equal(formOf(EMPTY_RECORD.join(a)), formOf(a));
  checkWellFormed(joined);
}

function checkWellFormed(record: CausalRecord): void {
  for (const [index, dot] of record.dots.entries()) {
    assert.ok(contains(record.context, dot, dot.n), "a live dot is in the context");
    if (index > 0) assert.ok(compareDots(record.dots[index - 1]!, dot) < 0, "dots are sorted");
  }
  for (let i = 1; i < record.context.length; i++) {
    assert.equal(compareActors(record.context[i - 1]!, record.context[i]!), -1);
  }
}

/** The oracle: a dot is live if no received event covers it. */
function liveBy({ received }: Copy): Set<string> {
  const live = new Set<string>();
  for (const { dot } of received) if (dot !== undefined) live.add(dot);
  for (const { covered } of received) for (const dot of covered) live.delete(dot);
  return live;
}

function seenBy({ received }: Copy): Set<string> {
  const seen = new Set<string>();
  for (const { dot, covered } of received) {
    if (dot !== undefined) seen.add(dot);
    for (const each of covered) seen.add(each);
  }
  return seen;
}

function randomRecord(random: Random): CausalRecord {
  let context: CausalContext = EMPTY_CONTEXT;
  const dots: Dot[] = [];
  const resets: CounterReset[] = [];
  for (const actor of ACTORS) {
    for (let n = 1; n <= 4; n++) {
      if (random.chance(0.5)) continue;
      context = withDot(context, actor, n);
      if (random.chance(0.3)) dots.push(dotOf(actor, n));
    }
    for (const path of ["", "p"]) {
      const n = 1 + random.integer(4);
      if (contains(context, actor, n)) resets.push(resetOf(actor, path, n));
    }
  }
  return new CausalRecord(context, dots, resets);
}

/** The reset with the highest `n` belongs to an earlier chain. */
function resetOf(actor: Actor, path: string, n: number): CounterReset {
  return { ...actor, path, since: n === 4 ? 1 : n, n, sum: n };
}

function dotOf(actor: Actor, n: number): Dot {
  const payload = Uint8Array.of(actor.epoch, n);
  return { ...actor, n, kind: REGISTER, path: n % 3 === 0 ? "p" : "", payload };
}

function nameOf(dot: Dot): string {
  return `${dot.epoch},${dot.n}`;
}

/** Returns the canonical encoding as a string, for comparing records. */
function formOf(record: CausalRecord): string {
  return Buffer.from(encodeRecord(record)).toString("latin1");
}
