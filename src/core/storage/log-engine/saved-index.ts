/**
 * The saved index: a copy of the in-memory index that a clean close writes, so that the next
 * recovery need not insert every key again. It is only a cache. Recovery rebuilds the index unless
 * the file is intact, describes exactly the log that it finds, and that log shows no damage.
 *
 * The file is a stream of arrays (see `SavedArrays`), cut into chunks. The checksum of a chunk
 * covers all chunks before it, so the file needs no sync: a crash leaves it complete or invalid.
 * See `docs/internals/formats/log-engine.md`.
 */
import { ByteReader, ByteWriter, bytesEqual, EMPTY_BYTES } from "../../base/bytes.ts";
import { crc32c } from "../../base/hashes/crc32c.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../disk.ts";
import { loadNumbers, type SavedArrays, saveNumbers } from "../saved-arrays.ts";
import type { WorkCount } from "../sort-keys.ts";
import type { SlicedTask } from "./disk-task.ts";
import { KeyIndex } from "./key-index.ts";
import type { LogEngineOptions } from "./options.ts";
import { encodeManifest, type SegmentManifest } from "./manifest.ts";
import { encodeSegmentHeader, Segment, SEGMENT_HEADER_BYTES, segmentFile } from "./segment.ts";
import { SegmentReader } from "./segment-reader.ts";
import { Segments } from "./segments.ts";

export const SAVED_INDEX_FILE = "index";
/** It is stored in the machine's byte order, so a file in the other order has another version. */
const SAVED_INDEX_VERSION = 2;
const CHECKSUM_BYTES = 4;
const SEGMENT_TAIL_BYTES = 4096;

export interface IndexedSegments {
  readonly segments: Segments;
  readonly index: KeyIndex;
  /** The sequence number of the last record. */
  readonly sequence: number;
}

/**
 * Call this once `manifest` is saved and nothing more is appended to the log. If the index does not
 * fit on the disk, no file is left and the result is "full".
 */
export function* saveIndex(
  disk: Disk,
  options: LogEngineOptions,
  manifest: SegmentManifest,
  log: IndexedSegments,
): SlicedTask<AppendResult> {
  if (log.index.keys.count < options.savedIndexKeysMin || !log.index.isSavable) return "done";
  let checksum = 0;
  for (const chunk of chunksOf(arraysOf(disk, manifest, log), options.chunkBytes)) {
    if (typeof chunk === "number") {
      yield chunk;
      continue;
    }
    checksum = crc32c(chunk, 0, chunk.length, checksum);
    const trailer = new ByteWriter(CHECKSUM_BYTES);
    trailer.u32(checksum);
    // A read may find a damaged row meanwhile. The node identity is written next, and needs space.
    const canAppend = log.index.isSavable && (disk.freeBytes?.() ?? Infinity) > 2 * chunk.length;
    const result = canAppend
      ? yield (done) => disk.append(SAVED_INDEX_FILE, [chunk, trailer.bytes], done)
      : "full";
    if (result === "done") continue;
    const removed = yield (done) => disk.remove(SAVED_INDEX_FILE, 0, done);
    return removed === "done" ? result : removed;
  }
  return "done";
}

/**
 * Returns undefined if the index must be rebuilt. `files` has the length of each file, and
 * `progress` counts the bytes that are loaded.
 */
export function* loadIndex(
  disk: Disk,
  options: LogEngineOptions,
  manifest: SegmentManifest,
  files: ReadonlyMap<string, number>,
  progress: WorkCount,
): SlicedTask<IndexedSegments | undefined> {
  if (!files.has(SAVED_INDEX_FILE)) return undefined;
  const reader = new ChunkReader(disk, options.chunkBytes);
  const loading = load(disk, options, manifest);
  let step = loading.next();
  for (; step.done !== true; step = loading.next()) {
    if (typeof step.value === "number") yield step.value;
    else if (!(yield* reader.fill(bytesOf(step.value)))) return undefined;
    else progress.done += step.value.byteLength;
  }
  for (const segment of step.value?.segments ?? []) {
    if (files.get(segment.file) !== segment.end) return undefined;
    segment.isIndexed &&= files.has(segment.indexFile);
    if (!(yield* isIntact(disk, manifest.store, segment))) return undefined;
  }
  return step.value;
}

function* arraysOf(disk: Disk, manifest: SegmentManifest, log: IndexedSegments): SavedArrays {
  yield* describeLog(disk, manifest);
  for (const { number } of manifest.segments) {
    const { liveBytes, removalBytes, isIndexed } = log.segments.get(number);
    yield saveNumbers(liveBytes, removalBytes, Number(isIndexed));
  }
  yield saveNumbers(log.sequence);
  yield* log.index.save();
}

