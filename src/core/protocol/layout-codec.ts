/**
 * The binary encoding of a layout, used in `layout-response` messages and on disk.
 *
 *     │ epoch │ clusterId │ partitionCount u16 │ count u16 │ nodes │ placement │ ages │
 *     │ removed ids │ age of the voters │ voter sets u8 │ ids of each set │ state u8 │
 *     │ change, if any │ replaced nodes, if any │ catalogue (see `catalogue-codec.ts`) │
 *
 *     node        id · address · weight · zone · region; the last two may have length 0
 *     placement   strategy · replicas u8 · a u8 for each region · width u8 · owners, u16 each
 *     change      placement · stages, u8 each · leaving ids · joining ids · lost ids ·
 *                 its ID · count u16 · amended moves
 *     move        partition u16 · old owners · new owners, each as count u8 · u16 each
 *     ids         count u16 · names
 *
 * The regions are in the order of their names. Each has its own number of replicas, or 0 if it has
 * none. A partition has `width` owners, which are node indexes with the preferred coordinator
 * first. A stage is the progress of one partition's move, and the voters are the members that agree
 * on the next layout. An age is the layout's epoch minus the epoch of a partition or of the voters.
 *
 * The reader allocates a table only if the input is long enough to fill it. `layoutFrom` validates
 * the decoded values.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { LayoutChange, PartitionMove } from "../model/ring/changes/layout-change.ts";
import type { Layout, LayoutData, LayoutNode } from "../model/ring/layout.ts";
import { LAYOUT_NODES_MAX, layoutFrom } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import { ownReplicas, regionNames } from "../model/ring/regions.ts";
import { readCatalogue, writeCatalogue } from "./catalogue-codec.ts";
import { readName, readNameOrNone, readText, writeText } from "../codec/field-codec.ts";

export const ADDRESS_BYTES_MAX = 255;

const INDEX_BYTES = 2;
const STABLE = 0;
const CHANGING = 1;
const PAUSED = 2;
/** These flags are added to the state. */
const SUSPENDED = 4;
const HAS_REPLACED = 8;

/** The owners of all partitions and the settings that chose them, before or after a change. */
type Placement = Pick<LayoutData, "strategy" | "replicas" | "regionReplicas" | "ownerIndexes">;

export function writeLayout(writer: ByteWriter, layout: Layout): void {
  const { epoch, change } = layout;
  writer.varint(epoch);
  writer.binary(layout.clusterId);
  writer.u16(layout.partitionCount);
  writeNodes(writer, layout.nodes);
  writePlacement(writer, layout, layout);
  for (const each of layout.epochs) writer.varint(epoch - each);
  writeIds(writer, layout.removed);
  writer.varint(epoch - layout.votersSince);
  writer.u8(layout.voters.length);
  for (const set of layout.voters) writeIds(writer, set);
  const { isSuspended, replaced } = layout.replacement;
  const flags = (isSuspended ? SUSPENDED : 0) | (replaced.length > 0 ? HAS_REPLACED : 0);
  writer.u8(flags | (change === undefined ? STABLE : change.isPaused ? PAUSED : CHANGING));
  if (change !== undefined) writeChange(writer, layout, change);
  if (replaced.length > 0) writeNodes(writer, replaced);
  writeCatalogue(writer, layout.catalogue);
}

/** Reads all remaining bytes as a layout. Returns undefined if they are malformed. */
export function readLayout(reader: ByteReader): Layout | undefined {
  const epoch = reader.varint();
  const clusterId = readName(reader);
  const partitionCount = reader.u16();
  const nodes = readNodes(reader);
  if (nodes === undefined) return undefined;
  const regions = regionNames(nodes);
  const placement = readPlacement(reader, partitionCount, regions);
  // Each age takes at least one byte, so check the length before allocating the table.
  if (placement === undefined || reader.remaining < partitionCount) return undefined;
  const epochs = new Float64Array(partitionCount);
  for (let i = 0; i < partitionCount; i++) epochs[i] = epoch - reader.varint();
  const removed = readIds(reader);
  const votersSince = epoch - reader.varint();
  const voters: (readonly NodeId[])[] = [];
  for (let left = reader.u8(); left > 0 && !reader.failed; left--) voters.push(readIds(reader));
  const flags = reader.u8();
  const state = flags & ~(SUSPENDED | HAS_REPLACED);
  const change =
    state === STABLE ? undefined : readChange(reader, partitionCount, nodes, state === PAUSED);
  if (state > PAUSED || (state !== STABLE && change === undefined)) return undefined;
  const replaced = (flags & HAS_REPLACED) === 0 ? [] : readNodes(reader);
  if (replaced === undefined || ((flags & HAS_REPLACED) !== 0 && replaced.length === 0)) {
    return undefined;
  }
  const replacement = { isSuspended: (flags & SUSPENDED) !== 0, replaced };
  const catalogue = readCatalogue(reader);
  if (catalogue === undefined || !reader.finished) return undefined;
  const header = { epoch, clusterId, partitionCount, nodes, ...placement, replacement };
  const layout = layoutFrom({ ...header, epochs, removed, voters, votersSince, change, catalogue });
  return "problem" in layout ? undefined : layout;
}

