/**
 * Which keys a partition has, so that none is missing whose write was acknowledged before.
 *
 *     all owners tell theirs ───────────────────────────────────▶ complete: one of them has it
 *     one is away ─▶ others tell what they keep for owners
 *                 ─▶ the owners that are there tell theirs ─────▶ complete, if fewer are silent
 *                                                                  than hold every write
 *
 * A write is held by as many nodes as it asked for, most of the owners at least, and only one of
 * them must be an owner: others may have stood in. So with an owner away, what the others keep
 * counts. They tell it first: what has gone home by the time that they are asked is with an owner,
 * who is asked after that.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { levelCount } from "../../core/replication/coordinator/quorum.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { KeyUnion } from "./key-union.ts";
import { readOwner, type Unread } from "./owner-rows.ts";
import type { PatientCalls } from "./patient-calls.ts";
import { ScanFailure } from "./scan-failure.ts";

/** For nodes that are restarting, or that nobody has tried since they are back. */
const PATIENCE_MS = 3_000;
const AGAIN_MS = 100;

export interface KeyRange {
  readonly partition: number;
  /** A bucket, a slash, and how its keys begin. */
  readonly under: string;
  /** A hash: those before are passed over. */
  readonly from: number;
  /** So many owners are enough. By default there must be so many that no key is missing. */
  readonly r: Level;
}

export interface KeyLister {
  /** Rejects with a ScanFailure when too few nodes can be asked. */
  of(range: KeyRange): Promise<KeyUnion>;
}

export class PartitionKeys implements KeyLister {
  readonly #calls: PatientCalls;
  readonly #patienceMs: number;
  /** Owners that were silent: while they are, others are asked at once what they keep. */
  readonly #silent: Set<NodeId> = new Set();

  constructor(calls: PatientCalls, patienceMs: number = PATIENCE_MS) {
    this.#calls = calls;
    this.#patienceMs = patienceMs;
  }

  async of(range: KeyRange): Promise<KeyUnion> {
    const giveUpAt = performance.now() + this.#patienceMs;
    for (;;) {
      const layout = this.#calls.door.layout();
      const owners = layout.owners(range.partition);
      const isAnyAway = owners.some((owner) => this.#silent.has(owner));
      const union = new KeyUnion(range.from);
      const unkept = isAnyAway ? await this.#readKept(layout, range, union) : [];
      const unread = await this.#read(owners, range, union);
      if (unread.length === 0) return union;
      if (range.r !== "default" && owners.length - unread.length >= neededOf(range.r, owners)) {
        return union;
      }
      const isSettled = unread.every(({ isSilent }) => isSilent);
      const isEnough = unread.length + unkept.length < (owners.length >> 1) + 1;
      if (isAnyAway && isSettled && isEnough) return union;
      // An owner is away since just now: then others are asked as well.
      if (!isAnyAway && isSettled) continue;
      // Nodes come back, and a partition that has gone to others is found there in a moment.
      if (performance.now() > giveUpAt) throw tooFew(range, owners, [...unread, ...unkept]);
      await sleep(AGAIN_MS);
    }
  }

  async #read(
    owners: readonly NodeId[],
    range: KeyRange,
    union: KeyUnion,
  ): Promise<readonly Unread[]> {
    const reading = async (owner: NodeId): Promise<Unread | undefined> => {
      const unread = await this.#readOne(owner, range, union, false);
      if (unread?.isSilent === true) this.#silent.add(owner);
      else this.#silent.delete(owner);
      return unread;
    };
    return unreadOf(await Promise.all(owners.map(reading)));
  }

  /** Owners tell what they have anyway. */
  async #readKept(layout: Layout, range: KeyRange, union: KeyUnion): Promise<readonly Unread[]> {
    const owners = layout.owners(range.partition);
    const others = layout.nodes.filter(({ id }) => !owners.includes(id));
    const reading = others.map(({ id }) => this.#readOne(id, range, union, true));
    return unreadOf(await Promise.all(reading));
  }

  #readOne(
    node: NodeId,
    { partition, under }: KeyRange,
    union: KeyUnion,
    isKept: boolean,
  ): Promise<Unread | undefined> {
    return readOwner(this.#calls, node, {
      ask: (epoch, position) => {
        return { kind: "keys-ask", epoch, partition, isKept, position, under };
      },
      take: (told) => union.add(told),
    });
  }
}

function neededOf(r: Exclude<Level, "default">, owners: readonly NodeId[]): number {
  return levelCount(r, owners.length) ?? owners.length;
}

function unreadOf(answers: readonly (Unread | undefined)[]): readonly Unread[] {
  return answers.filter((answer) => answer !== undefined);
}

function tooFew(
  { partition }: KeyRange,
  owners: readonly NodeId[],
  unread: readonly Unread[],
): ScanFailure {
  const problems = unread.map(({ problem }) => problem).join("; ");
  const detail = `keys of partition ${partition} may be missing: ${problems}`;
  // So many nodes hold a write, so one of them is among all others.
  const needed = owners.length - (owners.length >> 1);
  const got = Math.max(0, owners.length - unread.length);
  return new ScanFailure(failed("QUORUM_NOT_MET", detail, { needed, got }));
}
