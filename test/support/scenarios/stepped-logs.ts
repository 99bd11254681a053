/**
 * The commit logs of a few nodes, without the rest of a node. A scenario sets each node's layout,
 * refill and GC epoch by hand, and thus reaches states that are rare in a simulated cluster.
 */
import assert from "node:assert/strict";
import { ByteReader, ByteWriter, EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { LOG_ENVELOPE } from "#src/core/wire/commit-log-codec.ts";
import { DeadlineWheel } from "#src/core/base/deadlines.ts";
import { Random } from "#src/core/base/random.ts";
import { CommitLogs } from "#src/core/commit-log/commit-logs.ts";
import { type PartitionLog, readLog } from "#src/core/commit-log/log-store.ts";
import type { LogEnvelope, LogMessage } from "#src/core/commit-log/messages.ts";
import type { RefillResult } from "#src/core/protocol/refill-result.ts";
import { EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import {
  holdersOf,
  type MoveStage,
  survivorsOf,
  WAITING,
} from "#src/core/model/ring/changes/layout-change.ts";
import { type Key, keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { Completions } from "#src/core/protocol/completions.ts";
import type { LogProposal, ProposalFate } from "#src/core/commit-log/proposal.ts";
import type { RowDelta } from "#src/core/protocol/messages.ts";
import { PendingRows } from "#src/core/commit-log/pending-rows.ts";
import { ReplyStore } from "#src/core/commit-log/reply-store.ts";
import type { RowChange } from "#src/core/protocol/row-change.ts";
import type { RowRead, RowWrite } from "#src/core/storage/engine.ts";

/** The partition of the scenarios. Partition 0 has the same holders, and no entries. */
export const PARTITION = 1;
export const BUCKET = "bucket";
export const SLICE_ROWS = 4;
const WALL_MS = 1_000_000;

/** Each letter of a list is a node. */
export interface LayoutSketch {
  readonly from: string;
  readonly to?: string;
  readonly stage?: MoveStage;
  readonly leaving?: string;
  readonly lost?: string;
}

export interface LogFilter {
  /** Each letter is a node. */
  readonly from?: string;
  readonly to?: string;
  readonly kind?: LogMessage["kind"];
  readonly partition?: number;
}

export interface SentMessage {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly gcEpoch: number;
  readonly message: LogMessage;
}

export interface Hold {
  readonly held: SentMessage[];
  /** Lets later messages pass. The held ones stay held. */
  stop(): void;
  /** Also delivers the held messages. */
  release(): void;
}

type Five<Item> = readonly [Item, Item, Item, Item, Item];

/** Messages and disk writes take no time, unless a scenario holds them. */
export class SteppedLogs {
  now = 1;
  layout: Layout;
  /** The nodes a to e. */
  readonly nodes: Five<SteppedNode>;
  /** All messages so far, including the held ones. */
  readonly sent: SentMessage[] = [];
  envelopeCount = 0;
  readonly #inFlight: SentMessage[] = [];
  #holds: { readonly filters: readonly LogFilter[]; readonly held: SentMessage[] }[] = [];

  /** Starts a new cluster, in which every owner has its vote. */
  constructor(owners = "abc") {
    this.layout = layoutOf({ from: owners }, 1);
    this.nodes = idsOf("abcde").map((id) => new SteppedNode(this, id)) as never;
    for (const node of this.nodes) node.restart();
    for (const id of idsOf(owners)) this.node(id).endRefill({ hasLogs: false });
  }

  node(id: string): SteppedNode {
    return this.nodes.find((node) => node.id === id)!;
  }

  /** Gives the partitions a new epoch, of which only the listed nodes learn. */
  changeLayout(sketch: LayoutSketch, nodes = "abcde"): void {
    this.layout = layoutOf(sketch, this.layout.epochOf(PARTITION) + 1);
    for (const id of nodes) this.node(id).adopt(this.layout);
    this.settle();
  }

  hold(...filters: readonly LogFilter[]): Hold {
    const hold = { filters, held: [] as SentMessage[] };
    this.#holds.push(hold);
    const stop = (): void => void (this.#holds = this.#holds.filter((each) => each !== hold));
    const release = (): void => {
      stop();
      this.#inFlight.push(...hold.held.splice(0));
      this.settle();
    };
    return { held: hold.held, stop, release };
  }

  /** Holds all messages from and to these nodes, which still count as up. */
  isolate(nodes: string): Hold {
    return this.hold({ from: nodes }, { to: nodes });
  }

  send(from: NodeId, to: NodeId, { gcEpoch, messages }: LogEnvelope): void {
    assert.notEqual(from, to);
    this.envelopeCount++;
    for (const message of messages) {
      const sent = { from, to, gcEpoch, message };
      const hold = this.#holds.find(({ filters }) => filters.some((each) => matches(each, sent)));
      this.sent.push(sent);
      (hold?.held ?? this.#inFlight).push(sent);
    }
  }

  /** Delivers messages and completes writes until none is left. */
  settle(): void {
    for (let isBusy = true; isBusy;) {
      isBusy = this.nodes.filter((node) => node.step()).length > 0 || this.#inFlight.length > 0;
      for (const sent of this.#inFlight.splice(0)) this.node(sent.to).receive(sent);
    }
  }

  runFor(ms: number): void {
    const until = this.now + ms;
    for (this.settle(); this.now < until; this.settle()) {
      const next = Math.min(until, ...this.nodes.map((node) => node.nextDeadline));
      this.now = Math.max(this.now + 1, next);
    }
  }
}

export class SteppedNode {
  readonly id: NodeId;
  logs!: CommitLogs;
  layout: Layout;
  isUp = false;
  isVolatile = false;
  isRefilling = true;
  mayBeBehind = false;
  gcEpoch = 1;
  /** The node discards the requests of earlier GC epochs. */
  oldestGcEpoch = 0;
  /** While this is set, no write becomes durable. */
  isDiskStalled = false;
  /** The kind of writes for which the disk has no space. */
  full: "rows" | "logs" | undefined = undefined;
  /** The durable rows of the log store. */
  readonly disk: Map<Key, RowRead> = new Map();
  /** The names of the writes that have reached the rows. */
  readonly rows: Set<string> = new Set();
  /** What the logs have told the rest of the node, such as `log-reset` or `logged x`. */
  readonly reports: string[] = [];
  readonly #cluster: SteppedLogs;
  #pending!: PendingRows;
  #deadlines: DeadlineWheel = new DeadlineWheel();
  #completions: Completions = new Completions();
  #unsynced: { readonly writes: readonly RowWrite[]; readonly token: number }[] = [];
  #disks = 0;
  #boots = 0;

  constructor(cluster: SteppedLogs, id: NodeId) {
    this.#cluster = cluster;
    this.id = id;
    this.layout = cluster.layout;
  }

  /** The log that is durable. */
  get log(): PartitionLog {
    return readLog(PARTITION, (key) => this.disk.get(key));
  }

  get hasVote(): boolean {
    return this.logs.recovery.isIntact(PARTITION);
  }

  get isLeading(): boolean {
    return this.logs.termOf(PARTITION) !== undefined;
  }

  get nextDeadline(): number {
    return (this.isUp ? this.#deadlines.earliest : undefined) ?? Infinity;
  }

  crash(): void {
    this.isUp = false;
    this.#unsynced = [];
    for (const peer of this.#peers) peer.logs.onPeerLost(this.#cluster.now, this.id);
  }

  /** Restarts the node with an empty disk. Its refill lasts until `endRefill`. */
  loseDisk(unaware = ""): void {
    this.disk.clear();
    this.rows.clear();
    this.#disks++;
    this.isRefilling = true;
    this.restart(unaware);
  }

  /** The peers in `unaware` get no new connection. */
  restart(unaware = ""): void {
    const { now } = this.#cluster;
    this.crash();
    this.#deadlines = new DeadlineWheel();
    this.#completions = new Completions();
    this.logs = this.#createLogs();
    this.isUp = true;
    this.logs.start(now);
    for (const peer of this.#peers) {
      if (!unaware.includes(peer.id)) peer.logs.onConnected(now, this.id);
    }
    this.#cluster.settle();
  }

  endRefill(result: Partial<RefillResult> = {}): void {
    const whole = { without: [], isNewCluster: false, isEmpty: false, hasLogs: true, ...result };
    this.isRefilling = false;
    this.logs.recovery.onRefilled(this.#cluster.now, [0, PARTITION], whole);
    this.#cluster.settle();
  }

  adopt(layout: Layout): void {
    const before = this.layout;
    this.layout = layout;
    if (this.isUp) this.logs.onLayout(this.#cluster.now, layout, before);
  }

  /** Takes the ballot, and keeps trying for `forMs`. Returns whether it leads after one retry. */
  lead(forMs = 1): boolean {
    const { now } = this.#cluster;
    if (this.isLeading) return true;
    this.logs.awaitTerm(now, PARTITION, now + forMs, () => {});
    this.#cluster.runFor(1);
    return this.isLeading;
  }

  /** Leads, and proposes a write of keys such as `x,y`. Returns its fate, if that is known. */
  write(names: string, reply?: LogProposal["reply"]): ProposalFate | undefined {
    assert.ok(this.lead(), `${this.id} cannot lead`);
    const keys = names.split(",").map((name) => keyOf(BUCKET, name));
    let fate: ProposalFate | undefined;
    const changes = keys.map((key) => ({ key, delta: EMPTY_RECORD }) as RowChange);
    this.#pending.add(changes);
    this.logs.termOf(PARTITION)!.propose(this.#cluster.now, {
      changes,
      rows: keys.map((key) => ({ key, delta: Buffer.from(userKeyOf(key)), result: EMPTY_BYTES })),
      reply,
      onlyDeletes: false,
      isDependent: false,
      deadlineAt: Infinity,
      onSend: () => true,
      done: (_, result) => (fate = result),
    });
    this.#cluster.settle();
    return fate;
  }

  /** Moves the log, as a new owner does once it has the rows. */
  move(): { isDone: boolean } {
    const move = { isDone: false };
    this.logs.recovery.move(this.#cluster.now, PARTITION, () => {
      assert.ok(!move.isDone);
      move.isDone = true;
    });
    this.#cluster.runFor(1);
    return move;
  }

  /** Like a real connection, this reuses the buffer of a message once it has been handled. */
  receive({ from, gcEpoch, message }: SentMessage): void {
    if (!this.isUp) return;
    const writer = new ByteWriter();
    LOG_ENVELOPE.messages.write(writer, [message]);
    const messages = LOG_ENVELOPE.messages.read(new ByteReader(writer.view()));
    this.logs.receive(this.#cluster.now, from, { kind: "commit-log", gcEpoch, messages });
    writer.bytes.fill(0);
  }

  /** Returns whether the node had anything to do. */
  step(): boolean {
    const { now } = this.#cluster;
    if (!this.isUp) return false;
    this.#deadlines.advance(now);
    const synced = this.isDiskStalled ? [] : this.#unsynced.splice(0);
    for (const { writes } of synced) for (const { key, row } of writes) this.disk.set(key, row);
    for (const { token } of synced) this.#completions.deliver(now, token, "durable");
    const { needsFlush } = this.logs;
    if (needsFlush) this.logs.flush(now);
    return needsFlush || synced.length > 0;
  }

  get #peers(): readonly SteppedNode[] {
    return this.#cluster.nodes.filter((node) => node !== this && node.isUp);
  }

  #createLogs(): CommitLogs {
    const cluster = this.#cluster;
    const visible = new Map(this.disk);
    const store = (changes: readonly { readonly key: Key }[]): boolean => {
      if (this.full !== "rows") for (const { key } of changes) this.rows.add(userKeyOf(key));
      return this.full !== "rows";
    };
    const merge = (rows: readonly RowDelta[]): boolean => {
      for (const { key, delta } of rows) {
        assert.equal(Buffer.from(delta).toString(), userKeyOf(key), "a delta has changed");
      }
      return store(rows);
    };
    return new CommitLogs({
      self: this.id,
      actor: { high: this.id.charCodeAt(0), low: this.#disks },
      isVolatile: this.isVolatile,
      replyStore: new ReplyStore(this.#deadlines),
      rows: { get: (_, key) => visible.get(key) },
      replica: {
        isJournaled: () => true,
        *journalChosen() {
          yield 0;
          return true;
        },
        mergeChosen: (_, rows) => merge(rows),
        storeChosen: (_, changes) => store(changes),
        skippedChanges: 0,
      },
      sliceRows: SLICE_ROWS,
      isGcEpochExpired: (_, gcEpoch) => gcEpoch < this.oldestGcEpoch,
      hasLaterLayout: () => false,
      onResponse: () => {},
      storeDirect: () => "refused",
      effects: {
        send: (to, envelope) => cluster.send(this.id, to, envelope),
        persist: (writes, token) => {
          if (this.full === "logs") return false;
          for (const { key, row } of writes) visible.set(key, row);
          this.#unsynced.push({ writes, token });
          return true;
        },
        emit: ({ kind, partition }) => this.reports.push(`${kind} ${partition}`),
      },
      pending: (this.#pending = new PendingRows(() => {})),
      deadlines: this.#deadlines,
      completions: this.#completions,
      random: new Random(`${this.id} ${this.#boots++}`),
      layout: () => this.layout,
      isUp: (peer) => peer !== this.id && cluster.node(peer).isUp,
      gcEpoch: () => this.gcEpoch,
      wallMs: () => WALL_MS + cluster.now,
      refill: {
        isRefilling: () => this.isRefilling,
        refillAgain: () => (this.isRefilling = true),
        mayBeBehind: () => this.mayBeBehind,
      },
      onPeerEpoch: (_, peer, epoch) => this.reports.push(`epoch ${epoch} at ${peer}`),
      rootOf: () => ({ high: 0, low: this.rows.size }),
      stamp: () => 0,
      storeHint() {},
      onLogged: (_, key) => this.reports.push(`logged ${userKeyOf(key)}`),
      onHeld: () => {},
      isBackedUp: () => false,
    });
  }
}

export function idsOf(letters: string): NodeId[] {
  return letters.split("") as NodeId[];
}

export function matches({ from, to, kind, partition }: LogFilter, sent: SentMessage): boolean {
  const isLink = (from ?? sent.from).includes(sent.from) && (to ?? sent.to).includes(sent.to);
  const { message } = sent;
  const isOfPartition = (partition ?? message.partition) === message.partition;
  return isLink && isOfPartition && (kind ?? message.kind) === message.kind;
}

/** Returns the part of a layout that the commit logs use. */
function layoutOf(sketch: LayoutSketch, epoch: number): Layout {
  const { from, to = from, stage = WAITING, lost = "", leaving = lost } = sketch;
  const survivors = survivorsOf(idsOf(from), idsOf(lost));
  const shared = holdersOf(survivors, idsOf(to), stage);
  const holders = (partition: number): typeof shared => {
    assert.ok(partition <= PARTITION, "the partition must be within the layout");
    return shared;
  };
  const layout = {
    // The three epochs differ, so that a node cannot take one for another.
    epoch: epoch + 200,
    partitionCount: PARTITION + 1,
    regions: [],
    catalogue: { logFenceMs: 0 },
    change: { leaving: idsOf(leaving), lost: idsOf(lost) },
    holders,
    epochOf: (partition: number) => (partition === PARTITION ? epoch : epoch + 100),
    hasShrunk: () => shared.owners === survivors && survivors.length < from.length,
    owners: (partition: number) => holders(partition).owners,
    isOwner: (node: NodeId, partition: number) => holders(partition).owners.includes(node),
    isHolder: (node: NodeId, partition: number) => holders(partition).all.includes(node),
  };
  return layout as unknown as Layout;
}
