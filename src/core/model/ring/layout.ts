/**
 * A layout: which nodes own which partition, at one epoch.
 *
 *     partition      0        1        2      ...
 *     owners      [c a d]  [a b d]  [d c b]   ...     home first, then in order of preference
 *
 * It is a value: computed once by a placement strategy, agreed on, stored, sent around, and never
 * changed. Two nodes with the same epoch and fingerprint agree on every owner (law 5: liveness is
 * not ownership, so nothing here knows who is up). The owners are a table of node indexes; the
 * preference lists are made once, and reading one allocates nothing.
 *
 * It may be on its way to another one: see `change.ts`. Each partition has an epoch of its own, in
 * which it last came to other owners or another stage. Messages about its keys bear that one, so
 * that a step of one partition disturbs no other.
 *
 * Layouts come from peers and disks too: `layoutFrom` checks every bound before it believes a word.
 */
import { assert } from "../../base/assert.ts";
import { hash32, hash32OfString } from "../../base/hash.ts";
import type { Key } from "./key.ts";
import {
  type PartitionHolders,
  holdersOf,
  type LayoutChange,
  MOVED,
  WAITING,
} from "./layout-change.ts";
import { checkNodeId, type NodeId } from "./node-id.ts";
import { checkVoters, type LayoutVoters, selectVoters } from "./voters.ts";
import { checkPartitionCount, Partitioner } from "./slot.ts";

export interface LayoutNode {
  readonly id: NodeId;
  /** Where it was when the layout was made; empty when only the node itself can tell. */
  readonly address: string;
  /** Capacity relative to the other nodes: twice the weight, twice the partitions. */
  readonly weight: number;
  /** What fails together, for example a rack. Nodes that name no zone share the zone "". */
  readonly zone: string;
}

/**
 * What a layout is made of, without its owners. `nodes` ascend by id: equal layouts, equal bytes.
 */
export interface LayoutHeader {
  readonly epoch: number;
  readonly clusterId: string;
  /** Name of the placement strategy that chose the owners. */
  readonly strategy: string;
  /** The number of owners each partition should have; fewer while there are fewer nodes. */
  readonly replicas: number;
  readonly partitionCount: number;
  readonly nodes: readonly LayoutNode[];
}

/** All there is to a layout. `Layout` adds the look-ups. */
export interface LayoutData extends LayoutHeader {
  /**
   * One row for each partition: indexes into `nodes`, home first, min(replicas, nodes) of them;
   * fewer while a change adds nodes.
   */
  readonly ownerIndexes: Uint16Array;
  /** The epoch of each partition; that of the layout when nothing is said. */
  readonly epochs?: Float64Array | undefined;
  readonly change?: LayoutChange | undefined;
  /** Who agrees on the next layout, and since when. Those who should, when nothing is said. */
  readonly voters?: LayoutVoters | undefined;
  readonly votersSince?: number | undefined;
  /** Who was a member once and will never be one again, ascending: an id is used once. */
  readonly removed?: readonly NodeId[] | undefined;
}

export const LAYOUT_NODES_MAX = 1024;
export const REPLICAS_MAX = 16;
const HOLDERS_MAX = 31;
export const WEIGHT_MAX = 1_000_000;
export const REMOVED_MAX = 16_384;

export class Layout implements LayoutData {
  readonly epoch: number;
  readonly clusterId: string;
  readonly strategy: string;
  readonly replicas: number;
  readonly partitionCount: number;
  readonly nodes: readonly LayoutNode[];
  readonly ownerIndexes: Uint16Array;
  readonly epochs: Float64Array;
  readonly change: LayoutChange | undefined;
  readonly voters: LayoutVoters;
  readonly votersSince: number;
  readonly removed: readonly NodeId[];
  /** Owners each partition really has, and so the length of a row of `ownerIndexes`. */
  readonly ownersEach: number;
  readonly partitioner: Partitioner;
  /** Made when they are first asked for: many a layout is only passed on, or known already. */
  #holders: readonly PartitionHolders[] | undefined = undefined;
  readonly #nodeById: ReadonlyMap<NodeId, LayoutNode>;
  #fingerprint: string | undefined = undefined;

