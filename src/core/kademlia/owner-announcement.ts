/**
 * The overlay record that lists a partition's owners, for clients that hold no layout.
 *
 *     epoch varint │ partitions varint │ count u8 │ node, address (each length-prefixed) …
 *
 * Only the layout determines ownership; an announcement is a cached copy that owners publish and
 * renew before it expires. With a stale announcement, a client reaches a node that forwards or
 * explicitly rejects the request, and the epoch in the response reveals the change. A stale
 * announcement therefore costs an extra hop but never data. Among siblings, the highest epoch wins.
 *
 * Each announcement includes the partition count. A client that knows only the cluster id starts
 * with partition 0, which always exists.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { Sibling } from "../model/causality/register.ts";
import type { OverlayId } from "./overlay-id.ts";
import { overlayIdOfKey } from "./overlay-id.ts";
import { keyOf } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { checkNodeId } from "../model/ring/node-id.ts";
import { checkPartitionCount } from "../model/ring/slot.ts";

export interface OwnerAddress {
  readonly node: NodeId;
  readonly address: string;
}

export interface OwnerAnnouncement {
  /** The epoch at which these nodes became the partition's owners. */
  readonly epoch: number;
  /** The cluster's partition count. */
  readonly partitions: number;
  /** The preferred coordinator comes first. */
  readonly owners: readonly OwnerAddress[];
}

const BUCKET = "gramme.owners";

export function overlayIdOfPartition(clusterId: string, partition: number): OverlayId {
  return overlayIdOfKey(keyOf(BUCKET, `${clusterId}/${partition}`));
}

export function encodeAnnouncement({ epoch, partitions, owners }: OwnerAnnouncement): Uint8Array {
  const writer = new ByteWriter();
  writer.varint(epoch);
  writer.varint(partitions);
  writer.u8(owners.length);
  for (const { node, address } of owners) {
    writer.binary(node);
    writer.binary(address);
  }
  return writer.finish();
}

function decodeAnnouncement(bytes: Uint8Array): OwnerAnnouncement | undefined {
  const reader = new ByteReader(bytes);
  const epoch = reader.varint();
  const partitions = reader.varint();
  const count = reader.u8();
  const owners: OwnerAddress[] = [];
  for (let i = 0; i < count && !reader.failed; i++) {
    const node = reader.binary();
    const address = reader.binary();
    if (checkNodeId(node) !== undefined) return undefined;
    owners.push({ node: node as NodeId, address });
  }
  const isValid = reader.finished && checkPartitionCount(partitions) === undefined;
  return isValid ? { epoch, partitions, owners } : undefined;
}

export function newestAnnouncement(siblings: readonly Sibling[]): OwnerAnnouncement | undefined {
  let newest: OwnerAnnouncement | undefined;
  for (const { value } of siblings) {
    const announcement = decodeAnnouncement(value);
    if (announcement !== undefined && announcement.epoch > (newest?.epoch ?? -1)) {
      newest = announcement;
    }
  }
  return newest;
}
