/** Joins a delta into a record in its encoded form (`record-codec.ts`). */
import { allocTransient, ByteReader, ByteWriter, varintBytes } from "../../base/bytes.ts";
import { type Actor, compareActors } from "./actor.ts";
import { type CausalContext, contains, descends, joinContexts } from "./context.ts";
import {
  ENTRIES_MAX,
  entriesBytes,
  EXTENDED_VERSION,
  flagOf,
  readContext,
  RECORD_VERSION,
  writeEntries,
} from "./record-codec.ts";
import { type CausalRecord, type Dot, KEY_TTL, MARKER } from "./record.ts";

/** The result of `joinEncoded`. */
export interface EncodedJoin {
  readonly bytes: Uint8Array;
  /** The context of the result, and that of the encoded record before the join. */
  readonly context: CausalContext;
  readonly before: CausalContext;
  /** Whether the result equals the delta. */
  readonly isDelta: boolean;
}

/** Collects the dots of a join in order, and then writes the record. */
class JoinWriter {
  readonly #dots: ByteWriter = new ByteWriter();
  /** Two entries for each run of payloads: its start and end in the stored bytes, or a new dot. */
  readonly #runs: (number | Dot)[] = [];
  #context: CausalContext = [];
  #entry = 0;
  #payloadBytes = 0;
  #flags = 0;
  #isExtended = false;
  count = 0;

  begin(context: CausalContext): void {
    this.#dots.reset();
    this.#context = context;
    this.#runs.length = this.#entry = this.#payloadBytes = this.#flags = this.count = 0;
    this.#isExtended = false;
  }

  addHead(actor: Actor, n: number, kind: number): void {
    while (compareActors(this.#context[this.#entry]!, actor) !== 0) this.#entry++;
    this.#dots.varint(this.#entry);
    this.#dots.varint(n);
    this.#dots.u8(kind);
    this.count++;
    this.#flags |= flagOf(kind);
    this.#isExtended ||= kind === KEY_TTL || kind === MARKER;
  }

  addNew(dot: Dot): void {
    this.addHead(dot, dot.n, dot.kind);
    this.#dots.binary(dot.path);
    this.#runs.push(dot, 0);
    this.#payloadBytes += varintBytes(dot.payload.length) + dot.payload.length;
  }

  addStoredPath(bytes: Uint8Array, start: number, end: number): void {
    const dots = this.#dots;
    dots.reserve(end - start);
    const target = dots.bytes;
    for (let from = start, to = dots.length; from < end;) target[to++] = bytes[from++]!;
    dots.length += end - start;
  }

  addStoredPayload(start: number, end: number): void {
    const runs = this.#runs;
    if (runs.length > 0 && runs[runs.length - 1] === start) runs[runs.length - 1] = end;
    else runs.push(start, end);
    this.#payloadBytes += end - start;
  }

  /** Returns `start` zeros and the record. */
  finish(stored: Uint8Array, start: number): Uint8Array {
    const [dots, runs, isExtended] = [this.#dots, this.#runs, this.#isExtended];
    const size =
      entriesBytes(this.#context) + varintBytes(this.count) + dots.length + (isExtended ? 2 : 0);
    const bytes = start + 1 + varintBytes(size) + size + this.#payloadBytes;
    const writer = new ByteWriter(allocTransient(bytes));
    writer.length = start;
    writer.u8(isExtended ? EXTENDED_VERSION : RECORD_VERSION);
    writer.varint(size);
    writeEntries(writer, this.#context);
    writer.varint(this.count);
    writer.raw(dots.view());
    if (isExtended) {
      writer.varint(0);
      writer.u8(this.#flags);
    }
    for (let i = 0; i < runs.length; i += 2) {
      const run = runs[i]!;
      if (typeof run === "number") writer.raw(stored.subarray(run, runs[i + 1] as number));
      else writer.blob(run.payload);
    }
    runs.length = 0;
    return writer.finishExact();
  }
}

// All calls of `joinEncoded` share this, because it runs for every row on every replica.
const JOIN_WRITER = new JoinWriter();

/**
 * Joins a delta into the encoded record at offset `start`, without creating objects for its dots.
 * The result follows `start` zeros. Returns undefined if either side has counter resets or the
 * bytes are malformed, and the caller then decodes them.
 */
export function joinEncoded(
  bytes: Uint8Array,
  start: number,
  delta: CausalRecord,
): EncodedJoin | undefined {
  const reader = new ByteReader(bytes, start);
  const version = reader.u8();
  const identityBytes = reader.varint();
  const identityEnd = reader.offset + identityBytes;
  const before = readContext(reader, ENTRIES_MAX);
  if (!before || identityEnd > bytes.length || delta.resets.length > 0) return undefined;
  const context = joinContexts(before, delta.context);
  const payloads = new ByteReader(bytes, identityEnd);
  const added = delta.dots;
  const joined = JOIN_WRITER;
  joined.begin(context);
  let next = 0;
  let keepsStored = false;
  for (let left = reader.varint(), lastEntry = 0; left > 0; left--) {
    const entry = reader.varint();
    const n = reader.varint();
    const kind = reader.u8();
    const pathAt = reader.offset;
    const payloadAt = payloads.offset;
    reader.skip(reader.varint());
    payloads.skip(payloads.varint());
    const actor = before[entry];
    if (reader.failed || actor === undefined || entry < lastEntry) return undefined;
    lastEntry = entry;
    let order = 1;
    for (; next < added.length; next++) {
      const dot = added[next]!;
      if ((order = compareActors(dot, actor) || dot.n - n) >= 0) break;
      if (!contains(before, dot, dot.n)) joined.addNew(dot);
    }
    if (order === 0) next++;
    else if (contains(delta.context, actor, n)) continue;
    keepsStored = true;
    joined.addHead(actor, n, kind);
    joined.addStoredPath(bytes, pathAt, reader.offset);
    joined.addStoredPayload(payloadAt, payloads.offset);
  }
  for (; next < added.length; next++) {
    if (!contains(before, added[next]!, added[next]!.n)) joined.addNew(added[next]!);
  }
  // The extension must have no resets, and its flags follow.
  if (version === EXTENDED_VERSION && reader.u8() === 0) reader.u8();
  else if (version !== RECORD_VERSION) return undefined;
  if (reader.failed || reader.offset !== identityEnd || !payloads.finished) return undefined;
  const isDelta = !keepsStored && joined.count === added.length && descends(delta.context, before);
  return { bytes: joined.finish(bytes, start), context, before, isDelta };
}
