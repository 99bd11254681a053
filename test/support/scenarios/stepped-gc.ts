/**
 * The tombstone GC of three members, on models of their disks. The members a and b own every key,
 * a leads the rounds, and x owns nothing. The test holds messages and disks, and advances time.
 */
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import { Random } from "#src/core/base/random.ts";
import type { Collectable } from "#src/core/model/causality/collectable.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import type { OnCompleted } from "#src/core/protocol/completions.ts";
import {
  DEFAULT_TOMBSTONE_GC_CONFIG,
  type TombstoneGcConfig,
} from "#src/core/repair/tombstone-gc/config.ts";
import type { GcMessage } from "#src/core/repair/tombstone-gc/messages.ts";
import type { TombstoneGcStore } from "#src/core/repair/tombstone-gc/store.ts";
import { TombstoneGc } from "#src/core/repair/tombstone-gc/tombstone-gc.ts";
import {
  GC_EPOCH_PARTITION,
  DAMAGED,
  type DiskWriteResult,
  type RowRead,
} from "#src/core/storage/engine.ts";

export const K: Key = keyOf("b", "k");
export const L: Key = keyOf("b", "l");

/** An `early` row has the digest of an `expired` one, but has not expired by the local clock. */
const ROWS = ["value", "tombstone", "other-tombstone", "prunable", "expired", "early"] as const;
export type ModelRow = (typeof ROWS)[number] | "damaged";
const KINDS: Partial<Record<ModelRow, Collectable>> = {
  tombstone: "tombstone",
  "other-tombstone": "tombstone",
  prunable: "prunable",
  expired: "expired",
};

export interface SentGcMessage {
  readonly from: string;
  readonly to: string;
  readonly message: GcMessage;
}

interface Disk {
  readonly rows: Map<Key, ModelRow>;
  readonly hints: Set<Key>;
  epochRow?: Uint8Array | undefined;
}

/** An open request that holds a record of its key, or of any key of that key's partition. */
export interface ModelRequest {
  readonly key: Key;
  readonly isRange?: boolean;
  gcEpoch: number;
}

