/**
 * The copysets that a member has known while its journal was on. A write is in the journals of the
 * owners of its time, so a reader that is behind cannot use the present layout.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { Copyset } from "../model/ring/copysets.ts";
import { checkNodeId, type NodeId } from "../model/node-id.ts";

/** A moment at which the copysets have changed. */
export interface CopysetStep {
  readonly time: number;
  /** The epoch of the member's layout. */
  readonly epoch: number;
}

/** It applies after `from` and up to `until`, which is Infinity for a present one. */
interface DatedCopyset extends Copyset {
  readonly from: number;
  readonly until: number;
}

export interface CopysetHistory {
  /** Oldest first. The history says nothing about the time before them. */
  readonly steps: readonly CopysetStep[];
  readonly sets: readonly DatedCopyset[];
}

export const NO_HISTORY: CopysetHistory = { steps: [], sets: [] };

/** Beyond these, a history forgets its oldest steps. */
const STEPS_MAX = 1_024;
const PAST_SETS_MAX = 4_096;

/** Returns `history` itself if nothing has changed. Otherwise it forgets the time up to `floor`. */
export function withCopysets(
  history: CopysetHistory,
  step: CopysetStep,
  present: readonly Copyset[],
  floor: number,
): CopysetHistory {
  const added = new Map(present.map((set) => [nameOf(set), set]));
  const sets = history.sets.map((set) => {
    return set.until < Infinity || added.delete(nameOf(set)) ? set : { ...set, until: step.time };
  });
  const hasSameSets = added.size === 0 && sets.every((set, at) => set === history.sets[at]);
  if (hasSameSets) return history;
  for (const set of added.values()) sets.push({ ...set, from: step.time, until: Infinity });
  const steps = [...history.steps, step].slice(-STEPS_MAX);
  const ends = sets.map(({ until }) => until).filter(Number.isFinite);
  const excess = ends.sort((left, right) => right - left)[PAST_SETS_MAX] ?? 0;
  const start = Math.max(floor, excess, steps[0]!.time);
  return {
    steps: steps.slice(steps.findLastIndex(({ time }) => time <= start)),
    sets: sets.filter(({ until }) => until > start),
  };
}

/**
 * Returns the copysets just before a time, or undefined if no history covers it. A member that was
 * down or cut off had an old layout, so the one with the latest layout at that time decides.
 */
export function copysetsAt(
  histories: readonly CopysetHistory[],
  at: number,
): readonly Copyset[] | undefined {
  const known = histories.flatMap(({ steps, sets }) => {
    const step = steps.findLast(({ time }) => time < at);
    if (step === undefined) return [];
    return { ...step, sets: sets.filter(({ from, until }) => from < at && until >= at) };
  });
  const [latest] = known.sort((left, right) => right.epoch - left.epoch);
  if (latest === undefined) return undefined;
  // A member that has missed the change to strict quorums still counts its fallbacks.
  const sloppy = known.flatMap(({ sets }) => sets).find(({ isSloppy }) => isSloppy);
  return [...latest.sets.filter(({ isSloppy }) => !isSloppy), ...(sloppy ? [sloppy] : [])];
}

export function encodeHistory({ steps, sets }: CopysetHistory): Uint8Array {
  const writer = new ByteWriter();
  const ids = [...new Set(sets.flatMap(({ members }) => members))];
  const indexes = new Map(ids.map((id, at) => [id, at]));
  writer.varint(ids.length);
  for (const id of ids) writer.binary(id);
  writer.varint(steps.length);
  for (const { time, epoch } of steps) {
    writer.varint(time);
    writer.varint(epoch);
  }
  writer.varint(sets.length);
  for (const { from, until, copies, isSloppy, members } of sets) {
    const head = [from, until < Infinity ? until : 0, copies, Number(isSloppy), members.length];
    for (const number of head) writer.varint(number);
    for (const id of members) writer.varint(indexes.get(id)!);
  }
  return writer.finish();
}

/** Returns `NO_HISTORY` if the bytes are malformed. */
export function decodeHistory(bytes: Uint8Array): CopysetHistory {
  const reader = new ByteReader(bytes);
  const listOf = <T>(read: () => T): T[] => {
    const items: T[] = [];
    for (let left = reader.varint(); left > 0 && !reader.failed; left--) items.push(read());
    return items;
  };
  const ids = listOf(() => reader.binary());
  const steps = listOf(() => ({ time: reader.varint(), epoch: reader.varint() }));
  const sets = listOf(() => ({
    from: reader.varint(),
    until: reader.varint() || Infinity,
    copies: reader.varint(),
    isSloppy: reader.varint() > 0,
    members: listOf(() => (ids[reader.varint()] ?? "") as NodeId),
  }));
  const hasIds = sets.every(({ members }) => members.every((id) => checkNodeId(id) === undefined));
  return reader.finished && hasIds ? { steps, sets } : NO_HISTORY;
}

function nameOf({ members, copies, isSloppy }: Copyset): string {
  return `${copies} ${isSloppy} ${members.join()}`;
}
