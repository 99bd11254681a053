/** Checks every object of an archive, and counts the keys as a restore does. */
import type { Archive, DamagedObjectError } from "./archive.ts";
import type { Manifest } from "./manifest.ts";
import { Snapshot, type SnapshotOptions, stateOf } from "./snapshot.ts";

export interface VerifiedBackup {
  readonly manifest: Manifest;
  /** The selected keys in the intact objects, including the expired ones. */
  readonly keys: number;
  readonly expired: number;
  readonly tombstones: number;
  readonly damage: readonly DamagedObjectError["damage"][];
}

/** Rejects with a BackupError if the manifest cannot be read. */
export async function verifyBackup(
  archive: Archive,
  options: SnapshotOptions = {},
): Promise<VerifiedBackup> {
  const damage: DamagedObjectError["damage"][] = [];
  const onDamage = (error: DamagedObjectError): void => void damage.push(error.damage);
  await using snapshot = await Snapshot.load(archive, { ...options, onDamage });
  const counts = { live: 0, expired: 0, tombstone: 0, absent: 0 };
  for await (const saved of snapshot.keys()) counts[stateOf(saved, Date.now())]++;
  const { live, expired, tombstone: tombstones } = counts;
  return { manifest: snapshot.manifest, keys: live + expired, expired, tombstones, damage };
}
