/** Reads each replica's copy of a key and compares the copies, without repairing them. */
import { readCopy, readReplica, type StoredCopy } from "./read-replica.ts";
import type { RowBackend } from "./row-backend.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { chunkPrefix, type Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { LISTED_ROWS_MAX } from "../../core/storage/key-listing.ts";
import { dataTypeOf, hasMarker } from "../../core/model/crdt/data-type.ts";

export interface ReplicaCopy {
  readonly node: string;
  /** The node becomes a replica when the layout change in progress completes. */
  readonly isPending: boolean;
  readonly state: "live" | "tombstone" | "expired" | "absent" | "damaged" | "unavailable";
  /** Whether the copy includes every write that the other responding replicas have. */
  readonly isCurrent: boolean;
  /** Set if the copy is readable. It is empty in the state `absent`. */
  readonly record?: CausalRecord;
  /** Set for a large collection. `isCurrent` includes the chunks that were compared. */
  readonly chunks?: {
    readonly compared: number;
    /** The chunks that are damaged, or that lack a write which another replica has. */
    readonly behind: number;
    /** Whether the collection has further chunks. */
    readonly isPartial: boolean;
  };
  /** Set in the state `unavailable`. */
  readonly problem?: string;
}

type ComparedCopy = Omit<ReplicaCopy, "node" | "isPending">;

interface ChunkListing {
  /** The metadata of each chunk, or undefined if it is damaged. */
  readonly records: ReadonlyMap<Key, CausalRecord | undefined>;
  /** The last chunk that was listed, if the replica may have more. */
  readonly end: Key | undefined;
  readonly problem: string | undefined;
}

const REPLICA_TIMEOUT_MS = 1_500;
const CHUNKS_MAX = 2_000;

/** `hinted` has the writes that are stored as hints, which a current copy must include too. */
export async function compareCopies(
  rows: RowBackend,
  key: Key,
  timeoutMs: number = REPLICA_TIMEOUT_MS,
  hinted: CausalRecord = EMPTY_RECORD,
): Promise<readonly ReplicaCopy[]> {
  const layout = rows.layout();
  const { owners, all } = layout.holders(layout.partitioner.of(key));
  const copies = await Promise.all(all.map((node) => readCopy(rows, node, key, timeoutMs)));
  let compared = compareRecords(copies, hinted);
  if (compared.some(({ state, record }) => state === "live" && hasMarker(record!))) {
    const listings = await Promise.all(all.map((node) => listChunks(rows, node, key, timeoutMs)));
    compared = compareChunks(compared, listings);
  }
  return all.map((node, at) => ({ node, isPending: !owners.includes(node), ...compared[at]! }));
}

function compareRecords(
  copies: readonly StoredCopy[],
  hinted: CausalRecord,
): readonly ComparedCopy[] {
  const records = copies.map((copy) => {
    if (copy.kind === "stored") return decodeRecord(copy.bytes);
    return copy.kind === "absent" ? EMPTY_RECORD : undefined;
  });
  let merged = hinted;
  for (const record of records) merged = merged.join(record ?? EMPTY_RECORD);
  return records.map((record, at) => {
    if (record === undefined) return unreadable(copies[at]!);
    const isCurrent = record.absorbs(merged);
    if (record.context.length === 0) return { state: "absent", isCurrent, record };
    if (record.isTombstone) return { state: "tombstone", isCurrent, record };
    if (dataTypeOf(record, Date.now()) === undefined) {
      return { state: "expired", isCurrent, record };
    }
    return { state: "live", isCurrent, record };
  });
}

async function listChunks(
  rows: RowBackend,
  node: NodeId,
  key: Key,
  timeoutMs: number,
): Promise<ChunkListing> {
  const partition = rows.layout().partitioner.of(key);
  const query = {
    partitions: [partition],
    isHinted: false,
    withTuples: false,
    withValues: false,
    prefix: chunkPrefix(key),
    limit: LISTED_ROWS_MAX,
  };
  const records = new Map<Key, CausalRecord | undefined>();
  let end: Key | undefined;
  const failure = await readReplica(rows, node, {
    timeoutMs,
    nextRequest: (epoch, position) => ({ kind: "keys-request", epoch, position, ...query }),
    onSlice: (slice) => {
      for (const chunk of slice.records) records.set(chunk.key, decodeRecord(chunk.record));
      for (const chunk of slice.damaged) records.set(chunk, undefined);
    },
    stopsAfter: (slice) => {
      if (records.size >= CHUNKS_MAX && slice.next.length > 0) end = slice.records.at(-1)?.key;
      return end !== undefined;
    },
  });
  return { records, end, problem: failure?.problem };
}

/** Compares the chunks up to the end of the listing that ends first. */
function compareChunks(
  headers: readonly ComparedCopy[],
  listings: readonly ChunkListing[],
): readonly ComparedCopy[] {
  const [end] = listings.flatMap((listing) => listing.end ?? []).sort();
  const merged = new Map<Key, CausalRecord>();
  for (const { records } of listings) {
    for (const [key, record = EMPTY_RECORD] of records) {
      if (end === undefined || key <= end) merged.set(key, record.join(merged.get(key) ?? record));
    }
  }
  return listings.map(({ records, problem }, at) => {
    if (problem !== undefined) return unreadable({ kind: "unavailable", problem });
    const behind = [...merged].filter(([key, record]) => {
      return (records.has(key) ? records.get(key) : EMPTY_RECORD)?.absorbs(record) !== true;
    }).length;
    const header = headers[at]!;
    const chunks = { compared: merged.size, behind, isPartial: end !== undefined };
    return { ...header, isCurrent: header.isCurrent && behind === 0, chunks };
  });
}

function unreadable(copy: StoredCopy): ComparedCopy {
  if (copy.kind !== "unavailable") return { state: "damaged", isCurrent: false };
  return { state: "unavailable", isCurrent: false, problem: copy.problem };
}
