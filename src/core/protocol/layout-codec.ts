/**
 * The binary encoding of a layout, used in `layout-response` messages and on disk.
 *
 *     │ epoch │ clusterId │ strategy │ replicas │ partitionCount │ count │ nodes │ owners … │
 *       varint  name        name       u8         u16              u16             u16 each
 *
 *     node      id name · address text · weight varint · zone (a name, or length 0)
 *
 * The owner table has no length prefix. It has min(replicas, nodes) node indexes per partition,
 * with the preferred coordinator first, and trailing bytes are an error. The reader allocates the
 * table only if the input is long enough to fill it. `layoutFrom` validates the decoded values.
 *
 * A layout that has been changed at least once uses an extended form. It has 0x80 added to
 * `replicas`, and these fields replace the owner table:
 *
 *     │ width u8 │ owners, `width` each │ ages: varint each │ count u16 │ removed ids │
 *     │ age of the voters │ voter sets u8 │ count u16 │ ids … │ state: 0, 1 or 2 │
 *     then, for a change that is running (1) or paused (2):
 *     │ strategy │ replicas u8 │ width u8 │ owners │ stages, u8 each │ count u16 │ leaving ids │
 *     │ count u16 │ joining ids │ count u16 │ lost ids │
 *     then, if 0x80 was added to the state: the bucket catalogue (see `catalogue-codec.ts`)
 *
 * A layout with regions has 0x40 added to `replicas`. Each node then ends with the name of its
 * region. The nodes, and the `replicas` of a change, are followed by one u8 for each region, in the
 * order of their names: its own number of replicas, or 0 if it has none.
 *
 * `width` is the number of owners per partition, a stage is the progress of one partition's move,
 * and the voters are the members that agree on the next layout. An age is the layout's epoch minus
 * the epoch of the partition or of the voters.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { LayoutChange } from "../model/ring/layout-change.ts";
import type { Layout, LayoutData, LayoutHeader, LayoutNode } from "../model/ring/layout.ts";
import { LAYOUT_NODES_MAX, layoutFrom } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import {
  ownerCount,
  ownReplicas,
  regionNames,
  type RegionReplicas,
  type Replication,
} from "../model/ring/regions.ts";
import { readCatalogue, writeCatalogue } from "./catalogue-codec.ts";
import { readName, readNameOrNone, readText, writeText } from "./field-codec.ts";

export const ADDRESS_BYTES_MAX = 255;

const INDEX_BYTES = 2;
/** The flag for the extended form. It shares a byte with `replicas`, which is at most 16. */
const EXTENDED = 0x80;
const HAS_REGIONS = 0x40;
const STABLE = 0;
const CHANGING = 1;
const PAUSED = 2;
/** The flag for a layout with declared buckets. It shares a byte with the state. */
const HAS_CATALOGUE = 0x80;

export function writeLayout(writer: ByteWriter, layout: Layout): void {
  const { nodes } = layout;
  writer.varint(layout.epoch);
  writer.binary(layout.clusterId);
  writer.binary(layout.strategy);
  const isPlain = hasNeverChanged(layout);
  writer.u8(
    layout.replicas + (isPlain ? 0 : EXTENDED) + (layout.regions.length > 0 ? HAS_REGIONS : 0),
  );
  writer.u16(layout.partitionCount);
  writeNodes(writer, nodes);
  writeRegionReplicas(writer, layout, layout);
  if (isPlain) for (const index of layout.ownerIndexes) writer.u16(index);
  else writeHistory(writer, layout);
  if (!layout.catalogue.isEmpty) writeCatalogue(writer, layout.catalogue);
}

function hasNeverChanged(layout: Layout): boolean {
  const { epoch, epochs, change, removed } = layout;
  if (change !== undefined || removed.length > 0 || !layout.hasDefaultVoters) return false;
  return layout.catalogue.isEmpty && epochs.every((each) => each === epoch);
}

function writeHistory(writer: ByteWriter, layout: Layout): void {
  const { epoch, epochs, change, removed, partitionCount } = layout;
  writeOwners(writer, layout.ownerIndexes, partitionCount);
  for (const each of epochs) writer.varint(epoch - each);
  writeIds(writer, removed);
  writer.varint(epoch - layout.votersSince);
  writer.u8(layout.voters.length);
  for (const set of layout.voters) writeIds(writer, set);
  const state = change === undefined ? STABLE : change.isPaused ? PAUSED : CHANGING;
  writer.u8(layout.catalogue.isEmpty ? state : state + HAS_CATALOGUE);
  if (change === undefined) return;
  writer.binary(change.strategy);
  writer.u8(change.replicas);
  writeRegionReplicas(writer, layout, change);
  writeOwners(writer, change.ownerIndexes, partitionCount);
  for (const stage of change.stages) writer.u8(stage);
  writeIds(writer, change.leaving);
  writeIds(writer, change.joining);
  writeIds(writer, change.lost);
}

function writeRegionReplicas(writer: ByteWriter, { regions }: Layout, counts: Replication): void {
  for (const region of regions) writer.u8(ownReplicas(counts, region) ?? 0);
}

