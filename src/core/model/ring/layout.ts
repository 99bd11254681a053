/**
 * The layout: the owners of every partition at one epoch.
 *
 *     partition      0        1        2      ...
 *     owners      [c a d]  [a b d]  [d c b]   ...     preferred coordinator first
 *
 * A layout is immutable. A placement strategy computes it once, and it is then agreed on, stored
 * and distributed. Two nodes with the same epoch and fingerprint agree on every owner. Liveness
 * never affects ownership, so a layout has no information about which nodes are up. Owners are
 * stored as a table of node indexes. Preference lists are built once, and reading one does not
 * allocate.
 *
 * A layout may include a change in progress (see `layout-change.ts`). Each partition has its own
 * epoch, which advances when its owners or stage change. Messages about a key carry the epoch of
 * its partition, so that a step of one partition does not disturb the others.
 *
 * Layouts also arrive from peers and from disk. `layoutFrom` validates such data before using it.
 */
import { assert } from "../../base/assert.ts";
import { hash32, hash32OfString } from "../../base/hashes/hash.ts";
import { Catalogue, checkPlacements, REPLICAS_MAX } from "../buckets/catalogue.ts";
import type { Key } from "../keys/key.ts";
import {
  type PartitionHolders,
  type PartitionMove,
  DRAINING,
  holdersOf,
  type LayoutChange,
  MOVED,
  survivorsOf,
  WAITING,
} from "./changes/layout-change.ts";
import {
  checkNodeId,
  memberName,
  type NodeId,
  nodeName,
  nodeOf,
  unusedNodeId,
  processIndexOf,
} from "../node-id.ts";
import {
  checkRegions,
  formatReplication,
  locationOf,
  ownerCount,
  regionNames,
  type RegionReplicas,
  regionsOf,
  type Replication,
} from "./regions.ts";
import { checkVoters, type LayoutVoters, selectVoters } from "./layout-voters.ts";
import { checkPartitionCount, Partitioner } from "./slot.ts";
import { countProcesses, processIndexFor } from "./processes.ts";

export interface LayoutNode {
  readonly id: NodeId;
  /** The node's address when the layout was created, or empty if it was unknown. */
  readonly address: string;
  /** Capacity relative to other nodes. Twice the weight means twice as many partitions. */
  readonly weight: number;
  /** The failure domain, such as a rack. Nodes without a zone share the zone "". */
  readonly zone: string;
  /** The region, which contains the zone. It is absent in a cluster without regions. */
  readonly region?: string | undefined;
}

/**
 * A layout without its owner table. `nodes` is sorted by id, so that equal layouts have equal
 * encodings.
 */
export interface LayoutHeader extends Replication {
  readonly epoch: number;
  readonly clusterId: string;
  /** The name of the placement strategy that chose the owners. */
  readonly strategy: string;
  readonly partitionCount: number;
  readonly nodes: readonly LayoutNode[];
}

/** The complete data of a layout. `Layout` adds lookup methods. */
export interface LayoutData extends LayoutHeader {
  /**
   * The owner table: for each partition, min(replicas, nodes) indexes into `nodes` per region, with
   * the preferred coordinator first. Joining nodes do not count toward that number.
   */
  readonly ownerIndexes: Uint16Array;
  /** The epoch of each partition. Defaults to the layout's epoch. */
  readonly epochs?: Float64Array | undefined;
  readonly change?: LayoutChange | undefined;
  /**
   * The members that vote on the next layout; `votersSince` is the epoch at which they were set.
   * Defaults to the result of `selectVoters`.
   */
  readonly voters?: LayoutVoters | undefined;
  readonly votersSince?: number | undefined;
  /** The sorted ids of removed members. A later member with the same name gets another id. */
  readonly removed?: readonly NodeId[] | undefined;
  /** The settings of the declared buckets. */
  readonly catalogue?: Catalogue | undefined;
  readonly replacement?: ReplacementState | undefined;
}

/** What a layout records about the automatic replacement of dead nodes. */
export interface ReplacementState {
  /** An operator has suspended all replacements, for maintenance. */
  readonly isSuspended: boolean;
  /**
   * The nodes that the cluster has taken out of its target by itself, oldest first. Unlike those
   * that an operator has removed, they join again when they return.
   */
  readonly replaced: readonly LayoutNode[];
}

