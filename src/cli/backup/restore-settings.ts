/**
 * Restores the bucket settings of a backup. The kind, the conflict rule, the quorums and the group
 * come before the keys, because they decide how and where those are written. The other settings
 * follow the keys, so that a size limit or an index does not hold them up. A bucket that already
 * has keys changes its kind or its group only with `overwrite`. A group that the cluster has stays
 * sharded or unsharded, because only `gramme group shard` checks what a change would break.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { BackupError } from "../../backup/storage/backup-error.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import {
  type BucketSettings,
  Catalogue,
  type CatalogueEntry,
  changedSettings,
  removalOf,
  replacementBy,
} from "../../core/model/buckets/catalogue.ts";
import { movesKeys } from "../../core/model/ring/groups.ts";
import {
  isQueue,
  PARTITION_KEY_PATH,
  QUEUE_INDEXES,
} from "../../core/model/buckets/index-definition.ts";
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

const LAYOUT_WAIT_MS = 50;
const LAYOUT_WAITS_MAX = 100;

/** Throws if a bucket cannot get its kind. `restoreSettings` reports the other failures. */
export async function restoreKinds(
  client: RemoteClient,
  entries: readonly CatalogueEntry[],
  options: SettingsOptions,
): Promise<void> {
  if (options.dryRun) return;
  for (const [bucket, inBackup] of entries) {
    const saved = withPresentSharding(client, bucket, inBackup) ?? inBackup;
    const current = client.layout().catalogue.get(bucket) ?? {};
    const first = neededByKeys(saved);
    if (isSame(neededByKeys(current), first)) continue;
    const kind = catalogueWith(bucket, saved).kindOf(bucket);
    const { journal, ttlMs, maxBytes, maxKeys, policy, database } = current;
    // A Dynamo bucket cannot keep a unique index.
    const indexes = kind === "linearizable" ? current.indexes : undefined;
    const kept = { journal, ttlMs, maxBytes, maxKeys, policy, database, indexes };
    const entry = [bucket, changedSettings(first, kept)] as const;
    const { result, problem = "no node has confirmed it" } = await restoreBucket(
      client,
      entry,
      options,
    );
    // The keys follow the kind in this client's layout, which a node sends after the change.
    const hasKind = (): boolean => client.layout().catalogue.kindOf(bucket) === kind;
    for (let waits = 0; result === "restored" && !hasKind() && waits < LAYOUT_WAITS_MAX; waits++) {
      await sleep(LAYOUT_WAIT_MS);
    }
    if (result === "changed" || hasKind()) continue;
    throw new BackupError(
      "unavailable",
      `cannot give bucket ${bucket} the kind ${kind}, so no key was restored: ${problem}`,
      "check gramme status, then try again",
    );
  }
}

/** Returns undefined if the cluster has no bucket in the group of these settings. */
function withPresentSharding(
  client: RemoteClient,
  bucket: string,
  saved: BucketSettings,
): BucketSettings | undefined {
  const { catalogue } = client.layout();
  const group = catalogueWith(bucket, saved).namedGroupOf(bucket);
  const members = group ? catalogue.bucketsOf(group).filter((each) => catalogue.get(each)) : [];
  if (members.length === 0) return undefined;
  const deciding = members.includes(bucket) ? [bucket] : members;
  const sharded = deciding.every((each) => catalogue.isSharded(each));
  const indexes = Object.entries(saved.indexes ?? {}).map(([name, index]) => {
    const { paths } = index;
    return [name, sharded && paths[0] !== PARTITION_KEY_PATH ? { paths } : index] as const;
  });
  return changedSettings({ ...saved, indexes: Object.fromEntries(indexes) }, { sharded });
}

/** A bucket that has keys cannot become a queue, so a queue needs its index first. */
function neededByKeys(settings: BucketSettings): BucketSettings {
  const { kind, conflicts, group, sharded, r, w, quorums, tenantLimit } = settings;
  const indexes = isQueue(settings) ? QUEUE_INDEXES : undefined;
  const needed = { kind, conflicts, group, sharded, r, w, quorums, indexes, tenantLimit };
  return changedSettings({}, needed);
}

function isSame(one: BucketSettings, other: BucketSettings): boolean {
  return JSON.stringify(one) === JSON.stringify(changedSettings(other, {}));
}

function catalogueWith(bucket: string, settings: BucketSettings): Catalogue {
  return Object.keys(settings).length === 0 ? Catalogue.EMPTY : new Catalogue([[bucket, settings]]);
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
  for (const [bucket, saved] of ordered) {
    const { sharded } = withPresentSharding(client, bucket, saved) ?? saved;
    if (sharded !== saved.sharded) {
      const state = sharded ? "sharded, so no index is unique over all its keys" : "not sharded";
      printStderr(`unlike in the backup, the group of bucket ${bucket} is ${state}`);
    }
    results.push(await restoreBucket(client, [bucket, saved], options));
  }
  return results;
}

async function restoreBucket(
  client: RemoteClient,
  [bucket, inBackup]: CatalogueEntry,
  { overwrite = false, dryRun = false }: SettingsOptions,
): Promise<SettingsResult> {
  const { catalogue } = client.layout();
  const adapted = withPresentSharding(client, bucket, inBackup);
  const [current, saved] = [catalogue.get(bucket), adapted ?? inBackup];
  if (isSame(current ?? {}, saved)) return { bucket, result: "present" };
  // Neither `restoreKinds` nor a drop of the bucket leaves settings that differ from the backup.
  const remains = [neededByKeys(saved), changedSettings(saved, removalOf(bucket, saved))];
  const hasOthers = current !== undefined && !remains.some((each) => isSame(current, each));
  if (hasOthers && !overwrite) return { bucket, result: "changed" };
  try {
    const target = bucketOf(client, { bucket });
    const restored = catalogueWith(bucket, saved);
    const isMove =
      restored.kindOf(bucket) !== catalogue.kindOf(bucket) ||
      movesKeys(catalogue, bucket, restored.groupOf(bucket));
    if (isMove && (await target.keys({ limit: 1 }).toArray()).length > 0) {
      if (!overwrite) return { bucket, result: "changed" };
      printStderr(`the backup's settings ${dryRun ? "would move" : "move"} the keys of ${bucket}`);
    }
    if (dryRun) return { bucket, result: "restored" };
    for (const [name, index] of Object.entries(current?.indexes ?? {})) {
      const isSaved = JSON.stringify(index) === JSON.stringify(saved.indexes?.[name]);
      if (!isSaved) await target.configure({ indexes: { [name]: null } });
    }
    // A change that names this setting would cancel or undo a sharding that has begun meanwhile.
    const unnamed = adapted && { sharded: undefined };
    await configureWithProgress(target, { ...replacementBy(saved), ...unnamed });
    return { bucket, result: "restored" };
  } catch (error) {
    if (!GrammeError.is(error)) throw error;
    return { bucket, result: "failed", problem: error.message };
  }
}
