/**
 * Sealed contexts: the opaque, authenticated form of a causal context that clients receive. Each
 * one is bound to its key.
 *
 *     mac u64 | version u8 | entries (encoded as in a record)
 *     mac = SipHash-2-4 (secret, version, entries, key)
 *
 * A put replaces every value that its context covers. Without the MAC, a client could forge a
 * context that covers everything and delete values unread. A context used with the wrong key would
 * do the same by accident. A token that fails verification is therefore rejected.
 */
import { ByteReader, ByteWriter, allocTransient } from "../../base/bytes.ts";
import { type SipKey, sipHash } from "../../base/hashes/siphash.ts";
import type { CausalContext } from "./context.ts";
import { MAC_BYTES } from "./context-token.ts";
import { entriesBytes, readContext, writeEntries } from "./record-codec.ts";

const VERSION = 1;

/** The context may also be given as its encoded entries. */
export function sealContext(
  secret: SipKey,
  key: string,
  context: CausalContext | Uint8Array,
): Uint8Array {
  const isEncoded = context instanceof Uint8Array;
  const end = MAC_BYTES + 1 + (isEncoded ? context.length : entriesBytes(context));
  const writer = new ByteWriter(allocTransient(end + 2 + key.length));
  writer.u32(0);
  writer.u32(0);
  writer.u8(VERSION);
  if (isEncoded) writer.raw(context);
  else writeEntries(writer, context);
  // The key is authenticated but is not part of the token. It is appended only to compute the MAC.
  writer.binary(key);
  const mac = sipHash(secret, writer.bytes, MAC_BYTES, writer.length);
  writer.patchU32(0, mac.hi);
  writer.patchU32(4, mac.lo);
  return writer.bytes.subarray(0, end);
}

/** The largest context that a node accepts from a client. */
export const CONTEXT_ENTRIES_MAX = 4_096;

/**
 * Verifies a token and returns its context. Returns undefined if it was not sealed with this secret
 * and key, or has more than `entriesMax` entries.
 */
export function openContext(
  secret: SipKey,
  key: string,
  token: Uint8Array,
  entriesMax: number,
): CausalContext | undefined {
  if (token.length < MAC_BYTES + 2) return undefined;
  const writer = new ByteWriter(allocTransient(token.length + 2 + key.length));
  writer.raw(token);
  writer.binary(key);
  const mac = sipHash(secret, writer.bytes, MAC_BYTES, writer.length);
  const reader = new ByteReader(token);
  const high = reader.u32();
  const low = reader.u32();
  if (high !== mac.hi >>> 0 || low !== mac.lo >>> 0) return undefined;
  if (reader.u8() !== VERSION) return undefined;
  const context = readContext(reader, entriesMax);
  return reader.finished ? context : undefined;
}
