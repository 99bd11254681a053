/**
 * A test fixture with a few replicas of one partition. Records are real, and messages pass through
 * their codec and a network that can lose, duplicate, delay and reorder them. Time is simulated.
 */
import assert from "node:assert/strict";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { Heap } from "../../base/heap.ts";
import { Random } from "../../base/random.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
} from "../../model/causality/record-codec.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { deleteDelta, EMPTY_RECORD, putDelta, REGISTER } from "../../model/causality/record.ts";
import type { AntiEntropyEvent } from "./events.ts";
import type { AntiEntropyMessage } from "./messages.ts";
import type { Key } from "../../model/keys/key.ts";
import { keyOf } from "../../model/keys/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { nodeId } from "../../model/node-id.ts";
import type { DigestRead, LeafSlice, ScanPosition } from "../../storage/engine.ts";
import { DAMAGED } from "../../storage/engine.ts";
import { ANTI_ENTROPY_MESSAGES } from "../../wire/anti-entropy-codec.ts";
import { keyHash, MerkleTree } from "../../storage/merkle-tree.ts";
import type { Loading } from "../../storage/row-cache.ts";
import { leafFilter } from "../../storage/row-index.ts";
import type { AddressedRecord } from "../../stream/block.ts";
import type { StreamEnvelope, StreamMessage } from "../../stream/messages.ts";
import { type PushNode, pushNode } from "../../stream/pushes.fixture.ts";
import { STREAM_MESSAGES } from "../../wire/stream-codec.ts";
import { type AntiEntropyStore, isSameDigest } from "./store.ts";
import type { AntiEntropyConfig } from "./config.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "./config.ts";
import { AntiEntropy } from "./anti-entropy.ts";

/** Bugs that can be injected into a replica. The tests must detect each of them. */
export interface Bugs {
  /** Replaces the record digest that trees and listings use. */
  readonly digest?: (record: Uint8Array) => RecordDigest;
  readonly isDamagedAbsent?: boolean;
}

export interface NetworkConditions {
  readonly loss: number;
  readonly duplication: number;
  readonly delayMs: number;
  readonly writeDelayMs: number;
  /** The fraction of messages that are delayed by 30 seconds. */
  readonly veryLate: number;
}

export const RELIABLE: NetworkConditions = {
  loss: 0,
  duplication: 0,
  delayMs: 1,
  writeDelayMs: 1,
  veryLate: 0,
};
export const LOSSY: NetworkConditions = {
  loss: 0.15,
  duplication: 0.2,
  delayMs: 200,
  writeDelayMs: 500,
  veryLate: 0.03,
};

type Payload =
  | { readonly exchange: Uint8Array }
  | { readonly stream: StreamMessage }
  | { readonly key: Key; readonly delta: Uint8Array };

interface Delivery {
  readonly at: number;
  readonly number: number;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly payload: Payload;
}

/** Returns a test key. All test keys share a hash tag, and therefore a partition. */
export function taggedKey(n: number): Key {
  return keyOf("b", `{tag}${n}`);
}

export class TestReplica implements AntiEntropyStore {
  readonly id: NodeId;
  readonly rows: Map<Key, Uint8Array | typeof DAMAGED> = new Map();
  readonly events: AntiEntropyEvent[] = [];
  readonly repair: AntiEntropy;
  readonly node: PushNode;
  readonly deadlines: DeadlineWheel = new DeadlineWheel();
  readonly #tree: MerkleTree = new MerkleTree();
  readonly #cluster: Cluster;
  readonly #actor: ActorId;
  #epoch = 1;
  isBusy = false;
  isRefilling = false;
  isUrgent = false;
  isGcEpochExpired = false;
  /** Whether the loads of rows have not finished yet. */
  isLoading = false;
  /** What was reported about the partition of the test keys. */
  readonly compared: (readonly number[])[] = [];
  readonly repairedAsOf: number[] = [];
  /** The rows charged to the background scheduler. */
  chargedRows = 0;
  /** Keys whose writes are rejected, as if the disk were full. */
  readonly rejected: Set<Key> = new Set();

