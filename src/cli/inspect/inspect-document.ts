/**
 * Builds the result of `gramme inspect`. `--json` prints this document, and the text report is
 * derived from it. Every field is always present.
 */
import { fromBinary, toBinary } from "../../core/base/utf8.ts";
import { formatActorId } from "../../core/model/causality/actor.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import { bucketOf, isOrdered, type Key, userKeyOf } from "../../core/model/keys/key.ts";
import { FIRST_POSITION } from "../../core/storage/key-table.ts";
import { type KeyIndex, DAMAGED_LENGTH } from "../../core/storage/log-engine/key-index.ts";
import { RECORD_HEADER_BYTES } from "../../core/storage/log-engine/record.ts";
import type { RecoveryFindings } from "../../core/storage/log-engine/recovery.ts";
import type { Segment, SegmentPosition } from "../../core/storage/log-engine/segment.ts";
import type { Segments } from "../../core/storage/log-engine/segments.ts";
import { isBehind, type StoreMark } from "../../core/storage/store-mark.ts";
import type { InspectedSegments, InspectedManifest, InspectedStore } from "./inspect-store.ts";
import { formatUserKey } from "../../core/model/keys/tuple.ts";

export interface StoreDocument {
  readonly directory: string;
  readonly engine: string | null;
  readonly verdict: "good" | "damaged";
  readonly identity: IdentityDocument;
  readonly log: LogEngineDocument | null;
  /** Null without `--keys`, or for an engine other than `log`. */
  readonly keys: readonly KeyDocument[] | null;
}

export interface IdentityDocument {
  readonly state: "found" | "nothing" | "damaged" | "newer";
  readonly clusterId: string | null;
  readonly nodeId: string | null;
  readonly actor: string | null;
  readonly generation: number | null;
  readonly leaseEnd: number | null;
  readonly bootFloor: number | null;
  readonly isClean: boolean | null;
  /** False if the data was restored, in which case the next boot runs the restore check. */
  readonly isVerified: boolean | null;
  /** Whether the identity was written in this directory, as opposed to a copy of it. */
  readonly isOriginalDirectory: boolean | null;
  /** Whether the rows match the identity's store mark. Null if unknown, as with other engines. */
  readonly hasMatchingRows: boolean | null;
}

export interface LogEngineDocument {
  readonly store: string;
  readonly manifests: readonly ManifestDocument[];
  readonly segments: readonly SegmentDocument[];
  readonly totals: TotalsDocument;
  readonly findings: RecoveryFindings;
  readonly loss: SegmentPosition | null;
  /** Null without `--check`. */
  readonly check: CheckDocument | null;
}

interface ManifestDocument {
  readonly file: string;
  readonly state: InspectedManifest["state"];
  readonly generation: number | null;
}

export interface SegmentDocument {
  readonly number: number;
  readonly state: "sealed" | "active";
  readonly bytes: number;
  readonly liveBytes: number;
  /** Null if the count is only available with `--check`. */
  readonly records: number | null;
  readonly keys: number;
  readonly damagedKeys: number;
  readonly first: number;
  readonly isIndexed: boolean;
}

interface TotalsDocument {
  readonly segments: number;
  readonly bytes: number;
  readonly liveBytes: number;
  readonly liveShare: number;
  readonly keys: number;
  readonly keyAndRowBytes: number;
  readonly damagedKeys: number;
}

interface CheckDocument {
  readonly bytes: number;
  readonly records: number;
  readonly damagedRows: number;
  readonly corruptRegions: number;
}

export interface KeyDocument {
  readonly bucket: string;
  readonly key: string;
  readonly encoding: "utf8" | "base64";
  readonly partition: number;
  /** Null if the row is unreadable. */
  readonly rowBytes: number | null;
  readonly segment: number;
  readonly state: "good" | "damaged" | "possibly-stale";
}

export function storeDocument(store: InspectedStore, keysMax: number | undefined): StoreDocument {
  const identity = identityDocument(store);
  const log = store.log === undefined ? null : logDocument(store.log);
  const isDamaged =
    identity.state === "damaged" ||
    (log !== null && (log.loss !== null || log.totals.damagedKeys > 0));
  return {
    directory: store.path,
    engine: store.engine ?? null,
    verdict: isDamaged ? "damaged" : "good",
    identity,
    log,
    keys: keysMax === undefined || store.log === undefined ? null : listKeys(store.log, keysMax),
  };
}

function identityDocument({ stored, fingerprint, log }: InspectedStore): IdentityDocument {
  const found: Partial<NodeIdentity> = stored.kind === "found" ? stored.identity : {};
  const { clusterId, nodeId, actor, generation, leaseEnd, bootFloor, isClean, isVerified } = found;
  return {
    state: stored.kind,
    clusterId: clusterId ?? null,
    nodeId: nodeId ?? null,
    actor: actor === undefined ? null : formatActorId(actor),
    generation: generation ?? null,
    leaseEnd: leaseEnd ?? null,
    bootFloor: bootFloor ?? null,
    isClean: isClean ?? null,
    isVerified: isVerified ?? null,
    isOriginalDirectory:
      found.dirFingerprint === undefined
        ? null
        : found.dirFingerprint === "" || found.dirFingerprint === fingerprint,
    hasMatchingRows: hasMatchingRows(found.rows, log),
  };
}