  /** From data of our own making: a wrong layout here is a bug. */
  constructor(data: LayoutData) {
    const problem = checkLayout(data);
    assert(problem === undefined, problem ?? "");
    this.epoch = data.epoch;
    this.clusterId = data.clusterId;
    this.strategy = data.strategy;
    this.replicas = data.replicas;
    this.partitionCount = data.partitionCount;
    this.nodes = data.nodes.map(({ id, address, weight, zone }) => ({ id, address, weight, zone }));
    this.ownerIndexes = data.ownerIndexes.slice();
    this.epochs = data.epochs?.slice() ?? new Float64Array(data.partitionCount).fill(data.epoch);
    this.change = data.change === undefined ? undefined : copyOf(data.change);
    this.voters = data.voters ?? [selectVoters(data.nodes.map(({ id }) => id))];
    this.votersSince = data.votersSince ?? data.epoch;
    this.removed = [...(data.removed ?? [])];
    this.ownersEach = widthOf(data.ownerIndexes, data.partitionCount);
    this.partitioner = new Partitioner(data.partitionCount);
    this.#nodeById = new Map(this.nodes.map((node) => [node.id, node]));
  }

  /**
   * The preference list of a partition: its home, then the other owners. Shared: not to be changed.
   */
  owners(partition: number): readonly NodeId[] {
    return this.holders(partition).owners;
  }

  /** Owners, and who else must hold what is written while the partition moves. */
  holders(partition: number): PartitionHolders {
    const holders = (this.#holders ??= holdersByPartition(this))[partition];
    assert(holders !== undefined, "a partition lies within the layout");
    return holders;
  }

  /** Whose the partition will be when the change under way is over. */
  nextOwners(partition: number): readonly NodeId[] {
    if (this.change === undefined) return this.owners(partition);
    return ownerListOf(this, this.change.ownerIndexes, partition);
  }

  willOwn(node: NodeId, partition: number): boolean {
    const { ownerIndexes } = this.change ?? this;
    const width = widthOf(ownerIndexes, this.partitionCount);
    for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
      if (this.nodes[ownerIndexes[entry]!]!.id === node) return true;
    }
    return false;
  }

  /** Those of a layout that was never changed. */
  get hasDefaultVoters(): boolean {
    const defaults = selectVoters(this.nodes.map(({ id }) => id));
    const [first, second] = this.voters;
    return (
      second === undefined && first!.join() === defaults.join() && this.votersSince === this.epoch
    );
  }

  /** The epoch that messages about keys of this partition bear. */
  epochOf(partition: number): number {
    return this.epochs[partition]!;
  }

  ownersOf(key: Key): readonly NodeId[] {
    return this.owners(this.partitioner.of(key));
  }

  isOwner(node: NodeId, partition: number): boolean {
    return this.owners(partition).includes(node);
  }

  isHolder(node: NodeId, partition: number): boolean {
    return this.holders(partition).all.includes(node);
  }

  node(id: NodeId): LayoutNode | undefined {
    return this.#nodeById.get(id);
  }

  /** The same, with nodes where they are now; an empty answer leaves a node where it was. */
  withAddresses(addressOf: (node: NodeId) => string): Layout {
    const nodes = this.nodes.map((node) => {
      const address = addressOf(node.id);
      return address === "" ? node : { ...node, address };
    });
    return new Layout({ ...this.data, nodes });
  }

  /** All that it is made of, to make the next one of it. */
  get data(): LayoutData {
    const { epoch, clusterId, strategy, replicas, partitionCount, nodes } = this;
    const { ownerIndexes, epochs, change, voters, votersSince, removed } = this;
    const header = { epoch, clusterId, strategy, replicas, partitionCount, nodes };
    return { ...header, ownerIndexes, epochs, change, voters, votersSince, removed };
  }

  /**
   * 16 hexadecimal digits over all that ownership follows from: everything but addresses, since
   * nodes move and keys do not. It detects difference, it is no proof against forgery.
   */
  fingerprint(): string {
    this.#fingerprint ??= fingerprintOf(this);
    return this.#fingerprint;
  }
}

/** From data of strangers. */
export function layoutFrom(data: LayoutData): Layout | { readonly problem: string } {
  const problem = checkLayout(data);
  return problem === undefined ? new Layout(data) : { problem };
}