function writeChange(writer: ByteWriter, layout: Layout, change: LayoutChange): void {
  writePlacement(writer, layout, change);
  writer.raw(change.stages);
  writeIds(writer, change.leaving);
  writeIds(writer, change.joining);
  writeIds(writer, change.lost);
  writer.varint(change.id);
  writer.u16(change.amendedMoves.size);
  const indexes = new Map(layout.nodes.map(({ id }, index) => [id, index]));
  for (const [partition, { from, to }] of change.amendedMoves) {
    writer.u16(partition);
    for (const owners of [from, to]) {
      writer.u8(owners.length);
      for (const id of owners) writer.u16(indexes.get(id)!);
    }
  }
}

function readChange(
  reader: ByteReader,
  partitions: number,
  nodes: readonly LayoutNode[],
  isPaused: boolean,
): LayoutChange | undefined {
  const placement = readPlacement(reader, partitions, regionNames(nodes));
  if (placement === undefined) return undefined;
  const stages = new Uint8Array(reader.raw(partitions));
  const leaving = readIds(reader);
  const joining = readIds(reader);
  const lost = readIds(reader);
  const id = reader.varint();
  const readOwners = (): NodeId[] =>
    Array.from({ length: reader.u8() }, () => nodes[reader.u16()]?.id ?? ("" as NodeId));
  const amendedMoves = new Map<number, PartitionMove>();
  for (let left = reader.u16(); left > 0 && !reader.failed; left--) {
    amendedMoves.set(reader.u16(), { from: readOwners(), to: readOwners() });
  }
  return { ...placement, id, stages, amendedMoves, leaving, joining, lost, isPaused };
}

function writePlacement(writer: ByteWriter, layout: Layout, placement: Placement): void {
  writer.binary(placement.strategy);
  writer.u8(placement.replicas);
  for (const region of layout.regions) writer.u8(ownReplicas(placement, region) ?? 0);
  writer.u8(placement.ownerIndexes.length / layout.partitionCount);
  for (const index of placement.ownerIndexes) writer.u16(index);
}

function readPlacement(
  reader: ByteReader,
  partitions: number,
  regions: readonly string[],
): Placement | undefined {
  const strategy = readName(reader);
  const replicas = reader.u8();
  const counts = regions.map((region) => [region, reader.u8()] as const);
  const regionReplicas = Object.fromEntries(counts.filter(([, count]) => count > 0));
  const entries = partitions * reader.u8();
  if (reader.failed || reader.remaining < entries * INDEX_BYTES) return undefined;
  const ownerIndexes = new Uint16Array(entries);
  for (let entry = 0; entry < entries; entry++) ownerIndexes[entry] = reader.u16();
  return { strategy, replicas, regionReplicas, ownerIndexes };
}

function writeIds(writer: ByteWriter, ids: readonly NodeId[]): void {
  writer.u16(ids.length);
  for (const id of ids) writer.binary(id);
}

function readIds(reader: ByteReader): readonly NodeId[] {
  const ids: NodeId[] = [];
  for (let left = reader.u16(); left > 0 && !reader.failed; left--) {
    ids.push(readName(reader) as NodeId);
  }
  return ids;
}

function writeNodes(writer: ByteWriter, nodes: readonly LayoutNode[]): void {
  writer.u16(nodes.length);
  for (const node of nodes) {
    writer.binary(node.id);
    writeText(writer, node.address, ADDRESS_BYTES_MAX);
    writer.varint(node.weight);
    writer.binary(node.zone);
    writer.binary(node.region ?? "");
  }
}

function readNodes(reader: ByteReader): readonly LayoutNode[] | undefined {
  const count = reader.u16();
  if (count > LAYOUT_NODES_MAX) return undefined;
  const nodes: LayoutNode[] = [];
  for (let i = 0; i < count; i++) {
    const id = readName(reader) as NodeId;
    const address = readText(reader, ADDRESS_BYTES_MAX);
    const weight = reader.varint();
    const zone = readNameOrNone(reader);
    const region = readNameOrNone(reader) || undefined;
    if (reader.failed) return undefined;
    nodes.push({ id, address, weight, zone, region });
  }
  return nodes;
}
