/**
 * The backup manifest, which describes the source cluster and the expected content of the data
 * files. A directory without a manifest is not a backup.
 *
 *     {"backup":{ … },"crc32c":"9a8b7c6d"}
 *
 * It is JSON so that people and scripts can read it. The checksum covers the exact bytes of the
 * inner document, so even reformatting the file is detected.
 */
import * as v from "valibot";
import { crc32c } from "../../../core/base/crc32c.ts";
import { fromBinary, toBinary, utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import { bucketOf, isOrdered, type Key, userKeyOf } from "../../../core/model/ring/key.ts";
import { nodeOf } from "../../../core/model/ring/node-id.ts";
import { checkPartitionCount } from "../../../core/model/ring/slot.ts";
import {
  type CatalogueEntry,
  changedSettings,
  checkCatalogue,
} from "../../../core/model/ring/catalogue.ts";
import { BUCKET_SETTINGS_CHANGE } from "../../../net/admin-methods.ts";
import { formatUserKey } from "../../../core/model/ring/tuple.ts";
import { BACKUP_VERSION } from "./backup-format.ts";

export const MANIFEST_NAME = "manifest.json";
export const MANIFEST_BYTES_MAX: number = 64 * 1024 * 1024;
/** The maximum number of unreadable rows that a manifest lists. */
export const DAMAGED_LISTED_MAX = 1_000;

export interface BackedUpNode {
  readonly id: string;
  readonly address: string;
  /** Absent in a cluster without regions. */
  readonly region?: string;
  /** False if any request to the node got no response. */
  readonly reached: boolean;
  /**
   * Storage problems that the node found at startup. Empty if there were none or they are unknown.
   */
  readonly findings: string;
}

export interface BackedUpCluster {
  readonly id: string;
  readonly epoch: number;
  readonly strategy: string;
  /** The number of replicas of a key, in all regions together. */
  readonly replicas: number;
  /** The number of replicas in each region. Absent unless there are several regions. */
  readonly regions?: Readonly<Record<string, number>>;
  readonly partitions: number;
  readonly nodes: readonly BackedUpNode[];
}

export interface DataFile {
  readonly name: string;
  readonly bytes: number;
  readonly blocks: number;
}

export interface BackedUpPartition {
  readonly partition: number;
  /** The replicas that were read completely. Empty if the partition is missing. */
  readonly read: readonly string[];
  readonly keys: number;
  readonly entries: number;
  readonly bytes: number;
  readonly digest: string;
}

/** A row that a replica could not read. */
export interface DamagedRow {
  readonly node: string;
  readonly partition: number;
  readonly bucket: string;
  readonly key: string;
  readonly encoding: "utf8" | "base64";
  /** True if the backup has another replica's record for the key. */
  readonly isSaved: boolean;
}

export interface Manifest {
  readonly version: number;
  readonly id: string;
  readonly program: string;
  readonly startedAt: string;
  readonly finishedAt: string;
  readonly cluster: BackedUpCluster;
  /** The settings of the declared buckets. It is absent if there are none. */
  readonly buckets?: readonly CatalogueEntry[];
  /** Present if the backup holds only this bucket. */
  readonly bucket?: string;
  readonly owners: "all" | "one";
  readonly complete: boolean;
  readonly files: readonly DataFile[];
  readonly partitions: readonly BackedUpPartition[];
  readonly damaged: { readonly count: number; readonly rows: readonly DamagedRow[] };
}

const COUNT = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
/** Text that is safe to print to a terminal unescaped. */
const PRINTABLE = v.pipe(v.string(), v.regex(/^[\x20-\x7e]*$/));
const HEX = v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/));
const NODE = v.object({
  id: PRINTABLE,
  address: PRINTABLE,
  region: v.exactOptional(PRINTABLE),
  reached: v.boolean(),
  findings: v.string(),
});
const PARTITION = v.object({
  partition: COUNT,
  read: v.array(PRINTABLE),
  keys: COUNT,
  entries: COUNT,
  bytes: COUNT,
  digest: HEX,
});
const ROW = v.object({
  node: PRINTABLE,
  partition: COUNT,
  bucket: PRINTABLE,
  key: v.string(),
  encoding: v.picklist(["utf8", "base64"]),
  isSaved: v.boolean(),
});
const SETTINGS = v.pipe(
  BUCKET_SETTINGS_CHANGE,
  v.transform((fields) => changedSettings({}, fields)),
);
/** The checksum detects only accidental changes, so a manifest is validated as untrusted input. */
const MANIFEST: v.GenericSchema<unknown, Manifest> = v.object({
  version: COUNT,
  id: HEX,
  program: PRINTABLE,
  startedAt: PRINTABLE,
  finishedAt: PRINTABLE,
  cluster: v.object({
    id: PRINTABLE,
    epoch: COUNT,
    strategy: PRINTABLE,
    replicas: COUNT,
    regions: v.exactOptional(v.record(PRINTABLE, COUNT)),
    partitions: COUNT,
    nodes: v.array(NODE),
  }),
  buckets: v.exactOptional(v.array(v.tuple([PRINTABLE, SETTINGS]))),
  bucket: v.exactOptional(PRINTABLE),
  owners: v.picklist(["all", "one"]),
  complete: v.boolean(),
  files: v.array(v.object({ name: PRINTABLE, bytes: COUNT, blocks: COUNT })),
  partitions: v.array(PARTITION),
  damaged: v.object({ count: COUNT, rows: v.array(ROW) }),
});