function hasMatchingRows(
  known: StoreMark | undefined,
  log: InspectedSegments | undefined,
): boolean | null {
  if (known === undefined || log === undefined) return null;
  const { store, sequence: writes } = log.recovered;
  return !isBehind({ store, writes }, known);
}

function logDocument({ recovered, manifests, checks }: InspectedSegments): LogEngineDocument {
  const { store, segments: all, index, findings, sequence } = recovered;
  const counts = countKeys(index, all);
  const list = [...all];
  const segments = list.map((segment, at): SegmentDocument => {
    const { number, isSealed, end, liveBytes: live, firstSequence, isIndexed } = segment;
    const counted = checks?.get(number)?.records;
    // Sequence numbers are skipped after an unreadable segment, so they do not yield a count.
    const isUncertain = all.isBeforeLoss(number, 0);
    return {
      number,
      state: isSealed ? "sealed" : "active",
      bytes: end,
      liveBytes: live,
      records: counted ?? (isUncertain ? null : countRecords(segment, list[at + 1], sequence)),
      ...(counts.get(number) ?? { keys: 0, damagedKeys: 0 }),
      first: firstSequence,
      isIndexed,
    };
  });
  const bytes = sum(segments.map((segment) => segment.bytes));
  const liveBytes = sum(segments.map((segment) => segment.liveBytes));
  return {
    store: Buffer.from(store).toString("hex"),
    manifests: manifests.map(({ generation, ...rest }) => {
      return { ...rest, generation: generation ?? null };
    }),
    segments,
    totals: {
      segments: segments.length,
      bytes,
      liveBytes,
      liveShare: bytes === 0 ? 1 : liveBytes / bytes,
      keys: index.keys.count,
      keyAndRowBytes: index.bytes,
      damagedKeys: sum(segments.map(({ damagedKeys }) => damagedKeys)),
    },
    findings,
    loss: all.loss ?? null,
    check: checks === undefined ? null : checkDocument([...checks.values()]),
  };
}

/**
 * Sequence numbers within a segment are consecutive, so the next segment's first one yields the
 * count.
 */
function countRecords(
  { number, firstSequence }: Segment,
  next: Segment | undefined,
  lastSequence: number,
): number | null {
  if (next === undefined) return Math.max(0, lastSequence + 1 - firstSequence);
  return next.number === number + 1 ? next.firstSequence - firstSequence : null;
}

function countKeys(
  index: KeyIndex,
  segments: Segments,
): ReadonlyMap<number, { keys: number; damagedKeys: number }> {
  const counts = new Map<number, { keys: number; damagedKeys: number }>();
  for (const { number } of segments) counts.set(number, { keys: 0, damagedKeys: 0 });
  for (let partition = 0; partition < index.keys.partitions; partition++) {
    for (const number of keyNumbers(index, partition)) {
      const count = counts.get(index.segmentOf(number))!;
      count.keys++;
      if (index.lengthOf(number) === DAMAGED_LENGTH) count.damagedKeys++;
    }
  }
  return counts;
}

function checkDocument(checks: readonly CheckDocument[]): CheckDocument {
  return {
    bytes: sum(checks.map(({ bytes }) => bytes)),
    records: sum(checks.map(({ records }) => records)),
    damagedRows: sum(checks.map(({ damagedRows }) => damagedRows)),
    corruptRegions: sum(checks.map(({ corruptRegions }) => corruptRegions)),
  };
}

function listKeys({ recovered }: InspectedSegments, keysMax: number): readonly KeyDocument[] {
  const { index, segments } = recovered;
  const { keys } = index;
  const found: KeyDocument[] = [];
  for (let partition = 0; partition < keys.partitions; partition++) {
    const named = keyNumbers(index, partition).map((number) => ({
      number,
      key: keys.keyOf(number),
    }));
    for (const { number } of named.sort((one, other) => (one.key < other.key ? -1 : 1))) {
      if (found.length === keysMax) return found;
      found.push(keyDocument(index, segments, partition, number));
    }
  }
  return found;
}

function keyNumbers({ keys }: KeyIndex, partition: number): number[] {
  const numbers: number[] = [];
  keys.walk(partition, FIRST_POSITION, Infinity, numbers);
  return numbers;
}

function keyDocument(
  index: KeyIndex,
  segments: Segments,
  partition: number,
  number: number,
): KeyDocument {
  const key = index.keys.keyOf(number);
  const segment = index.segmentOf(number);
  const length = index.lengthOf(number);
  const isDamaged = length === DAMAGED_LENGTH;
  const isPossiblyStale = segments.isBeforeLoss(segment, index.offsetOf(number));
  return {
    bucket: bucketOf(key),
    ...userKeyText(key),
    partition,
    rowBytes: isDamaged ? null : length - RECORD_HEADER_BYTES - key.length,
    segment,
    state: isDamaged ? "damaged" : isPossiblyStale ? "possibly-stale" : "good",
  };
}

function userKeyText(key: Key): { readonly key: string; readonly encoding: "utf8" | "base64" } {
  if (isOrdered(key)) return { key: formatUserKey(key), encoding: "utf8" };
  const binary = userKeyOf(key);
  const text = fromBinary(binary);
  if (toBinary(text) === binary) return { key: text, encoding: "utf8" };
  return { key: Buffer.from(binary, "latin1").toString("base64"), encoding: "base64" };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