function readRegionReplicas(reader: ByteReader, regions: readonly string[]): RegionReplicas {
  const counts = regions.map((region) => [region, reader.u8()] as const);
  return Object.fromEntries(counts.filter(([, count]) => count > 0));
}

function writeOwners(writer: ByteWriter, ownerIndexes: Uint16Array, partitions: number): void {
  writer.u8(ownerIndexes.length / partitions);
  for (const index of ownerIndexes) writer.u16(index);
}

function writeIds(writer: ByteWriter, ids: readonly NodeId[]): void {
  writer.u16(ids.length);
  for (const id of ids) writer.binary(id);
}

/** Reads all remaining bytes as a layout. Returns undefined if they are malformed. */
export function readLayout(reader: ByteReader): Layout | undefined {
  const epoch = reader.varint();
  const clusterId = readName(reader);
  const strategy = readName(reader);
  const replicasByte = reader.u8();
  const isPlain = replicasByte < EXTENDED;
  const replicas = replicasByte % HAS_REGIONS;
  const partitionCount = reader.u16();
  const nodes = readNodes(reader, (replicasByte & HAS_REGIONS) !== 0);
  if (nodes === undefined) return undefined;
  const regions = regionNames(nodes);
  const regionReplicas = readRegionReplicas(reader, regions);
  const width = ownerCount(nodes, { replicas, regionReplicas });
  const history = isPlain
    ? { ownerIndexes: readTable(reader, partitionCount * width) }
    : readHistory(reader, epoch, partitionCount, regions);
  if (history?.ownerIndexes === undefined || !reader.finished) return undefined;
  const head = { epoch, clusterId, strategy, replicas, regionReplicas, partitionCount, nodes };
  const layout = layoutFrom({ ...head, ...history, ownerIndexes: history.ownerIndexes });
  if ("problem" in layout) return undefined;
  // Each layout has exactly one valid encoding.
  return isPlain || !hasNeverChanged(layout) ? layout : undefined;
}

type History = Omit<LayoutData, keyof LayoutHeader>;

function readHistory(
  reader: ByteReader,
  epoch: number,
  partitions: number,
  regions: readonly string[],
): History | undefined {
  const ownerIndexes = readOwners(reader, partitions);
  // Each age takes at least one byte, so check the length before allocating the table.
  if (ownerIndexes === undefined || reader.remaining < partitions) return undefined;
  const epochs = new Float64Array(partitions);
  for (let i = 0; i < partitions; i++) epochs[i] = epoch - reader.varint();
  const removed = readIds(reader);
  const votersSince = epoch - reader.varint();
  const voters: (readonly NodeId[])[] = [];
  for (let left = reader.u8(); left > 0 && !reader.failed; left--) voters.push(readIds(reader));
  const stateByte = reader.u8();
  const state = stateByte % HAS_CATALOGUE;
  if (state > PAUSED || reader.failed) return undefined;
  const change =
    state === STABLE ? undefined : readChange(reader, partitions, regions, state === PAUSED);
  if (state !== STABLE && change === undefined) return undefined;
  const history = { ownerIndexes, epochs, removed, voters, votersSince, change };
  if (stateByte < HAS_CATALOGUE) return history;
  const catalogue = readCatalogue(reader);
  return catalogue === undefined ? undefined : { ...history, catalogue };
}

function readChange(
  reader: ByteReader,
  partitions: number,
  regions: readonly string[],
  isPaused: boolean,
): LayoutChange | undefined {
  const strategy = readName(reader);
  const replicas = reader.u8();
  const regionReplicas = readRegionReplicas(reader, regions);
  const ownerIndexes = readOwners(reader, partitions);
  if (ownerIndexes === undefined || reader.remaining < partitions) return undefined;
  const stages = new Uint8Array(partitions);
  for (let i = 0; i < partitions; i++) stages[i] = reader.u8();
  const leaving = readIds(reader);
  const joining = readIds(reader);
  const lost = readIds(reader);
  return {
    strategy,
    replicas,
    regionReplicas,
    ownerIndexes,
    stages,
    leaving,
    joining,
    lost,
    isPaused,
  };
}

function readOwners(reader: ByteReader, partitions: number): Uint16Array | undefined {
  return readTable(reader, partitions * reader.u8());
}

function readTable(reader: ByteReader, entries: number): Uint16Array | undefined {
  if (reader.failed || reader.remaining < entries * INDEX_BYTES) return undefined;
  const table = new Uint16Array(entries);
  for (let entry = 0; entry < entries; entry++) table[entry] = reader.u16();
  return table;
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
    if (node.region !== undefined) writer.binary(node.region);
  }
}

function readNodes(reader: ByteReader, hasRegions: boolean): readonly LayoutNode[] | undefined {
  const count = reader.u16();
  if (count > LAYOUT_NODES_MAX) return undefined;
  const nodes: LayoutNode[] = [];
  for (let i = 0; i < count; i++) {
    const id = readName(reader) as NodeId;
    const address = readText(reader, ADDRESS_BYTES_MAX);
    const weight = reader.varint();
    const zone = readNameOrNone(reader);
    const region = hasRegions ? readName(reader) : undefined;
    if (reader.failed) return undefined;
    nodes.push({ id, address, weight, zone, region });
  }
  return nodes;
}
