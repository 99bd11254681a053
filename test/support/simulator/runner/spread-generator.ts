/**
 * Draws the commands of a group with the shape `spread`. It consists of several ordinary groups,
 * each with its own hash tag or first part and its own commands. In addition, batches cover several
 * of them, and so commit across partitions: blind writes, checked writes, and only checks.
 */
import type { Random } from "#src/core/base/random.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import {
  type CommandEntry,
  covers,
  firstKeyOf,
  readAll,
  type SimulatedCommand,
  TAG_MARK,
  tagOf,
  THIRD_BUCKET,
  versionedKeyOf,
  writtenKeysOf,
} from "#src/sim/cluster/commands.ts";
import type { CommandGenerator, GroupGenerator } from "./command-generator.ts";
import { drawGroup, type GroupOptions, type KeyGroup, type WorkloadKey } from "./key-groups.ts";

const SHAPES = ["slot", "slot", "tuples", "tuples", "nested"] as const;
/** Each of up to 64 partitions has whole blocks of this many slots. */
const NEAR_SLOTS = 256;
const RATES = { batch: 0.4, read: 0.3, otherHome: 0.25, near: 0.3, third: 0.35, readBack: 0.5 };

/** Some share the partition of the first, so that one log has a home and a participant. */
export function drawSpreadGroups(random: Random, options: GroupOptions): readonly KeyGroup[] {
  const draw = (name: string, shape: GroupOptions["shape"], hasQueue = false): KeyGroup => {
    const number = `${options.number}${TAG_MARK}${name}`;
    return drawGroup(random, { ...options, number, shape, hasQueue });
  };
  const blockOf = ({ keys }: KeyGroup): number => Math.floor(slotOf(keys[0]!.id) / NEAR_SLOTS);
  const first = draw("0", random.pick(SHAPES), options.hasQueue);
  const others = Array.from({ length: random.pick([1, 1, 2, 3]) }, (_, at) => {
    const name = `${at + 1}${random.chance(RATES.third) ? THIRD_BUCKET : ""}`;
    const [shape, isNear] = [random.pick(SHAPES), random.chance(RATES.near)];
    let group = draw(name, shape);
    for (let tries = 0; isNear && blockOf(group) !== blockOf(first); tries++) {
      group = draw(`${name}.${tries}`, shape);
    }
    // The checkers of scripts expect one counter in a group.
    return { ...group, hasScripts: false };
  });
  return [first, ...others];
}

export class SpreadGenerator implements GroupGenerator {
  readonly #random: Random;
  /** By their hash tags or first parts. */
  readonly #parts: ReadonlyMap<string, CommandGenerator>;
  /** The keys and prefixes that no command has written since their last versioned read. */
  readonly #current: Set<string> = new Set();
  /** The keys of a transaction that has just been acknowledged, and may not have finished. */
  #justWritten: readonly string[] = [];

  constructor(random: Random, parts: ReadonlyMap<KeyGroup, CommandGenerator>) {
    this.#random = random;
    this.#parts = new Map([...parts].map(([{ prefix }, part]) => [tagOf(prefix), part]));
  }

  targetOf(command: SimulatedCommand): WorkloadKey {
    return this.#partOf(command).targetOf(command);
  }

  finalReads(): readonly SimulatedCommand[] {
    return this.#all.flatMap((part) => part.finalReads());
  }

  onDone(entry: CommandEntry): void {
    const { command, reply } = entry;
    for (const part of this.#all) part.onDone(entry);
    const read = reply && versionedKeyOf(command, reply);
    if (read !== undefined) this.#current.add(read);
    const written = reply?.error === undefined ? writtenKeysOf(command) : [];
    if (entry.isDivided) this.#justWritten = written;
    for (const name of this.#current) {
      if (written.some((key) => covers(name, key))) this.#current.delete(name);
    }
  }

  next(step: number, checkable: readonly string[]): SimulatedCommand {
    const random = this.#random;
    const written = this.#justWritten;
    this.#justWritten = [];
    if (written.length > 0 && random.chance(RATES.readBack)) return readAll(random.pick(written));
    const [draw, part] = [random.fraction(), random.pick(this.#all)];
    if (draw < RATES.batch) return this.#drawBatch(step, checkable);
    return draw < RATES.batch + RATES.read ? part.nextVersionedRead() : part.next(step, checkable);
  }

  /** The later commands of a run may be in another scope than the first, which may be held. */
  followersOf(first: SimulatedCommand): readonly SimulatedCommand[] {
    return this.#random.pick([this.#partOf(first), ...this.#all]).followersOf(first);
  }

  get #all(): readonly CommandGenerator[] {
    return [...this.#parts.values()];
  }

  #partOf(command: SimulatedCommand): CommandGenerator {
    return this.#parts.get(tagOf(firstKeyOf(command)))!;
  }

  /** Most checks are likely to hold. A batch that writes one part and checks others can skew. */
  #drawBatch(step: number, checkable: readonly string[]): SimulatedCommand {
    const random = this.#random;
    const checkRate = random.pick([0, 0.5, 1]);
    const checks = checkable.filter((name) => {
      return random.chance(checkRate * (this.#current.has(name) ? 1 : 0.05));
    });
    const parts = [...this.#all];
    random.shuffle(parts);
    const count = random.pick(checks.length === 0 ? [2, 2, parts.length] : [0, 1, 1, 1, 2]);
    const commands = parts.slice(0, count).flatMap((part) => part.nextPart(step));
    const batch = { kind: "batch", commands, checks } as const;
    if (!random.chance(RATES.otherHome)) return batch;
    return { ...batch, home: random.pick([...commands.map(({ key }) => key), ...checks]) };
  }
}
