/**
 * Overlay ids: one 160-bit space for both nodes and keys.
 *
 *     node "n7"             ──▶ sha256("node/n7")            the first 20 bytes
 *     key  "carts/alice"    ──▶ sha256("key/carts/alice")
 *
 * A node's overlay id is derived from its node id, which the host persists and a certificate can be
 * bound to. Receivers compute the overlay id themselves, so a node cannot claim to be closer to a
 * key than it is. Matching b bits of a chosen key takes about 2^b attempts at a node id. A host
 * without a configured node id uses a random one of 40 hex digits.
 *
 * An id is a binary string with one character per byte, so that a Map compares it by content.
 */
import { assert } from "../base/assert.ts";
import type { Random } from "../base/random.ts";
import { sha256 } from "../base/sha256.ts";
import type { Key } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";

export type OverlayId = string & { readonly __brand: "OverlayId" };

export const OVERLAY_ID_BYTES = 20;
export const OVERLAY_ID_BITS: number = OVERLAY_ID_BYTES * 8;

const HEX = /^[0-9a-f]{40}$/;

export function overlayIdOfNode(node: NodeId): OverlayId {
  return overlayIdOfBytes(sha256(`node/${node}`).subarray(0, OVERLAY_ID_BYTES));
}

export function overlayIdOfKey(key: Key): OverlayId {
  return overlayIdOfBytes(sha256(`key/${key}`).subarray(0, OVERLAY_ID_BYTES));
}

export function randomOverlayId(random: Random): OverlayId {
  return overlayIdOfBytes(Array.from({ length: OVERLAY_ID_BYTES }, () => random.integer(256)));
}

/** Requires exactly 20 bytes. */
export function overlayIdOfBytes(bytes: ArrayLike<number> & Iterable<number>): OverlayId {
  assert(
    bytes.length === OVERLAY_ID_BYTES,
    "an overlay id must have 20 bytes, got {}",
    bytes.length,
  );
  return String.fromCharCode(...bytes) as OverlayId;
}

/** Formats an id as 40 hex digits, for display, files and node ids. */
export function formatOverlayId(id: OverlayId): string {
  return Array.from(id, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");
}

/** The inverse of `formatOverlayId`. Returns undefined for any other text. */
export function parseOverlayId(text: string): OverlayId | undefined {
  if (!HEX.test(text)) return undefined;
  const byteAt = (index: number): number =>
    Number.parseInt(text.slice(index * 2, index * 2 + 2), 16);
  return overlayIdOfBytes(Array.from({ length: OVERLAY_ID_BYTES }, (_, index) => byteAt(index)));
}
