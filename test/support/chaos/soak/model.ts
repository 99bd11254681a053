/**
 * A plain model of what the clients have written, against which every read is checked at once.
 *
 * The model imports nothing from Gramme, and knows only when each operation began and ended. Data
 * is a set of groups, and a group maps names to values. A group is whatever one read returns: a
 * key, its siblings, a collection or a range. There is one rule. A read may return a write unless
 * another write began after that one was done, and was acknowledged before the read began.
 *
 * The model forgets every write that no read may return any more, and every name that must be
 * absent. Its size therefore depends on the live data and on the writes whose outcome is unknown,
 * not on the number of operations. A forgotten value that returns is still noticed, because the
 * model does not allow it.
 */

/** The longest time for which a delete with an unknown outcome may wait before it runs. */
export const LATE_MS = 120_000;

export interface Violation {
  readonly kind: "lost" | "resurrected";
  readonly text: string;
}

export interface Change {
  readonly group: string;
  readonly name: string;
  /** Undefined for a delete. */
  readonly value: string | undefined;
}

export interface Write extends Change {
  readonly beganAt: number;
  /** A write that begins after this time replaces this one. */
  doneAt: number;
  /** A read that begins after this time must see this write or a later one. */
  acknowledgedAt: number;
  isPending: boolean;
}

export interface Read {
  readonly beganAt: number;
}

/** The values that a read has returned, by name. */
export type Found = ReadonlyMap<string, string>;

export class Model {
  readonly #now: () => number;
  readonly #report: (violation: Violation) => void;
  readonly #groups: Map<string, Map<string, Write[]>> = new Map();
  /** The reads in progress, oldest first. */
  readonly #reads: Set<Read> = new Set();

  constructor(now: () => number, report: (violation: Violation) => void) {
    this.#now = now;
    this.#report = report;
  }

  /** The number of writes that the model remembers. */
  get size(): number {
    let size = 0;
    for (const names of this.#groups.values()) {
      for (const writes of names.values()) size += writes.length;
    }
    return size;
  }

  begin(change: Change): Write {
    return this.#add(change, this.#now(), Infinity, Infinity, true);
  }