/** What is wrong with a layout-to-be, before anybody chooses its owners. */
export function checkLayoutHeader(header: LayoutHeader): string | undefined {
  if (!isIntegerIn(header.epoch, 1, Number.MAX_SAFE_INTEGER)) {
    return `the epoch is an integer from 1, got ${header.epoch}`;
  }
  if (!NAME.test(header.clusterId)) return `bad cluster id ${quote(header.clusterId)}`;
  if (!NAME.test(header.strategy)) return `bad strategy name ${quote(header.strategy)}`;
  if (!isIntegerIn(header.replicas, 1, REPLICAS_MAX)) {
    return `the number of replicas is 1 to ${REPLICAS_MAX}, got ${header.replicas}`;
  }
  return checkPartitionCount(header.partitionCount) ?? checkNodes(header.nodes);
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
  const { ownerIndexes, stages, leaving, joining } = change;
  const tables = { ownerIndexes: ownerIndexes.slice(), stages: stages.slice() };
  return { ...change, ...tables, leaving: [...leaving], joining: [...joining] };
}

function checkLayout(data: LayoutData): string | undefined {
  const { change } = data;
  return (
    checkLayoutHeader(data) ??
    checkTable(data, data, change?.joining ?? []) ??
    checkEpochs(data) ??
    checkRemoved(data) ??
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
    return `there are ${partitionCount} partitions, and epochs of ${epochs.length}`;
  }
  const { votersSince = epoch } = data;
  if (!isIntegerIn(votersSince, 1, epoch)) {
    return `the voters are of an epoch from 1 to ${epoch}, got ${votersSince}`;
  }
  const bad = epochs.find((each) => !isIntegerIn(each, 1, epoch));
  return bad === undefined ? undefined : `the epoch of a partition is 1 to ${epoch}, got ${bad}`;
}

function checkRemoved({ nodes, removed = [] }: LayoutData): string | undefined {
  if (removed.length > REMOVED_MAX) {
    return `at most ${REMOVED_MAX} removed nodes are remembered, got ${removed.length}`;
  }
  const members = new Set(nodes.map(({ id }) => id));
  let previous = "";
  for (const id of removed) {
    const problem = checkNodeId(id);
    if (problem !== undefined) return problem;
    if (id <= previous) return `removed nodes ascend by id, got ${id} after ${previous}`;
    if (members.has(id)) return `${id} was removed and cannot be a member again`;
    previous = id;
  }
  return undefined;
}

function checkChange(data: LayoutData, change: LayoutChange): string | undefined {
  const { strategy, replicas, stages, leaving } = change;
  if (!NAME.test(strategy)) return `bad strategy name ${quote(strategy)}`;
  if (!isIntegerIn(replicas, 1, REPLICAS_MAX)) {
    return `the number of replicas is 1 to ${REPLICAS_MAX}, got ${replicas}`;
  }
  if (stages.length !== data.partitionCount) {
    return `there are ${data.partitionCount} partitions, and stages of ${stages.length}`;
  }
  const bad = stages.find((stage) => stage > MOVED);
  if (bad !== undefined) return `a stage is ${WAITING} to ${MOVED}, got ${bad}`;
  return checkTable(data, change, leaving) ?? checkHolders(data, change);
}

/** While it moves a partition has old and new owners, and each is a bit in a `Tally`. */
function checkHolders(data: LayoutData, change: LayoutChange): string | undefined {
  const { partitionCount, ownerIndexes: before } = data;
  const after = change.ownerIndexes;
  if (before.length + after.length <= HOLDERS_MAX * partitionCount) return undefined;
  for (let partition = 0; partition < partitionCount; partition++) {
    const indexes = [before, after].flatMap((owners) => {
      const width = widthOf(owners, partitionCount);
      return [...owners.subarray(partition * width, (partition + 1) * width)];
    });
    const { size } = new Set(indexes);
    if (size <= HOLDERS_MAX) continue;
    const problem = `${size} nodes would hold partition ${partition}, and ${HOLDERS_MAX} can`;
    return `${problem}: change less at once`;
  }
  return undefined;
}