export const LAYOUT_NODES_MAX = 1024;
export { REPLICAS_MAX };
/** The limit on old plus new owners of a moving partition (see `checkMove`). */
const HOLDERS_MAX = 31;
export const WEIGHT_MAX = 1_000_000;
const REMOVED_MAX = 16_384;

export class Layout implements LayoutData {
  readonly epoch: number;
  readonly clusterId: string;
  readonly strategy: string;
  readonly replicas: number;
  readonly regionReplicas: RegionReplicas;
  readonly partitionCount: number;
  readonly nodes: readonly LayoutNode[];
  /** The sorted regions of all members, including joining and leaving ones. It may be empty. */
  readonly regions: readonly string[];
  readonly ownerIndexes: Uint16Array;
  readonly epochs: Float64Array;
  readonly change: LayoutChange | undefined;
  readonly voters: LayoutVoters;
  readonly votersSince: number;
  readonly removed: readonly NodeId[];
  readonly catalogue: Catalogue;
  readonly replacement: ReplacementState;
  /** The actual number of owners per partition, which is the row width of `ownerIndexes`. */
  readonly ownersEach: number;
  readonly partitioner: Partitioner;
  /** The number of processes of each node. `nodes` lists every process (see `processes.ts`). */
  readonly processCounts: ReadonlyMap<NodeId, number>;
  /** Built lazily, because many layouts are only forwarded or are already known. */
  #holders: readonly PartitionHolders[] | undefined = undefined;
  readonly #nodeById: ReadonlyMap<NodeId, LayoutNode>;
  #fingerprint: string | undefined = undefined;

