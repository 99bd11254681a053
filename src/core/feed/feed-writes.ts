/** Runs merged entries through a filter, and asks its caller for the versions that it needs. */
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import type { Key } from "../model/ring/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { CommitId } from "../replication/journal/entry.ts";
import type { ChangeFilter, FeedRow, StoredVersions } from "./change-filter.ts";
import type { FeedPosition } from "./cursor.ts";
import type { MergedEntries } from "./journal-merge.ts";
import { type KeyChange, keyChangesOf } from "./key-changes.ts";

/** The rows of one atomic write. */
export interface FeedWrite {
  readonly time: number;
  readonly isExpiry: boolean;
  /** False for a repair or another old entry, which may show what the consumer already has. */
  readonly isFresh: boolean;
  /** Set if the write is a group of a commit log. */
  readonly commit: CommitId | undefined;
  readonly rows: readonly FeedRow[];
  readonly changes: readonly KeyChange[];
  /** Returns a position from which a reader gets this write again, or only the later ones. */
  readonly position: (isDone: boolean) => FeedPosition;
}

/** Yields keys, and must be resumed with their stored versions. */
export function* filterWrites(
  merged: MergedEntries,
  filter: ChangeFilter,
): Generator<readonly Key[], readonly FeedWrite[], StoredVersions> {
  const { entries, replayed } = merged;
  const stored = new Map<Key, CausalRecord>();
  const writes: FeedWrite[] = [];
  for (const entry of replayed) filter.replay(entry);
  let isFirstCheck = true;
  for (const [at, entry] of entries.entries()) {
    const before = filter.snapshot();
    const isRecent = entry.stamp > filter.horizon;
    let rows = filter.filter(entry, stored);
    if (rows === undefined) {
      // The first check covers the later entries too, because each check costs a round trip.
      const checked = isFirstCheck ? entries.slice(at) : [entry];
      isFirstCheck = false;
      const keys = new Set(checked.flatMap((each) => filter.keysToCheck(each)));
      for (const [key, record] of yield [...keys]) stored.set(key, record);
      rows = filter.filter(entry, stored)!;
    }
    if (rows.length === 0) continue;
    const { time, origin, commit } = entry;
    const after = filter.snapshot();
    const isTied = entries[at + 1]?.time === time;
    const position = (isDone: boolean): FeedPosition => {
      return merged.positionAt(isDone && !isTied ? time : time - 1, isDone ? after() : before());
    };
    writes.push({
      time,
      isExpiry: origin === "expiry",
      isFresh: isRecent || commit !== undefined,
      commit,
      rows,
      changes: keyChangesOf(rows),
      position,
    });
  }
  filter.advance(merged.positionAt(Infinity, filter.state).time);
  return writes;
}

/** Merges the metadata that replicas have returned for a key, if they are a majority. */
export function majorityVersion(
  layout: Layout,
  responses: readonly Uint8Array[],
): CausalRecord | undefined {
  if (2 * responses.length <= layout.ownersEach) return undefined;
  return responses.reduce((all, each) => all.join(decodeRecord(each) ?? all), EMPTY_RECORD);
}