/** Owners before or after a change: who comes owns nothing before it, who leaves nothing after. */
function checkTable(
  data: LayoutData,
  { replicas, ownerIndexes }: Pick<LayoutData, "replicas" | "ownerIndexes">,
  excluded: readonly NodeId[],
): string | undefined {
  const members = new Set(data.nodes.map(({ id }) => id));
  const nonMember = excluded.find((id) => !members.delete(id));
  if (nonMember !== undefined) return `${nonMember} is no member, and can neither come nor leave`;
  if (members.size === 0) return "a cluster has members before and after a change";
  const problem = checkOwners(data, ownerIndexes, Math.min(replicas, members.size));
  if (problem !== undefined) return problem;
  const invalidOwner = data.nodes.find(
    ({ id }, index) => !members.has(id) && ownerIndexes.includes(index),
  );
  return invalidOwner === undefined ? undefined : `${invalidOwner.id} owns what it cannot`;
}

function checkNodes(nodes: readonly LayoutNode[]): string | undefined {
  if (nodes.length < 1 || nodes.length > LAYOUT_NODES_MAX) {
    return `a layout has 1 to ${LAYOUT_NODES_MAX} nodes, got ${nodes.length}`;
  }
  let previous = "";
  for (const { id, address, weight, zone } of nodes) {
    const problem = checkNodeId(id);
    if (problem !== undefined) return problem;
    if (id <= previous) return `nodes ascend by id, got ${id} after ${previous}`;
    previous = id;
    if (!ADDRESS.test(address)) return `bad address ${quote(address)} of node ${id}`;
    if (!ZONE.test(zone)) return `bad zone ${quote(zone)} of node ${id}`;
    if (!isIntegerIn(weight, 1, WEIGHT_MAX)) {
      return `a weight is an integer from 1 to ${WEIGHT_MAX}, got ${weight} for node ${id}`;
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
      return `an owner index is below ${nodes.length}, got ${index} in partition ${partition}`;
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
 * Partitions that rest with the same owners share one object: a few dozen in place of thousands.
 */
function holdersByPartition(layout: Layout): readonly PartitionHolders[] {
  const { ownerIndexes, change, partitionCount } = layout;
  const shared = new Map<number, PartitionHolders>();
  return Array.from({ length: partitionCount }, (_, partition) => {
    const stage = change?.stages[partition] ?? WAITING;
    const next = change?.ownerIndexes ?? ownerIndexes;
    const name = ownerListKey(layout, stage === MOVED ? next : ownerIndexes, partition);
    const isShared = (stage === WAITING || stage === MOVED) && Number.isSafeInteger(name);
    const known = isShared ? shared.get(name) : undefined;
    if (known !== undefined) return known;
    const before = ownerListOf(layout, ownerIndexes, partition);
    const holders = holdersOf(before, ownerListOf(layout, next, partition), stage);
    if (isShared) shared.set(name, holders);
    return holders;
  });
}

/** Its indexes as digits, behind a 1 that tells how many they are. */
function ownerListKey(layout: Layout, ownerIndexes: Uint16Array, partition: number): number {
  const width = widthOf(ownerIndexes, layout.partitionCount);
  let number = 1;
  for (let entry = partition * width; entry < (partition + 1) * width; entry++) {
    number = number * layout.nodes.length + ownerIndexes[entry]!;
  }
  return number;
}

function ownerListOf(
  layout: Layout,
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

/** No field can contain a line break, so the lines say unambiguously what each field is. */
function fingerprintOf(layout: Layout): string {
  const { epoch, clusterId, strategy, replicas, partitionCount, nodes } = layout;
  const lines = [`${epoch}`, clusterId, strategy, `${replicas}`, `${partitionCount}`];
  for (const { id, weight, zone } of nodes) lines.push(id, `${weight}`, zone);
  const { epochs, change } = layout;
  if (epochs.some((each) => each !== epoch)) lines.push(epochs.join());
  if (change !== undefined) {
    lines.push(change.strategy, `${change.replicas}`, change.stages.join());
    lines.push(change.ownerIndexes.join());
    lines.push(change.leaving.join(), change.joining.join());
    if (change.isPaused) lines.push("paused");
  }
  if (!layout.hasDefaultVoters) lines.push(layout.voters.join("\n"), `${layout.votersSince}`);
  if (layout.removed.length > 0) lines.push(layout.removed.join());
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

/** Cut short: a stranger's text must not fill our logs. */
function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80));
}