  /**
   * Takes trusted data, and fails an assertion if it is invalid. Use `layoutFrom` for other input.
   */
  constructor(data: LayoutData) {
    const problem = checkLayout(data);
    assert(problem === undefined, problem ?? "");
    this.epoch = data.epoch;
    this.clusterId = data.clusterId;
    this.strategy = data.strategy;
    this.replicas = data.replicas;
    this.partitionCount = data.partitionCount;
    this.regionReplicas = { ...data.regionReplicas };
    this.nodes = data.nodes.map(({ id, address, weight, zone, region }) => {
      return { id, address, weight, zone, ...(region !== undefined && { region }) };
    });
    this.regions = regionNames(this.nodes);
    this.ownerIndexes = data.ownerIndexes.slice();
    this.epochs = data.epochs?.slice() ?? new Float64Array(data.partitionCount).fill(data.epoch);
    this.change = data.change === undefined ? undefined : copyOf(data.change);
    this.votersSince = data.votersSince ?? data.epoch;
    this.removed = [...(data.removed ?? [])];
    this.catalogue = data.catalogue ?? Catalogue.EMPTY;
    this.replacement = replacementStateOf(data);
    this.ownersEach = widthOf(data.ownerIndexes, data.partitionCount);
    this.partitioner = new Partitioner(data.partitionCount, this.catalogue);
    this.processCounts = countProcesses(this.nodes);
    this.#nodeById = new Map(this.nodes.map((node) => [node.id, node]));
    this.voters = data.voters ?? [
      selectVoters([...this.#nodeById.keys()], (id) => this.regionOf(id)),
    ];
  }

  /**
   * Returns the preference list of a partition, preferred coordinator first. The array is shared
   * and must not be modified.
   */
  owners(partition: number): readonly NodeId[] {
    return this.holders(partition).owners;
  }

  /**
   * Returns the owners of a partition, and the other nodes that receive its writes while it moves.
   */
  holders(partition: number): PartitionHolders {
    const holders = (this.#holders ??= holdersByPartition(this))[partition];
    assert(holders !== undefined, "the partition must be within the layout");
    return holders;
  }

  /** Returns the owners that the partition will have when the current change completes. */
  nextOwners(partition: number): readonly NodeId[] {
    if (this.change === undefined) return this.owners(partition);
    return ownerListOf(this, this.change.ownerIndexes, partition);
  }

  /** Returns the owners that the partition had when the current change began. */
  initialOwners(partition: number): readonly NodeId[] {
    return ownerListOf(this, this.ownerIndexes, partition);
  }

  moveOf(partition: number): PartitionMove {
    return moveOf(this, partition);
  }

  /** Whether the owners are the minority that remains after the others were declared lost. */
  hasShrunk(partition: number): boolean {
    const { change } = this;
    if (change === undefined || change.lost.length === 0) return false;
    if (change.stages[partition]! >= DRAINING) return false;
    return this.owners(partition).length < this.moveOf(partition).from.length;
  }

  willOwn(node: NodeId, partition: number): boolean {
    const { ownerIndexes } = this.change ?? this;
    const width = widthOf(ownerIndexes, this.partitionCount);
    for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
      if (this.nodes[ownerIndexes[entry]!]!.id === node) return true;
    }
    return false;
  }

  /** Returns the epoch that messages about this partition's keys carry. */
  epochOf(partition: number): number {
    return this.epochs[partition]!;
  }

  ownersOf(key: Key): readonly NodeId[] {
    return this.owners(this.partitioner.of(key));
  }

  /** Returns the owners in a region, or all owners if the region has none. */
  localOwners(partition: number, region: string): readonly NodeId[] {
    const owners = this.owners(partition);
    if (this.regions.length < 2) return owners;
    const local = owners.filter((id) => this.regionOf(id) === region);
    return local.length > 0 ? local : owners;
  }

  isOwner(node: NodeId, partition: number): boolean {
    return this.owners(partition).includes(node);
  }

  isHolder(node: NodeId, partition: number): boolean {
    return this.holders(partition).all.includes(node);
  }

  /** Whether this member is the process that would hold the partition on its node. */
  isProcessFor(id: NodeId, partition: number): boolean {
    const count = this.processCounts.get(nodeOf(id)) ?? 1;
    return processIndexOf(id) === processIndexFor(partition, count);
  }

  node(id: NodeId): LayoutNode | undefined {
    return this.#nodeById.get(id);
  }

  /** Returns "" in a cluster without regions, and for a node that is not a member. */
  regionOf(id: NodeId): string {
    return this.#nodeById.get(id)?.region ?? "";
  }

  /** Returns the member with this name or id. */
  nodeNamed(name: string): LayoutNode | undefined {
    return this.nodes.find(({ id }) => id === name || memberName(id) === name);
  }

  /** Returns the node that had the name of this member, if the cluster has replaced it. */
  replacedNode(member: string): LayoutNode | undefined {
    return this.replacement.replaced.find(({ id }) => nodeName(id) === nodeName(member));
  }

  /** Returns the id of the member with this name, or the id under which the name would join. */
  idForName(name: string): NodeId {
    return this.nodeNamed(name)?.id ?? unusedNodeId(name, this.removed);
  }

  /** Returns a copy with updated addresses. A node keeps its address if `addressOf` returns "". */
  withAddresses(addressOf: (node: NodeId) => string): Layout {
    const nodes = this.nodes.map((node) => {
      const address = addressOf(node.id);
      return address === "" ? node : { ...node, address };
    });
    return new Layout({ ...this.data, nodes });
  }

  /** The layout's data, from which the next layout can be derived. */
  get data(): LayoutData {
    const { epoch, clusterId, strategy, replicas, regionReplicas, partitionCount, nodes } = this;
    const { ownerIndexes, epochs, change, voters, votersSince, removed, catalogue } = this;
    const header = { epoch, clusterId, strategy, replicas, regionReplicas, partitionCount, nodes };
    const members = { voters, votersSince, removed, replacement: this.replacement };
    return { ...header, ownerIndexes, epochs, change, ...members, catalogue };
  }

  /**
   * Returns a hash, as 16 hex digits, of everything except addresses, which do not affect
   * ownership. It detects differences but does not protect against forgery.
   */
  fingerprint(): string {
    this.#fingerprint ??= fingerprintOf(this);
    return this.#fingerprint;
  }
}

/** Validates untrusted data and returns the layout or the problem. */
export function layoutFrom(data: LayoutData): Layout | { readonly problem: string } {
  const problem = checkLayout(data);
  return problem === undefined ? new Layout(data) : { problem };
}

/** Validates a layout before its owners are chosen. Returns an error message or undefined. */
export function checkLayoutHeader(header: LayoutHeader): string | undefined {
  if (!isIntegerIn(header.epoch, 1, Number.MAX_SAFE_INTEGER)) {
    return `the epoch must be an integer of at least 1, got ${header.epoch}`;
  }
  if (!NAME.test(header.clusterId)) return `invalid cluster id ${quote(header.clusterId)}`;
  if (!NAME.test(header.strategy)) return `invalid strategy name ${quote(header.strategy)}`;
  if (!isIntegerIn(header.replicas, 1, REPLICAS_MAX)) {
    return `the number of replicas must be 1 to ${REPLICAS_MAX}, got ${header.replicas}`;
  }
  const { partitionCount, nodes } = header;
  return checkPartitionCount(partitionCount) ?? checkNodes(nodes) ?? checkRegions(nodes, header);
}

export function checkOwnerCount(count: number): string | undefined {
  if (count <= REPLICAS_MAX) return undefined;
  return `a key can have at most ${REPLICAS_MAX} replicas in all regions together, got ${count}`;
}

const NAME = /^[A-Za-z0-9._-]{1,64}$/;
const ZONE = /^[A-Za-z0-9._-]{0,64}$/;
const ADDRESS = /^[\x21-\x7e]{0,255}$/;
const FINGERPRINT_SEED_HIGH = 0x6c61796f;
const FINGERPRINT_SEED_LOW = 0x75742e31;

function widthOf(ownerIndexes: Uint16Array, partitionCount: number): number {
  return ownerIndexes.length / partitionCount;
}

function copyOf(change: LayoutChange): LayoutChange {
  const { ownerIndexes, stages, leaving, joining, lost } = change;
  const tables = { ownerIndexes: ownerIndexes.slice(), stages: stages.slice() };
  const lists = { leaving: [...leaving], joining: [...joining], lost: [...lost] };
  return { ...change, ...tables, ...lists, regionReplicas: { ...change.regionReplicas } };
}

/** Drops the entries of nodes that are in the target again, so that a later removal is final. */
function replacementStateOf(data: LayoutData): ReplacementState {
  const { replacement = { isSuspended: false, replaced: [] }, nodes, change, removed = [] } = data;
  if (replacement.replaced.length === 0) return replacement;
  const members = new Set(nodes.map(({ id }) => nodeName(id)));
  const isOut = (id: NodeId): boolean =>
    (members.has(nodeName(id)) ? (change?.leaving ?? []) : removed).includes(id);
  return { ...replacement, replaced: replacement.replaced.filter(({ id }) => isOut(id)) };
}

function checkLayout(data: LayoutData): string | undefined {
  const { change } = data;
  return (
    checkLayoutHeader(data) ??
    checkTable(data, data, change?.joining ?? []) ??
    checkEpochs(data) ??
    checkRemoved(data) ??
    checkPlacements(data.catalogue ?? Catalogue.EMPTY, data.partitionCount) ??
    (data.voters === undefined
      ? undefined
      : checkVoters(data.voters, new Set(data.nodes.map(({ id }) => id)))) ??
    (change === undefined ? undefined : checkChange(data, change))
  );
}

function checkEpochs(data: LayoutData): string | undefined {
  const { epoch, epochs, partitionCount } = data;
  if (epochs === undefined) return undefined;
  if (epochs.length !== partitionCount) {
    return `expected ${partitionCount} partition epochs, got ${epochs.length}`;
  }
  const { votersSince = epoch } = data;
  if (!isIntegerIn(votersSince, 1, epoch)) {
    return `the epoch of the voters must be 1 to ${epoch}, got ${votersSince}`;
  }
  const bad = epochs.find((each) => !isIntegerIn(each, 1, epoch));
  return bad === undefined
    ? undefined
    : `the epoch of a partition must be 1 to ${epoch}, got ${bad}`;
}

function checkRemoved({ nodes, removed = [] }: LayoutData): string | undefined {
  if (removed.length > REMOVED_MAX) {
    return `a layout can list at most ${REMOVED_MAX} removed nodes, got ${removed.length}`;
  }
  const members = new Set(nodes.map(({ id }) => id));
  let previous = "";
  for (const id of removed) {
    const problem = checkNodeId(id);
    if (problem !== undefined) return problem;
    if (id <= previous) {
      return `removed nodes must be unique and sorted by id, got ${id} after ${previous}`;
    }
    if (members.has(id)) return `${id} was removed and cannot be a member again`;
    previous = id;
  }
  return undefined;
}

function checkChange(data: LayoutData, change: LayoutChange): string | undefined {
  const { strategy, replicas, stages, leaving } = change;
  if (!NAME.test(strategy)) return `invalid strategy name ${quote(strategy)}`;
  if (!isIntegerIn(replicas, 1, REPLICAS_MAX)) {
    return `the number of replicas must be 1 to ${REPLICAS_MAX}, got ${replicas}`;
  }
  if (stages.length !== data.partitionCount) {
    return `expected ${data.partitionCount} partition stages, got ${stages.length}`;
  }
  const bad = stages.find((stage) => stage > MOVED);
  if (bad !== undefined) return `a stage must be ${WAITING} to ${MOVED}, got ${bad}`;
  if (!isIntegerIn(change.id, 1, data.epoch)) {
    return `the ID of a change must be 1 to ${data.epoch}, got ${change.id}`;
  }
  return checkTable(data, change, leaving) ?? checkLost(change) ?? checkMoves(data, change);
}

function checkLost({ lost, leaving }: LayoutChange): string | undefined {
  const staying = lost.find((id) => !leaving.includes(id));
  return staying && `${staying} cannot be declared lost, because it is not leaving`;
}

function checkMoves(data: LayoutData, change: LayoutChange): string | undefined {
  const { amendedMoves, stages, lost } = change;
  const members = new Set(data.nodes.map(({ id }) => id));
  const isValid = (owners: readonly NodeId[]): boolean =>
    isIntegerIn(owners.length, 1, REPLICAS_MAX) &&
    owners.every((id, at) => members.has(id) && owners.indexOf(id) === at);
  for (const [partition, { from, to }] of amendedMoves) {
    if ((stages[partition] ?? MOVED) !== MOVED && isValid(from) && isValid(to)) continue;
    return `partition ${partition} has an invalid move`;
  }
  const isNarrow =
    data.ownerIndexes.length + change.ownerIndexes.length <= HOLDERS_MAX * data.partitionCount;
  for (const partition of isNarrow && lost.length === 0 ? amendedMoves.keys() : stages.keys()) {
    const problem = checkMove(data, change, partition);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** Each holder of a partition needs one bit in a `QuorumTracker`, also in its next move. */
function checkMove(data: LayoutData, change: LayoutChange, partition: number): string | undefined {
  const stage = change.stages[partition]!;
  if (stage === MOVED) return undefined;
  const { from, to } = moveOf(data, partition);
  if (stage < DRAINING && survivorsOf(from, change.lost).length === 0) {
    return `all replicas of partition ${partition} (${from.join(", ")}) are lost`;
  }
  const { size } = new Set([...from, ...to, ...ownerListOf(data, change.ownerIndexes, partition)]);
  if (size <= HOLDERS_MAX) return undefined;
  const problem = `${size} nodes would hold partition ${partition}`;
  return `${problem}, but the limit is ${HOLDERS_MAX}: split the change into smaller ones`;
}

function moveOf(data: LayoutData, partition: number): PartitionMove {
  return (
    data.change?.amendedMoves.get(partition) ?? {
      from: ownerListOf(data, data.ownerIndexes, partition),
      to: ownerListOf(data, (data.change ?? data).ownerIndexes, partition),
    }
  );
}

/**
 * Validates the owner table before or after a change. `excluded` lists the nodes that must own
 * nothing: joining nodes before the change, and leaving nodes after it.
 */
function checkTable(
  data: LayoutData,
  table: Replication & Pick<LayoutData, "ownerIndexes">,
  excluded: readonly NodeId[],
): string | undefined {
  const members = new Set(data.nodes.map(({ id }) => id));
  const nonMember = excluded.find((id) => !members.delete(id));
  if (nonMember !== undefined) {
    return `${nonMember} is not a member, so it cannot be joining or leaving`;
  }
  if (members.size === 0) return "a cluster must have members before and after a change";
  const { ownerIndexes } = table;
  const nodes = data.nodes.filter(({ id }) => members.has(id));
  const width = ownerCount(nodes, table);
  const problem =
    checkRegions(nodes, table) ??
    checkOwnerCount(width) ??
    checkOwners(data, ownerIndexes, width) ??
    checkProcesses(data, ownerIndexes, excluded);
  if (problem !== undefined) return problem;
  const invalidOwner = data.nodes.find(
    ({ id }, index) => !members.has(id) && ownerIndexes.includes(index),
  );
  if (invalidOwner !== undefined) {
    return `${invalidOwner.id} owns a partition before joining or after leaving`;
  }
  // The first region needs no check, because it has the owners that the others leave.
  for (const { name, ownersEach } of regionsOf(nodes, table).slice(1)) {
    const counts = new Uint8Array(data.partitionCount);
    ownerIndexes.forEach((index, entry) => {
      if (data.nodes[index]!.region === name) counts[Math.floor(entry / width)]! += 1;
    });
    const partition = counts.findIndex((count) => count !== ownersEach);
    if (partition >= 0) {
      return `partition ${partition} needs ${ownersEach} owners in region ${name}`;
    }
  }
  return undefined;
}

/** Distinct owners that pass this check are on distinct nodes. */
function checkProcesses(
  { nodes, partitionCount }: LayoutData,
  ownerIndexes: Uint16Array,
  excluded: readonly NodeId[],
): string | undefined {
  const indexes = nodes.map(({ id }) => processIndexOf(id));
  if (indexes.every((index) => index === 0)) return undefined;
  const countOf = countProcesses(nodes);
  const counts = nodes.map(({ id }) => countOf.get(nodeOf(id))!);
  const regions = new Map(nodes.map(({ id, region }) => [id, region]));
  for (const [index, { id, region }] of nodes.entries()) {
    const isApart = excluded.includes(id) !== excluded.includes(nodeOf(id));
    if (isApart || indexes[index]! >= counts[index]!) return `${id} lacks a process of its node`;
    if (region !== regions.get(nodeOf(id))) return `${id} is not in the region of its node`;
  }
  const width = widthOf(ownerIndexes, partitionCount);
  const wrong = ownerIndexes.findIndex((index, entry) => {
    return indexes[index] !== processIndexFor(Math.floor(entry / width), counts[index]!);
  });
  if (wrong < 0) return undefined;
  return `partition ${Math.floor(wrong / width)} belongs to another process of its node`;
}

function checkNodes(nodes: readonly LayoutNode[]): string | undefined {
  if (nodes.length < 1 || nodes.length > LAYOUT_NODES_MAX) {
    return `a layout must have 1 to ${LAYOUT_NODES_MAX} nodes, got ${nodes.length}`;
  }
  let previous = "";
  for (const { id, address, weight, zone } of nodes) {
    const problem = checkNodeId(id);
    if (problem !== undefined) return problem;
    if (id <= previous) return `nodes must be unique and sorted by id, got ${id} after ${previous}`;
    previous = id;
    if (!ADDRESS.test(address)) return `invalid address ${quote(address)} for node ${id}`;
    if (!ZONE.test(zone)) {
      return `invalid zone ${quote(zone)} for node ${id}: use at most 64 of A-Z a-z 0-9 . _ -`;
    }
    if (!isIntegerIn(weight, 1, WEIGHT_MAX)) {
      return `a weight must be an integer from 1 to ${WEIGHT_MAX}, got ${weight} for node ${id}`;
    }
  }
  return undefined;
}

function checkOwners(
  { partitionCount, nodes }: LayoutData,
  ownerIndexes: Uint16Array,
  width: number,
): string | undefined {
  const entries = partitionCount * width;
  if (ownerIndexes.length !== entries) {
    return `the owner table needs ${entries} entries, got ${ownerIndexes.length}`;
  }
  for (let entry = 0; entry < ownerIndexes.length; entry++) {
    const index = ownerIndexes[entry]!;
    if (index >= nodes.length) {
      const partition = Math.floor(entry / width);
      return `an owner index must be below ${nodes.length}, got ${index} in partition ${partition}`;
    }
    for (let earlier = entry - (entry % width); earlier < entry; earlier++) {
      if (ownerIndexes[earlier] === index) {
        return `partition ${Math.floor(entry / width)} names node ${nodes[index]!.id} twice`;
      }
    }
  }
  return undefined;
}

/**
 * Partitions that are not moving and have the same owners share one object, which typically leaves
 * a few dozen objects instead of thousands.
 */
function holdersByPartition(layout: Layout): readonly PartitionHolders[] {
  const { ownerIndexes, change, partitionCount } = layout;
  const shared = new Map<number, PartitionHolders>();
  return Array.from({ length: partitionCount }, (_, partition) => {
    const stage = change?.stages[partition] ?? WAITING;
    const next = change?.ownerIndexes ?? ownerIndexes;
    const name = ownerListKey(layout, stage === MOVED ? next : ownerIndexes, partition);
    const isInTable =
      stage === MOVED || (stage === WAITING && !change?.amendedMoves.has(partition));
    const isShared = isInTable && Number.isSafeInteger(name);
    const known = isShared ? shared.get(name) : undefined;
    if (known !== undefined) return known;
    const { from, to } = moveOf(layout, partition);
    const holders = holdersOf(survivorsOf(from, change?.lost), to, stage);
    if (isShared) shared.set(name, holders);
    return holders;
  });
}

/**
 * Encodes an owner list as a number whose digits are the node indexes. A leading 1 distinguishes
 * lists of different lengths.
 */
function ownerListKey(layout: Layout, ownerIndexes: Uint16Array, partition: number): number {
  const width = widthOf(ownerIndexes, layout.partitionCount);
  let number = 1;
  for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
    number = number * layout.nodes.length + ownerIndexes[entry]!;
  }
  return number;
}

function ownerListOf(
  layout: LayoutHeader,
  ownerIndexes: Uint16Array,
  partition: number,
): readonly NodeId[] {
  const width = widthOf(ownerIndexes, layout.partitionCount);
  const row: NodeId[] = [];
  for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
    row.push(layout.nodes[ownerIndexes[entry]!]!.id);
  }
  return row;
}

/** No field can contain a line break, so joining the fields with line breaks is unambiguous. */
function fingerprintOf(layout: Layout): string {
  const { epoch, clusterId, strategy, partitionCount, nodes } = layout;
  const lines = [`${epoch}`, clusterId, strategy, formatReplication(layout), `${partitionCount}`];
  for (const node of nodes) lines.push(node.id, `${node.weight}`, locationOf(node));
  const { epochs, voters, votersSince, removed, catalogue, change } = layout;
  lines.push(
    epochs.join(),
    voters.join(" "),
    `${votersSince}`,
    removed.join(),
    catalogue.toString(),
  );
  if (change !== undefined) {
    lines.push(change.strategy, formatReplication(change), change.stages.join());
    lines.push(change.ownerIndexes.join(), `${change.isPaused}`, `${change.id}`);
    for (const [partition, { from, to }] of change.amendedMoves) {
      lines.push(`${partition} ${from.join()} ${to.join()}`);
    }
    lines.push(change.leaving.join(), change.joining.join(), change.lost.join());
  }
  const { isSuspended, replaced } = layout.replacement;
  if (isSuspended) lines.push("suspended");
  for (const node of replaced) lines.push(node.id, `${node.weight}`, locationOf(node));
  const text = lines.join("\n");
  const table = tableBytes(layout.ownerIndexes);
  const halves = [FINGERPRINT_SEED_HIGH, FINGERPRINT_SEED_LOW].map((seed) =>
    hash32(table, 0, table.length, hash32OfString(text, seed)),
  );
  return halves.map((half) => half.toString(16).padStart(8, "0")).join("");
}

function tableBytes(ownerIndexes: Uint16Array): Uint8Array {
  const table = new Uint8Array(ownerIndexes.length * 2);
  for (let entry = 0; entry < ownerIndexes.length; entry++) {
    table[entry * 2] = ownerIndexes[entry]! >>> 8;
    table[entry * 2 + 1] = ownerIndexes[entry]!;
  }
  return table;
}

function isIntegerIn(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max;
}

/** Truncates the text so that untrusted input cannot flood the logs. */
function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80));
}