  acknowledge(write: Write): void {
    write.isPending = false;
    write.doneAt = Math.min(write.doneAt, this.#now());
    write.acknowledgedAt = Math.min(write.acknowledgedAt, this.#now());
  }

  /** The write has failed without an effect. */
  reject(write: Write): void {
    const writes = this.#writesOf(write);
    if (writes.includes(write)) writes.splice(writes.indexOf(write), 1);
  }

  /**
   * The outcome of the write is unknown. Its value may appear at any later time. A delete removes
   * only the values that exist when it runs, so it cannot explain the loss of a much later write.
   */
  abandon(write: Write): void {
    write.isPending = false;
    if (write.value === undefined) write.doneAt = this.#now() + LATE_MS;
  }

  /** The value of an acknowledged write expires between the two times. */
  expire(write: Write, earliest: number, latest: number): void {
    const beganAt = Math.max(earliest, write.doneAt + 0.001);
    this.#add({ ...write, value: undefined }, beganAt, latest, latest, false);
  }

  isPending(group: string, name: string): boolean {
    const writes = this.#groups.get(group)?.get(name) ?? [];
    return writes.some(({ isPending }) => isPending);
  }

  /**
   * Declares that later writes replace the values that a read has found, as a write with the
   * context of that read does. If `isFinal`, later reads must also see them, as in a linearizable
   * bucket.
   */
  confirm(group: string, found: Found, isFinal: boolean): void {
    for (const [name, value] of found) {
      for (const write of this.#groups.get(group)?.get(name) ?? []) {
        if (write.value !== value) continue;
        write.doneAt = Math.min(write.doneAt, this.#now());
        if (isFinal) write.acknowledgedAt = Math.min(write.acknowledgedAt, this.#now());
      }
    }
  }

  /**
   * Runs a read of a whole group, checks its result and returns it. A read that returns only some
   * values, such as an index query, describes them with `selects`. A read for which `isHinted`
   * returns true has counted a fallback, so it may miss any write.
   */
  async read(
    group: string,
    run: () => Promise<Found>,
    selects: (value: string) => boolean = () => true,
    isHinted?: () => boolean,
  ): Promise<Found> {
    const read = { beganAt: this.#now() };
    this.#reads.add(read);
    try {
      const found = await run();
      if (isHinted?.() === true) return found;
      const names = new Set([...found.keys(), ...(this.#groups.get(group)?.keys() ?? [])]);
      for (const name of names) this.#check(read, { group, name, value: found.get(name) }, selects);
      return found;
    } finally {
      this.#reads.delete(read);
      this.#forget(group);
    }
  }

  #check({ beganAt }: Read, seen: Change, selects: (value: string) => boolean): void {
    const now = this.#now();
    const allowed = visibleAt(this.#writesOf(seen), beganAt).filter((one) => one.beganAt <= now);
    const results = allowed.map(({ value }) => {
      return value !== undefined && selects(value) ? value : undefined;
    });
    if (results.includes(seen.value)) return;
    this.#report({
      kind: results.includes(undefined) ? "resurrected" : "lost",
      text:
        `${seen.group} ${seen.name}: a read from ${seconds(beganAt)} to ${seconds(now)} found ` +
        `${seen.value ?? "nothing"}, but expected ${allowed.map(describe).join(" or ")}`,
    });
    // The result is allowed from now on, so that one violation is reported only once.
    this.#add(seen, beganAt, now, Infinity, false);
  }

  #forget(group: string): void {
    const names = this.#groups.get(group);
    if (names === undefined) return;
    const [oldest] = this.#reads;
    const horizon = oldest?.beganAt ?? this.#now();
    for (const [name, writes] of names) {
      const left = visibleAt(writes, horizon);
      const isAbsent = left.every(({ value, doneAt }) => value === undefined && doneAt < horizon);
      if (isAbsent) names.delete(name);
      else names.set(name, left);
    }
    if (names.size === 0) this.#groups.delete(group);
  }

  #add(
    { group, name, value }: Change,
    beganAt: number,
    doneAt: number,
    acknowledgedAt: number,
    isPending: boolean,
  ): Write {
    const write = { group, name, value, beganAt, doneAt, acknowledgedAt, isPending };
    this.#writesOf(write).push(write);
    return write;
  }

  /** A name that the model does not have has been absent for as long as any read can tell. */
  #writesOf({ group, name }: Change): Write[] {
    let names = this.#groups.get(group);
    if (names === undefined) this.#groups.set(group, (names = new Map()));
    let writes = names.get(name);
    if (writes === undefined) {
      const times = { beganAt: -Infinity, doneAt: -Infinity, acknowledgedAt: -Infinity };
      names.set(name, (writes = [{ group, name, value: undefined, ...times, isPending: false }]));
    }
    return writes;
  }
}

/**
 * The model of a counter that is only incremented. A read must count every increment that was
 * acknowledged before it began, and no more than those that may have had an effect when it ends.
 */
export class CounterModel {
  readonly #name: string;
  readonly #report: (violation: Violation) => void;
  #acknowledged = 0;
  #possible = 0;
  /** The error that has been reported already, in either direction. */
  #missing = 0;
  #extra = 0;

  constructor(name: string, report: (violation: Violation) => void) {
    this.#name = name;
    this.#report = report;
  }

  begin(): void {
    this.#possible++;
  }

  acknowledge(): void {
    this.#acknowledged++;
  }

  /** An increment has failed without an effect. */
  reject(): void {
    this.#possible--;
  }

  async read(run: () => Promise<number>): Promise<void> {
    const lowest = this.#acknowledged;
    const total = await run();
    const highest = this.#possible;
    const text = `${this.#name}: a read found ${total}, but expected ${lowest} to ${highest}`;
    if (lowest - total > this.#missing) {
      this.#missing = lowest - total;
      this.#report({ kind: "lost", text });
    } else if (total - highest > this.#extra) {
      this.#extra = total - highest;
      this.#report({ kind: "resurrected", text });
    }
  }
}

/** Returns the writes that were not yet replaced at the given time. */
function visibleAt(writes: readonly Write[], time: number): Write[] {
  let latest = -Infinity;
  for (const { acknowledgedAt, beganAt } of writes) {
    if (acknowledgedAt < time) latest = Math.max(latest, beganAt);
  }
  return writes.filter(({ doneAt }) => doneAt >= latest);
}

function describe({ value, beganAt, acknowledgedAt }: Write): string {
  if (beganAt === -Infinity) return "nothing";
  const end =
    acknowledgedAt === Infinity ? "not acknowledged" : `acknowledged at ${seconds(acknowledgedAt)}`;
  return `${value ?? "nothing"} (written at ${seconds(beganAt)}, ${end})`;
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(3)} s`;
}
