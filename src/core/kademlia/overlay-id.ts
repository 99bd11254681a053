/**
 * Places in the overlay: 160 bits, the same space for nodes and for keys.
 *
 *     node "n7"             ──▶ sha256("node/n7")            its first 20 bytes
 *     key  "carts/alice"    ──▶ sha256("key/carts/alice")
 *
 * A node's place follows from its node id, which the host persists and a certificate can be bound
 * to. So places are never sent along with nodes: whoever reads a name computes the place, and
 * nobody can claim to be closer to a key than it is. To sit next to a chosen key one has to try
 * names, and 2^b of them for b bits. (A host without a node id draws a `randomOverlayId`, persists
 * what `showOverlayId` says, and that is its node id.)
 *
 * An id is a binary string of 20 characters, one for each byte: the one byte sequence that a Map
 * compares by content.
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

/** Of exactly 20 bytes. */
export function overlayIdOfBytes(bytes: ArrayLike<number> & Iterable<number>): OverlayId {
  assert(bytes.length === OVERLAY_ID_BYTES, "an overlay id of {} bytes", bytes.length);
  return String.fromCharCode(...bytes) as OverlayId;
}

/** 40 hexadecimal digits: for people, files and names. */
export function formatOverlayId(id: OverlayId): string {
  return Array.from(id, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");
}

/** The id that `showOverlayId` has shown so; undefined for any other text. */
export function parseOverlayId(text: string): OverlayId | undefined {
  if (!HEX.test(text)) return undefined;
  const byteAt = (index: number): number =>
    Number.parseInt(text.slice(index * 2, index * 2 + 2), 16);
  return overlayIdOfBytes(Array.from({ length: OVERLAY_ID_BYTES }, (_, index) => byteAt(index)));
}