const ENVELOPE_PREFIX = '{"backup":';
const CHECKSUM_PREFIX = ',"crc32c":"';
const ENVELOPE_SUFFIX = '"}\n';

/** The reason why a manifest was rejected. */
export interface ManifestError {
  readonly problem: string;
  /** True if the manifest is intact but has a version newer than this program supports. */
  readonly isNewer: boolean;
}

export function dataFileName(number: number): string {
  return `data-${String(number).padStart(4, "0")}`;
}

export function encodeManifest(manifest: Manifest): Uint8Array {
  const document = JSON.stringify(manifest);
  return utf8Encode(
    `${ENVELOPE_PREFIX}${document}${CHECKSUM_PREFIX}${checksumOf(document)}${ENVELOPE_SUFFIX}`,
  );
}

/** Returns the validated manifest, or the reason why it is invalid. */
export function decodeManifest(bytes: Uint8Array): Manifest | ManifestError {
  const text = utf8Decode(bytes, 0, bytes.length);
  if (text === undefined || !text.startsWith(ENVELOPE_PREFIX)) {
    return manifestError("not a backup manifest");
  }
  const end = text.lastIndexOf(CHECKSUM_PREFIX);
  if (end < 0) return manifestError("the manifest is truncated");
  const document = text.slice(ENVELOPE_PREFIX.length, end);
  if (text.slice(end) !== `${CHECKSUM_PREFIX}${checksumOf(document)}${ENVELOPE_SUFFIX}`) {
    return manifestError("checksum mismatch");
  }
  const manifest = tryParseJson(document);
  const version = (manifest as Partial<Manifest> | null | undefined)?.version;
  if (typeof version === "number" && version !== BACKUP_VERSION) {
    const supported = `this program reads version ${BACKUP_VERSION}`;
    const problem = `unsupported format version ${version}; ${supported}`;
    return { problem, isNewer: version > BACKUP_VERSION };
  }
  const result = v.safeParse(MANIFEST, manifest, { abortEarly: true });
  if (!result.success) {
    const keys = result.issues[0].path?.map(({ key }) => key) ?? [];
    const steps = keys.map((key) => (typeof key === "number" ? `[${key}]` : `.${String(key)}`));
    return manifestError(`field backup${steps.join("")} is missing or invalid`);
  }
  const problem = checkConsistency(result.output);
  return problem === undefined ? result.output : manifestError(problem);
}

/** Splits a key for display. The user key is text if it is valid UTF-8, and base64 otherwise. */
export function printableKey(key: Key): Pick<DamagedRow, "bucket" | "key" | "encoding"> {
  const bucket = bucketOf(key);
  if (isOrdered(key)) return { bucket, key: formatUserKey(key), encoding: "utf8" };
  const binary = userKeyOf(key);
  const text = fromBinary(binary);
  if (toBinary(text) === binary) return { bucket, key: text, encoding: "utf8" };
  return { bucket, key: Buffer.from(binary, "latin1").toString("base64"), encoding: "base64" };
}

/** Checks that the well-formed fields of a manifest agree with each other. */
function checkConsistency({ cluster, buckets, files, partitions }: Manifest): string | undefined {
  const problem = checkPartitionCount(cluster.partitions) ?? checkCatalogue(buckets ?? []);
  if (problem !== undefined) return problem;
  if (partitions.length !== cluster.partitions) {
    return `the manifest lists ${partitions.length} of ${cluster.partitions} partitions`;
  }
  const misplaced = partitions.findIndex(({ partition }, index) => partition !== index);
  if (misplaced >= 0) return `partition ${misplaced} is out of order`;
  const misnamed = files.findIndex(({ name }, index) => name !== dataFileName(index + 1));
  if (misnamed < 0) return undefined;
  return `file ${misnamed + 1} has the unexpected name ${files[misnamed]!.name}`;
}

function manifestError(problem: string): ManifestError {
  return { problem, isNewer: false };
}

function tryParseJson(document: string): unknown {
  try {
    return JSON.parse(document);
  } catch {
    return undefined;
  }
}

function checksumOf(document: string): string {
  const bytes = utf8Encode(document);
  return crc32c(bytes, 0, bytes.length, 0).toString(16).padStart(8, "0");
}

/** Returns the partitions whose replicas that were read do not overlap every write quorum. */
export function partitionsBelowQuorum({
  cluster,
  partitions,
}: Manifest): readonly BackedUpPartition[] {
  const { size } = new Set(cluster.nodes.map(({ id }) => nodeOf(id)));
  const regionOf = new Map(cluster.nodes.map(({ id, region }) => [id, region]));
  return partitions.filter(({ read }) => {
    const lacks = ([name, replicas]: [string, number]): boolean =>
      2 * read.filter((id) => regionOf.get(id) === name).length <= replicas;
    if (Object.entries(cluster.regions ?? {}).some(lacks)) return true;
    return 2 * read.length <= Math.min(cluster.replicas, size);
  });
}

/** Returns the partitions that were read, but from fewer replicas than the backup requested. */
export function underReadPartitions(manifest: Manifest): number[] {
  const short = manifest.owners === "one" ? [] : partitionsBelowQuorum(manifest);
  return short.filter(({ read }) => read.length > 0).map(({ partition }) => partition);
}

/** Returns true if the backup may lack acknowledged writes because replicas were unavailable. */
export function isIncomplete(manifest: Manifest): boolean {
  return !manifest.complete || underReadPartitions(manifest).length > 0;
}
