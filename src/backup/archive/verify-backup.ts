/** Checks every object that a restore may need, and counts the keys as a restore does. */
import * as v from "valibot";
import { mapConcurrent } from "../../client/request/map-concurrent.ts";
import { type Archive, DamagedObjectError } from "./archive.ts";
import {
  assertObjectCount,
  listObjects,
  namesOf,
  readBases,
  readPeriods,
  type RecoverablePeriod,
} from "./chains.ts";
import type { Manifest } from "./manifest.ts";
import { CONCURRENT_READS, Snapshot, type SnapshotOptions, stateOf } from "./snapshot.ts";

export interface IntactBackup {
  readonly periods: readonly RecoverablePeriod[];
  /** The base backup and the moment for which the keys were counted. */
  readonly manifest: Manifest;
  readonly momentMs: number | undefined;
  readonly incompleteBuckets: readonly string[];
  /** The selected keys, including the expired ones. */
  readonly keys: number;
  readonly expired: number;
  readonly tombstones: number;
}

export interface DamagedBackup {
  readonly damage: readonly DamagedObjectError["damage"][];
}

/** Rejects with a BackupError if a manifest cannot be read. */
export async function verifyBackup(
  archive: Archive,
  options: SnapshotOptions = {},
): Promise<IntactBackup | DamagedBackup> {
  const unread = await neededNames(archive);
  const total = unread.size;
  const damage: DamagedObjectError["damage"][] = [];
  const onObject = (name: string): void => {
    if (unread.delete(name)) options.onObject?.(name, total);
  };
  const onError = (error: unknown): undefined => {
    if (!(error instanceof DamagedObjectError)) throw error;
    damage.push(error.damage);
    onObject(error.damage.object);
  };
  const counted = await count(archive, { ...options, onObject }).catch(onError);
  const check = (name: string): Promise<void> =>
    readAll(archive, name).then(() => onObject(name), onError);
  await mapConcurrent([...unread], check, CONCURRENT_READS);
  if (counted === undefined) return { damage };
  // A continuous backup may have pruned objects in the meantime.
  const needed = damage.length === 0 ? unread : await neededNames(archive);
  const lasting = damage.filter(({ object }) => needed.has(object));
  if (lasting.length > 0) return { damage: lasting };
  const bases = await readBases(archive, await listObjects(archive));
  return { ...counted, periods: await readPeriods(archive, bases) };
}

async function readAll(archive: Archive, name: string): Promise<void> {
  // The schema keeps nothing of the header in memory.
  const { batches } = await archive.read(name, v.object({}));
  for await (const _ of batches);
}

async function count(
  archive: Archive,
  options: SnapshotOptions,
): Promise<Omit<IntactBackup, "periods">> {
  await using snapshot = await Snapshot.load(archive, options);
  const counts = { live: 0, expired: 0, tombstone: 0, absent: 0 };
  for await (const saved of snapshot.keys()) counts[stateOf(saved, Date.now())]++;
  const { live, expired, tombstone: tombstones } = counts;
  const { manifest, momentMs, incompleteBuckets } = snapshot;
  return { manifest, momentMs, incompleteBuckets, keys: live + expired, expired, tombstones };
}

async function neededNames(archive: Archive): Promise<Set<string>> {
  const names = new Set<string>();
  for (const base of await readBases(archive, await listObjects(archive))) {
    for (const name of namesOf(archive, base, base.chainEnd)) names.add(name);
    assertObjectCount(archive, base, names.size);
  }
  return names;
}
