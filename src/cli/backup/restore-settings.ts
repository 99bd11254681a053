/**
 * Restores the bucket settings of a backup. It runs after the keys are restored, so that a default
 * TTL or a size limit does not alter them on their way in. Only `group` comes first,
 * so that the keys need not move. A bucket that already has keys moves only with `overwrite`.
 */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import {
  Catalogue,
  type CatalogueEntry,
  changedSettings,
  replacementBy,
} from "../../core/model/ring/catalogue.ts";
import { movesKeys } from "../../core/model/ring/groups.ts";
import { configureWithProgress } from "../kv/configure.ts";
import { bucketOf } from "../kv/scan.ts";
import { printStderr } from "../shared/output.ts";

export interface SettingsResult {
  readonly bucket: string;
  /** `changed` means that the cluster has other settings for the bucket, which were kept. */
  readonly result: "restored" | "present" | "changed" | "failed";
  readonly problem?: string;
}

interface SettingsOptions {
  readonly overwrite?: boolean | undefined;
  readonly dryRun?: boolean | undefined;
}

/** A failure is reported by `restoreSettings`, which tries again. */
export async function restorePlacements(
  client: RemoteClient,
  entries: readonly CatalogueEntry[],
  { dryRun }: SettingsOptions,
): Promise<void> {
  for (const [bucket, { group }] of entries) {
    const isPlaced = group !== undefined;
    if (!isPlaced || client.layout().catalogue.get(bucket) !== undefined) continue;
    await restoreBucket(client, [bucket, changedSettings({}, { group })], { dryRun });
  }
}

export async function restoreSettings(
  client: RemoteClient,
  entries: readonly CatalogueEntry[],
  options: SettingsOptions,
): Promise<readonly SettingsResult[]> {
  const results: SettingsResult[] = [];
  // One bucket must give up a Redis database before another one can hold it.
  const rank = ([, { database }]: CatalogueEntry): number => Number(database !== undefined);
  const ordered = entries.toSorted((one, other) => rank(one) - rank(other));
  for (const entry of ordered) results.push(await restoreBucket(client, entry, options));
  return results;
}

async function restoreBucket(
  client: RemoteClient,
  [bucket, saved]: CatalogueEntry,
  { overwrite = false, dryRun = false }: SettingsOptions,
): Promise<SettingsResult> {
  const current = client.layout().catalogue.get(bucket);
  if (JSON.stringify(current) === JSON.stringify(changedSettings(saved, {}))) {
    return { bucket, result: "present" };
  }
  const hasOthers =
    current !== undefined && JSON.stringify(current) !== JSON.stringify({ group: saved.group });
  if (hasOthers && !overwrite) return { bucket, result: "changed" };
  try {
    const target = bucketOf(client, { bucket });
    const group = new Catalogue([[bucket, saved]]).groupOf(bucket);
    const isMove = movesKeys(client.layout().catalogue, bucket, group);
    if (isMove && (await target.keys({ limit: 1 }).toArray()).length > 0) {
      if (!overwrite) return { bucket, result: "changed" };
      printStderr(`the backup's settings ${dryRun ? "would move" : "move"} the keys of ${bucket}`);
    }
    if (dryRun) return { bucket, result: "restored" };
    for (const [name, index] of Object.entries(current?.indexes ?? {})) {
      const isSaved = JSON.stringify(index) === JSON.stringify(saved.indexes?.[name]);
      if (!isSaved) await target.removeIndex(name);
    }
    await configureWithProgress(target, replacementBy(saved));
    return { bucket, result: "restored" };
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    return { bucket, result: "failed", problem: error.message };
  }
}