export function gcLayout(epoch: number, replicas = 2, members = "abx"): Layout {
  return new Layout({
    epoch,
    clusterId: "c",
    strategy: "by-hand",
    replicas,
    partitionCount: 16,
    nodes: members.split("").map((id) => ({ id: nodeId(id), address: "h:1", weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from({ length: 16 * replicas }, (_, at) => at % replicas),
  });
}

const LAYOUT = gcLayout(1);
const partitionOf = (key: Key): number => LAYOUT.partitioner.of(key);
const copyOf = ({ rows, hints, epochRow }: Disk): Disk => {
  return { rows: new Map(rows), hints: new Set(hints), epochRow };
};

function encode(row: ModelRow | undefined): RowRead {
  return row === "damaged" ? DAMAGED : row && Uint8Array.of(ROWS.indexOf(row));
}

export class GcMember {
  readonly name: string;
  disk: Disk = { rows: new Map(), hints: new Set() };
  durable: Disk = copyOf(this.disk);
  isDiskHeld = false;
  /** The state of every load of rows. */
  readonly loading: { isDone: boolean } = { isDone: true };
  /** The members that this one considers to be down. */
  down = "";
  layout: Layout = LAYOUT;
  requests: ModelRequest[] = [];
  readonly openValues: Set<Key> = new Set();
  /** The oldest valid GC epoch at each change of the epoch. */
  readonly aborts: number[] = [];
  expiry: ReturnType<TombstoneGcStore["expiryOf"]> = "round";
  /** The row that an expiry through the commit log leaves. */
  rowAfterLog: ModelRow | undefined = "value";
  /** The keys whose rows were due, but not collectable. */
  readonly visited: Key[] = [];
  gc!: TombstoneGc;
  deadlines!: DeadlineWheel;
  readonly #cluster: SteppedGc;
  #writes: { readonly disk: Disk; readonly done: OnCompleted }[] = [];
  #boots = 0;

  constructor(cluster: SteppedGc, name: string) {
    this.#cluster = cluster;
    this.name = name;
    this.restart();
  }

  /** Loses everything that is not durable. */
  restart(): void {
    const cluster = this.#cluster;
    this.disk = copyOf(this.durable);
    this.#writes = [];
    this.requests = [];
    this.deadlines = new DeadlineWheel();
    this.gc = new TombstoneGc({
      self: nodeId(this.name),
      config: cluster.config,
      random: new Random(`${this.name}${this.#boots++}`),
      store: this.#store(),
      job: { readyAt: 0, charge: () => {}, setBacklog: () => {} } as never,
      deadlines: this.deadlines,
      effects: {
        send: (to, { payload }) => cluster.send({ from: this.name, to, message: payload }),
        emit: () => {},
      },
      layout: () => this.layout,
      isUp: (peer) => peer !== this.name && !this.down.includes(peer),
      wallMs: () => cluster.now,
      onGcEpoch: (_, oldest) => this.aborts.push(oldest),
      renewRequests: (before) => {
        const old = this.requests.filter(({ gcEpoch }) => gcEpoch < before);
        for (const request of old) request.gcEpoch = this.gc.gcEpoch;
        return old.map(({ key, isRange }) => {
          return { partition: partitionOf(key), keys: isRange ? undefined : [key] };
        });
      },
      onCollectMissed: () => {},
    });
    this.gc.start(cluster.now);
  }

  write(key: Key, row: ModelRow | undefined): void {
    const before = this.disk.rows.get(key);
    if (row === undefined) this.disk.rows.delete(key);
    else this.disk.rows.set(key, row);
    this.gc.onRow(this.#cluster.now, partitionOf(key), key, encode(before), encode(row));
  }

  storeHint(key: Key): void {
    this.disk.hints.add(key);
    this.gc.onHeld(partitionOf(key), key);
  }

  adopt(layout: Layout): void {
    this.layout = layout;
    this.gc.onLayout(this.#cluster.now);
  }

  /** Completes the oldest write of the GC epoch, and returns whether there was one. */
  complete(result: DiskWriteResult = "durable"): boolean {
    const write = this.#writes.shift();
    if (write !== undefined && result === "durable") this.durable = write.disk;
    write?.done(this.#cluster.now, result);
    return write !== undefined;
  }

  #store(): TombstoneGcStore {
    const kindOf = (row: Uint8Array): Collectable | undefined => KINDS[ROWS[row[0]!]!];
    const digestOf = (row: Uint8Array) => ({ high: 0, low: Math.min(row[0]!, 4) });
    const matching = (key: Key, { low }: { low: number }): Uint8Array | undefined => {
      const row = encode(this.disk.rows.get(key));
      return typeof row === "object" && digestOf(row).low === low ? row : undefined;
    };
    return {
      get: (partition, key) =>
        partition === GC_EPOCH_PARTITION ? this.disk.epochRow : encode(this.disk.rows.get(key)),
      load: () => this.loading,
      scanDue: (after) =>
        [...this.disk.rows]
          .filter(([key, row]) => KINDS[row] !== undefined && key > (after?.key ?? ""))
          .map(([key]) => ({ dueSecond: 0, id: key, partition: partitionOf(key), key }))
          .toSorted((one, other) => (one.key < other.key ? -1 : 1)),
      cutoffMs: () => this.#cluster.now,
      collectableInMs: (row) => (ROWS[row[0]!] === "value" ? Infinity : 0),
      kindOf,
      digestOf,
      onVisit: (_, key) => this.visited.push(key),
      expiryOf: () => this.expiry,
      expireInLog: (now, key, done) => {
        this.#cluster.collected.push(`${this.name} log ${key.at(-1)}`);
        if (this.rowAfterLog === undefined) this.disk.rows.delete(key);
        else this.disk.rows.set(key, this.rowAfterLog);
        done(now);
      },
      match: (_, key, digest) => {
        const row = matching(key, digest);
        return row && kindOf(row);
      },
      hasHint: (_, key, ignored) => this.disk.hints.has(key) && !ignored.includes(nodeId("x")),
      hasOpenValue: (key) => this.openValues.has(key),
      collect: (_, key, digest, kind, isConfirmed, isLeader) => {
        const isDamaged = this.disk.rows.get(key) === "damaged";
        if (isDamaged ? !isConfirmed : matching(key, digest) === undefined) return;
        const name = isLeader ? this.name.toUpperCase() : this.name;
        this.#cluster.collected.push(`${name} ${kind} ${key.at(-1)}`);
        this.#cluster.onCollect(key);
        this.write(key, kind === "tombstone" ? undefined : "value");
      },
      persist: ({ row }, done) => {
        this.disk.epochRow = row;
        this.#writes.push({ disk: copyOf(this.disk), done });
      },
    };
  }
}

export class SteppedGc {
  now = 1_000;
  transit: SentGcMessage[] = [];
  readonly sent: SentGcMessage[] = [];
  /** Each collection, such as "b tombstone k". The leader's name is in upper case. */
  readonly collected: string[] = [];
  /** The messages that this selects stay in `transit`. */
  isHeld: (sent: SentGcMessage) => boolean = () => false;
  onCollect: (key: Key) => void = () => {};
  readonly config: TombstoneGcConfig = { ...DEFAULT_TOMBSTONE_GC_CONFIG };
  readonly a: GcMember = new GcMember(this, "a");
  readonly b: GcMember = new GcMember(this, "b");
  readonly x: GcMember = new GcMember(this, "x");
  readonly members: readonly GcMember[] = [this.a, this.b, this.x];

  /** Both owners start with this row of the keys `K` and `L`. */
  constructor(row: ModelRow = "tombstone") {
    for (const owner of [this.a, this.b]) {
      for (const key of [K, L]) owner.write(key, row);
      owner.durable = copyOf(owner.disk);
    }
  }

  send(sent: SentGcMessage): void {
    this.sent.push(sent);
    this.transit.push(sent);
  }

  deliver({ from, to, message }: SentGcMessage): void {
    this.members.find(({ name }) => name === to)!.gc.receive(this.now, nodeId(from), message);
  }

  /** Runs the timers that are due within this time, without delivering messages. */
  advance(ms: number): void {
    this.now += ms;
    for (const { deadlines } of this.members) deadlines.advance(this.now);
  }

  /** Takes single steps until the condition holds. Returns false if it does not in time. */
  runUntil(isDone: () => boolean, ms = 60_000): boolean {
    const end = this.now + ms;
    while (!isDone()) {
      const at = this.transit.findIndex((sent) => !this.isHeld(sent));
      if (at >= 0) this.deliver(this.transit.splice(at, 1)[0]!);
      else if (!this.members.some((member) => !member.isDiskHeld && member.complete())) {
        if (this.now >= end) return false;
        const dueAt = Math.min(end, ...this.members.map((each) => each.deadlines.earliest ?? end));
        this.advance(Math.max(0, dueAt - this.now));
      }
    }
    return true;
  }

  runFor(ms: number): void {
    this.runUntil(() => false, ms);
  }

  sentOf(kind: GcMessage["kind"]): SentGcMessage[] {
    return this.sent.filter(({ message }) => message.kind === kind);
  }

  /** Runs until the first message of this kind is sent, which is then still in transit. */
  runUntilSent(kind: GcMessage["kind"]): void {
    if (!this.runUntil(() => this.sentOf(kind).length > 0)) throw new Error(`no ${kind} was sent`);
  }

  /** The last letters of the keys of which the leader still has its first row. */
  get left(): string {
    const keys = [K, L].filter((key) => KINDS[this.a.disk.rows.get(key) ?? "value"]);
    return keys.map((key) => key.at(-1)).join("");
  }

  /** Runs the next round to its end, and returns `left`. */
  finishRound(): string {
    const before = this.sentOf("gc-collect").length;
    this.runUntil(() => this.sentOf("gc-collect").length > before);
    this.runFor(0);
    return this.left;
  }
}