function* load(
  disk: Disk,
  { hashSecret, deadEntriesMin }: LogEngineOptions,
  manifest: SegmentManifest,
): SavedArrays<IndexedSegments | undefined> {
  for (const expected of describeLog(disk, manifest)) {
    const saved = new Uint8Array(expected.byteLength);
    yield saved;
    if (!bytesEqual(saved, bytesOf(expected))) return undefined;
  }
  const segments = new Segments();
  for (const { number, first, isSealed, bytes } of manifest.segments) {
    const saved = yield* loadNumbers("liveBytes", "removalBytes", "isIndexed");
    const segment = new Segment(number, first);
    segment.isCreated = true;
    segment.isSealed = isSealed;
    segment.end = bytes;
    segment.liveBytes = saved.liveBytes;
    segment.removalBytes = saved.removalBytes;
    segment.isIndexed = saved.isIndexed === 1;
    segments.add(segment);
  }
  const { sequence } = yield* loadNumbers("sequence");
  const index = new KeyIndex(hashSecret, segments, deadEntriesMin);
  yield* index.load();
  return { segments, index, sequence };
}

/**
 * Identifies the state of the log. Two copies of a store can reach equal manifests by different
 * writes, so the description includes a checksum of the end of each segment.
 */
function describeLog(disk: Disk, manifest: SegmentManifest): readonly ArrayBufferView[] {
  const checksums = manifest.segments.map(({ number, bytes }) => {
    const from = Math.max(0, bytes - SEGMENT_TAIL_BYTES);
    const tail = disk.read(segmentFile(number), from, bytes - from);
    return tail === UNREADABLE ? -1 : crc32c(tail, 0, tail.length, 0);
  });
  return [saveNumbers(SAVED_INDEX_VERSION), encodeManifest(manifest), new Float64Array(checksums)];
}

/** Checks what a rebuild would: the header of a segment, and its records if it has no index. */
function* isIntact(disk: Disk, store: Uint8Array, segment: Segment): SlicedTask<boolean> {
  const header = disk.read(segment.file, 0, SEGMENT_HEADER_BYTES);
  const { number, firstSequence: first } = segment;
  const expected = encodeSegmentHeader({ number, first, store });
  if (header === UNREADABLE || !bytesEqual(header, expected)) return false;
  yield SEGMENT_TAIL_BYTES;
  if (segment.isIndexed) return true;
  const reader = new SegmentReader(disk, segment, segment.end);
  for (let found = reader.next(); found !== "end"; found = reader.next()) {
    if (found === "bad" || !reader.isIntact) return false;
    yield reader.header.length;
  }
  return true;
}

/** Copies the arrays into chunks, and passes costs on. Only the last chunk is shorter. */
function* chunksOf(arrays: SavedArrays, chunkBytes: number): Generator<Uint8Array | number, void> {
  // The buffer is reused, because each chunk is written before the next one is requested.
  const chunk = new Uint8Array(chunkBytes);
  let used = 0;
  for (const array of arrays) {
    if (typeof array === "number") {
      yield array;
      continue;
    }
    for (let rest = bytesOf(array); rest.length > 0;) {
      const piece = rest.subarray(0, chunkBytes - used);
      chunk.set(piece, used);
      rest = rest.subarray(piece.length);
      used = (used + piece.length) % chunkBytes;
      yield used === 0 ? chunk : piece.length;
    }
  }
  if (used > 0) yield chunk.subarray(0, used);
}

class ChunkReader {
  readonly #disk: Disk;
  /** A new buffer for each chunk would double the memory that the garbage collector sees grow. */
  readonly #scratch: Uint8Array;
  #offset = 0;
  #checksum = 0;
  /** The unread part of the current chunk. */
  #rest: Uint8Array = EMPTY_BYTES;

  constructor(disk: Disk, chunkBytes: number) {
    this.#disk = disk;
    this.#scratch = new Uint8Array(chunkBytes + CHECKSUM_BYTES);
  }

  /** Fills the array with the next bytes of the stream. Returns false if they are not intact. */
  *fill(target: Uint8Array): SlicedTask<boolean> {
    for (let at = 0; at < target.length;) {
      if (this.#rest.length === 0 && !this.#readChunk()) return false;
      const piece = this.#rest.subarray(0, target.length - at);
      target.set(piece, at);
      at += piece.length;
      this.#rest = this.#rest.subarray(piece.length);
      yield piece.length;
    }
    return true;
  }

  #readChunk(): boolean {
    const bytes = this.#disk.read(
      SAVED_INDEX_FILE,
      this.#offset,
      this.#scratch.length,
      this.#scratch,
    );
    if (bytes === UNREADABLE || bytes.length <= CHECKSUM_BYTES) return false;
    const end = bytes.length - CHECKSUM_BYTES;
    this.#offset += bytes.length;
    this.#checksum = crc32c(bytes, 0, end, this.#checksum);
    this.#rest = bytes.subarray(0, end);
    return new ByteReader(bytes, end).u32() === this.#checksum;
  }
}

function bytesOf({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}