  constructor(cluster: Cluster, id: NodeId, index: number) {
    this.id = id;
    this.#cluster = cluster;
    this.#actor = { high: 1, low: index };
    const send = (to: NodeId, { payload }: StreamEnvelope): void =>
      cluster.sendStream(id, to, payload);
    const deps = { self: id, deadlines: this.deadlines, effects: { send } };
    this.node = pushNode(deps, cluster.config.messageBytesMax);
    this.repair = this.#newRepair();
  }

  #newRepair(): AntiEntropy {
    const cluster = this.#cluster;
    const readyAt = (): number => (this.isBusy ? cluster.now + 100 : 0);
    return new AntiEntropy({
      self: this.id,
      config: cluster.config,
      random: cluster.random.fork(this.id),
      store: this,
      pushes: this.node.pushes,
      deadlines: this.deadlines,
      isRefilling: (partition) => this.isRefilling && partition === cluster.partition,
      isUrgent: () => this.isUrgent,
      onCompared: (partition, _peer, leaves) => {
        if (partition === cluster.partition) this.compared.push(leaves);
      },
      onRepaired: (partition, asOf) => {
        if (partition === cluster.partition) this.repairedAsOf.push(asOf);
      },
      effects: {
        send: (to, message) => cluster.send(this.id, to, message),
        emit: (event) => this.events.push(event),
      },
      isUp: (peer) => !cluster.down.has(peer),
      job: {
        get readyAt() {
          return readyAt();
        },
        charge: (_now, rows) => (this.chargedRows += rows),
        setBacklog: () => {},
        isThrottled: () => false,
      },
      layout: () => cluster.layout,
      gcEpoch: () => 0,
      isGcEpochExpired: () => this.isGcEpochExpired,
    });
  }

  get(key: Key): CausalRecord {
    const row = this.rows.get(key);
    if (row === undefined || row === DAMAGED) return EMPTY_RECORD;
    return decodeRecord(row)!;
  }

  /** Applies a client write locally and returns the delta to replicate. */
  put(key: Key, value: string, context: CausalContext = this.get(key).context): Uint8Array {
    // Each write uses a new epoch, because rows get corrupted here and a dot must never repeat.
    const dot = {
      ...this.#actor,
      epoch: ++this.#epoch,
      n: 1,
      kind: REGISTER,
      path: "",
      payload: new TextEncoder().encode(value),
    };
    const delta = encodeRecord(putDelta(context, dot));
    this.merge(this.#cluster.partition, key, delta);
    return delta;
  }

  delete(key: Key): Uint8Array {
    const delta = encodeRecord(deleteDelta(this.get(key).context));
    this.merge(this.#cluster.partition, key, delta);
    return delta;
  }

  damage(key: Key): void {
    if (this.rows.has(key)) this.setRow(key, DAMAGED);
  }

  /** Replaces a row and updates the tree, as an engine does. */
  setRow(key: Key, row: Uint8Array | typeof DAMAGED): void {
    const [before, after] = [this.rows.get(key), row].map((each) =>
      typeof each === "object" ? this.rowDigest(each) : ABSENT_DIGEST,
    );
    this.#tree.update(keyHash(key), before!, after!);
    this.rows.set(key, row);
  }

  tree(partition: number): MerkleTree {
    return partition === this.#cluster.partition ? this.#tree : new MerkleTree();
  }

  hasDamagedRows(partition: number): boolean {
    if (partition !== this.#cluster.partition || this.#cluster.bugs.isDamagedAbsent) return false;
    return [...this.rows.values()].includes(DAMAGED);
  }

  load(): Loading {
    const isDone = (): boolean => !this.isLoading;
    return {
      get isDone() {
        return isDone();
      },
    };
  }

  rowDigest(row: Uint8Array): RecordDigest {
    return (this.#cluster.bugs.digest ?? digestOf)(row);
  }

  digest(_partition: number, key: Key): DigestRead {
    const row = this.rows.get(key);
    if (row === DAMAGED) return this.#cluster.bugs.isDamagedAbsent === true ? ABSENT_DIGEST : row;
    return row === undefined ? ABSENT_DIGEST : this.rowDigest(row);
  }

  record(_partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED {
    return this.rows.get(key);
  }

  merge(partition: number, key: Key, record: Uint8Array): void {
    const before = this.digest(partition, key);
    const joined = this.get(key).join(decodeRecord(record)!);
    // A record with an empty context is equivalent to no record.
    if (joined.context.length === 0 || this.rejected.has(key)) return;
    this.setRow(key, encodeRecord(joined));
    if (isSameDigest(before, this.digest(partition, key))) return;
    this.repair.onChanged(this.#cluster.now, partition, key);
  }

  storeBlock(rows: readonly AddressedRecord[], done: (now: number) => void): void {
    for (const { partition, key, record } of rows) this.merge(partition, key, record);
    this.deadlines.defer(this.#cluster.now, { onDeadline: done });
  }

  keyCount(): number {
    return this.rows.size;
  }

  scanLeaves(
    partition: number,
    leaves: readonly number[],
    from: ScanPosition | undefined,
    limit: number,
  ): LeafSlice {
    if (partition !== this.#cluster.partition) return { entries: [], next: undefined };
    const first = Number(from ?? 0);
    const end = first + limit;
    const keys = [...this.rows.keys()].slice(first, end).filter(leafFilter(leaves));
    const entries = keys.map((key) => ({ key, digest: this.digest(partition, key) }));
    return { entries, next: end < this.rows.size ? end : undefined };
  }

  finished(): Extract<AntiEntropyEvent, { kind: "anti-entropy-finished" }>[] {
    return this.events.filter((event) => event.kind === "anti-entropy-finished");
  }
}

export interface ClusterOptions {
  readonly owners?: number;
  readonly config?: Partial<AntiEntropyConfig>;
  readonly network?: NetworkConditions;
  readonly bugs?: Bugs;
}

export class Cluster {
  readonly random: Random;
  readonly config: AntiEntropyConfig;
  readonly bugs: Bugs;
  layout: Layout;
  readonly partition: number;
  readonly owners: readonly TestReplica[];
  readonly down: Set<NodeId> = new Set();
  network: NetworkConditions;
  now = 0;
  /** The number of anti-entropy messages sent. `sentBytes` is their total size. */
  sent = 0;
  sentBytes = 0;
  lastSent: AntiEntropyMessage | undefined = undefined;
  /** Selects the anti-entropy messages that go to `held` instead of the network. */
  holds: (message: AntiEntropyMessage) => boolean = () => false;
  readonly held: AntiEntropyMessage[] = [];
  /** The size in bytes of the largest message of each kind. */
  readonly largest: Map<string, number> = new Map();
  readonly #inFlight: Heap<Delivery> = new Heap((left, right) => {
    return left.at !== right.at ? left.at < right.at : left.number < right.number;
  });
  #number = 0;

  constructor(seed: number | string, options: ClusterOptions = {}) {
    this.random = new Random(seed);
    this.config = { ...DEFAULT_ANTI_ENTROPY_CONFIG, ...options.config };
    this.bugs = options.bugs ?? {};
    this.network = options.network ?? RELIABLE;
    const count = options.owners ?? 3;
    this.layout = layoutOf(count, 1);
    this.partition = this.layout.partitioner.of(taggedKey(0));
    const { nodes } = this.layout;
    this.owners = nodes.map(({ id }, index) => new TestReplica(this, id, index));
  }

  start(): void {
    for (const { repair } of this.owners) repair.start(this.now);
  }

  /** With fewer `replicas`, the last nodes own no partition any more. */
  setLayout(epoch: number, replicas: number = this.owners.length): void {
    this.layout = layoutOf(replicas, epoch);
    for (const { repair } of this.owners) repair.onLayout(this.now);
  }

  send(from: NodeId, to: NodeId, message: AntiEntropyMessage): void {
    const writer = new ByteWriter();
    ANTI_ENTROPY_MESSAGES.write(writer, message);
    const exchange = writer.finish();
    assert.deepEqual(ANTI_ENTROPY_MESSAGES.read(new ByteReader(exchange)), message);
    this.lastSent = message;
    this.#count(message.kind, exchange.length);
    if (this.holds(message)) this.held.push(message);
    else this.#transmit(from, to, { exchange });
  }

  sendStream(from: NodeId, to: NodeId, stream: StreamMessage): void {
    const writer = new ByteWriter();
    STREAM_MESSAGES.write(writer, stream);
    this.#count(stream.kind, writer.length);
    this.#transmit(from, to, { stream });
  }

  #count(kind: string, bytes: number): void {
    this.sent++;
    this.sentBytes += bytes;
    this.largest.set(kind, Math.max(this.largest.get(kind) ?? 0, bytes));
  }

  /** Sends a write to the other replicas, subject to the network conditions. */
  replicate(from: TestReplica, key: Key, delta: Uint8Array): void {
    for (const { id } of this.owners) {
      if (id !== from.id) this.#transmit(from.id, id, { key, delta });
    }
  }

  run(forMs: number): void {
    const end = this.now + forMs;
    for (;;) {
      let next = this.#inFlight.peek()?.at ?? Infinity;
      for (const { deadlines } of this.owners) {
        next = Math.min(next, deadlines.earliest ?? Infinity);
      }
      if (next > end) break;
      this.now = Math.max(this.now, next);
      while ((this.#inFlight.peek()?.at ?? Infinity) <= this.now) this.#deliver();
      for (const { deadlines } of this.owners) deadlines.advance(this.now);
    }
    this.now = end;
  }

  get areEqual(): boolean {
    const [first, ...others] = this.owners;
    return others.every((other) => {
      if (other.rows.size !== first!.rows.size) return false;
      return [...first!.rows].every(([key, row]) => sameRow(row, other.rows.get(key)));
    });
  }

  #transmit(from: NodeId, to: NodeId, payload: Payload): void {
    const { random, network } = this;
    for (let copies = random.chance(network.duplication) ? 2 : 1; copies > 0; copies--) {
      if (random.chance(network.loss)) continue;
      const lateMs = random.chance(network.veryLate) ? 30_000 : 0;
      const delayMs = "delta" in payload ? network.writeDelayMs : network.delayMs;
      const at = this.now + lateMs + random.fraction() * delayMs;
      this.#inFlight.push({ at, number: this.#number++, from, to, payload });
    }
  }

  #deliver(): void {
    const { from, to, payload } = this.#inFlight.pop()!;
    const owner = this.owners.find(({ id }) => id === to)!;
    if (this.down.has(to) || this.down.has(from)) return;
    if ("delta" in payload) return owner.merge(this.partition, payload.key, payload.delta);
    if ("stream" in payload) return owner.node.streams.receive(this.now, from, payload.stream);
    owner.repair.receive(
      this.now,
      from,
      ANTI_ENTROPY_MESSAGES.read(new ByteReader(payload.exchange))!,
    );
  }
}

function sameRow(
  left: Uint8Array | typeof DAMAGED,
  right: Uint8Array | typeof DAMAGED | undefined,
): boolean {
  if (typeof left === "string" || typeof right !== "object") return false;
  return Buffer.compare(left, right) === 0;
}

function layoutOf(replicas: number, epoch: number): Layout {
  const ids = Array.from({ length: replicas }, (_, index) => nodeId(`n${index}`));
  return new Layout({
    epoch,
    clusterId: "test",
    strategy: "by-hand",
    replicas,
    partitionCount: 16,
    nodes: ids.map((id) => ({ id, address: `${id}.example:7000`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from({ length: 16 * replicas }, (_, entry) => entry % replicas),
  });
}
