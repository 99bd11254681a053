/**
 * Overlay ids: one 160-bit space for nodes, partitions and records.
 *
 *     node "n7"                ──▶ sha256("node/n7")          with its position in 4 of 20 bytes
 *     partition 3 of 16        ──▶ 0011 0000 …                its position in the placement `xor`
 *     record "greeting"        ──▶ sha256("record/greeting")
 *
 * An id is a binary string with one character per byte, so that a Map compares it by content.
 */
import type { Random } from "../base/random.ts";
import { sha256 } from "../base/hashes/sha256.ts";
import { toBinary } from "../base/utf8.ts";
import type { NodeId } from "../model/node-id.ts";

export type OverlayId = string & { readonly __brand: "OverlayId" };

export const OVERLAY_ID_BYTES = 20;
export const OVERLAY_ID_BITS: number = OVERLAY_ID_BYTES * 8;

export function overlayIdOfNode(node: NodeId, position?: number): OverlayId {
  const bytes = sha256(`node/${node}`);
  if (position !== undefined) bytes.set([24, 16, 8, 0].map((shift) => position >>> shift));
  return overlayIdOfBytes(bytes);
}

export function overlayIdOfPartition(partition: number, partitionCount: number): OverlayId {
  const position = partition * (0x1_0000 / partitionCount);
  return overlayIdOfBytes([position >> 8, position & 0xff]);
}

export function overlayIdOfRecord(key: string): OverlayId {
  return overlayIdOfBytes(sha256(toBinary(`record/${key}`)));
}

export function randomOverlayId(random: Random): OverlayId {
  return overlayIdOfBytes(Array.from({ length: OVERLAY_ID_BYTES }, () => random.integer(256)));
}

/** Takes the first 20 bytes, or fills the id with zeros. */
export function overlayIdOfBytes(bytes: ArrayLike<number>): OverlayId {
  const codes = Array.from({ length: OVERLAY_ID_BYTES }, (_, at) => bytes[at] ?? 0);
  return String.fromCharCode(...codes) as OverlayId;
}
