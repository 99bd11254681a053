/**
 * Who owns a partition, as an owner says it in the overlay: for those who hold no layout.
 *
 *     epoch varint │ partitions varint │ count u8 │ node, address (each behind its length) …
 *
 * The layout alone decides who owns what (law 5). This is news of it, like a card in a shop window:
 * an owner puts it up, and again before it expires. Whoever follows an old one asks a node that
 * hands the request on to an owner, or refuses it by name; the epoch of the answer says that there
 * is news. So a wrong notice costs a detour and never a key. Of several notices the one of the
 * latest epoch holds.
 *
 * How many partitions there are stands in each notice: who knows nothing of a cluster but its id
 * reads the one of partition 0, which every cluster has.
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
  /** In which the partition came to these owners. */
  readonly epoch: number;
  /** Of the whole cluster. */
  readonly partitions: number;
  /** The home first. */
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

export function decodeAnnouncement(bytes: Uint8Array): OwnerAnnouncement | undefined {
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
