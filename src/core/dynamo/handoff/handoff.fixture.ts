/**
 * A `Handoff` in isolation. The test controls its disk, connections, clock and peer responses. Node
 * `me` stores the hints, and by default `a`, `b` and `c` own every key.
 */
import assert from "node:assert/strict";
import { Completions } from "../../protocol/completions.ts";
import { BackgroundScheduler } from "../../base/background-scheduler.ts";
import { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { Random } from "../../base/random.ts";
import { EMPTY_CONTEXT } from "../../model/causality/context.ts";
import { decodeRecord, encodeRecord } from "../../model/causality/record-codec.ts";
import { putDelta, REGISTER } from "../../model/causality/record.ts";
import { registerPayload } from "../../model/causality/register.ts";
import { type Key, keyOf } from "../../model/keys/key.ts";
import type { MoveStage } from "../../model/ring/changes/layout-change.ts";
import { Layout } from "../../model/ring/layout.ts";
import { type NodeId, nodeId } from "../../model/node-id.ts";
import type { CoreEvent } from "../../node/events.ts";
import { DEFAULT_CONFIG, type NodeConfig } from "../../protocol/config.ts";
import { hint } from "../../protocol/messages.ts";
import type { DiskWriteResult, RowWrite } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import type { StreamEnvelope } from "../../stream/messages.ts";
import { type PushNode, pushNode } from "../../stream/pushes.fixture.ts";
import type { HintCommand, HintReport, TargetHints } from "./admin.ts";
import { Handoff } from "./handoff.ts";
import { decodeHintRow } from "./hint-row.ts";
import { HINT_PARTITIONS } from "./hint-store.ts";
import type { JournalWriter } from "../../journal/appender.ts";
import { NO_JOURNALS } from "../../journal/no-journals.fixture.ts";

export const SELF: NodeId = nodeId("me");
export const PARTITIONS = 16;

/** A hint that has reached a recipient, which may be the node itself. Each block has one hint. */
export interface Sent {
  readonly to: string;
  readonly key: Key;
  readonly record: Uint8Array;
  readonly respond: (isStored: boolean) => void;
}

export interface FixtureOptions {
  readonly owners?: readonly string[];
  readonly config?: Partial<NodeConfig>;
  /** The storage left by a previous boot. */
  readonly engine?: MemoryEngine;
  readonly journals?: JournalWriter;
}

export class HandoffFixture {
  now: Instant = 10_000;
  readonly engine: MemoryEngine;
  readonly deadlines: DeadlineWheel = new DeadlineWheel();
  readonly connected: Set<string> = new Set();
  /** The nodes that no message reaches, although they may count as connected. */
  readonly deaf: Set<string> = new Set();
  readonly events: CoreEvent[] = [];
  /** The results reported to the coordinator, by request ID. */
  readonly stored: Map<number, DiskWriteResult> = new Map();
  layout: Layout;
  sent: Sent[] = [];
  repairedAt: Instant = 0;
  /** The peers that anti-entropy was asked to compare, and the keys reported to tombstone GC. */
  readonly missed: NodeId[] = [];
  readonly hinted: Key[] = [];
  /** The result of subsequent disk writes. */
  disk: DiskWriteResult = "durable";
  readonly scheduler: BackgroundScheduler;
  readonly handoff: Handoff;
  readonly #targets = new Completions();
  #completions: { readonly token: number; readonly answer: DiskWriteResult }[] = [];
  #lastId = 0;
  readonly #nodes: Map<NodeId, PushNode> = new Map();

  constructor({ owners = ["a", "b", "c"], config = {}, engine, journals }: FixtureOptions = {}) {
    this.engine =
      engine ?? new MemoryEngine({ completed: () => {}, failed: () => {} }, { high: 1, low: 2 });
    this.layout = layoutOf(1, owners);
    this.scheduler = new BackgroundScheduler((config.backgroundPercentMax ?? 100) / 100);
    this.handoff = new Handoff({
      completions: this.#targets,
      journals: journals ?? NO_JOURNALS,
      self: SELF,
      config: { ...DEFAULT_CONFIG, hintDeliveryDelayMs: 100, ...config },
      rows: this.engine,
      random: new Random("handoff"),
      effects: {
        send: () => assert.fail("unexpected message"),
        persist: (writes, token) => this.#persist(writes, token),
        reply: () => assert.fail("unexpected reply"),
        emit: (event) => this.events.push(event),
        contact: () => {},
      },
      deadlines: this.deadlines,
      layout: () => this.layout,
      pushes: this.#nodeOf(SELF).pushes,
      reconcileLayouts: () => {},
      repairedAt: () => this.repairedAt,
      onWriteMissed: (_now, peer) => this.missed.push(peer),
      onHintStored: (key) => this.hinted.push(key),
      isConnected: (node) => this.connected.has(node),
      job: this.scheduler.job("hints"),
      onStored: (_now, _to, id, result) => this.stored.set(id, result),
      receiveBlock: ([row], done) => {
        const respond = (isStored: boolean): void => done(this.now, () => isStored);
        this.sent.push({ to: SELF, key: row!.key, record: row!.record, respond });
      },
    });
    this.handoff.start(this.now);
  }

  /** Creates a fixture whose startup count has finished. */
  static ready(options: FixtureOptions = {}): HandoffFixture {
    const fixture = new HandoffFixture(options);
    fixture.pass(1_000);
    return fixture;
  }

  connect(name: string): void {
    this.connected.add(name);
    this.handoff.onPeerUp(this.now, nodeId(name));
  }

  disconnect(name: string): void {
    this.connected.delete(name);
    this.handoff.onPeerLost(this.now, nodeId(name));
  }

  follow(owners: readonly string[], names: readonly string[] = owners): void {
    this.adopt(layoutOf(this.layout.epoch + 1, owners, names));
  }

  adopt(layout: Layout): void {
    this.layout = layout;
    this.handoff.onLayout(this.now);
  }

  /** Stores a hint as if a coordinator had sent it, and completes the disk write. */
  store(key: string, target: string, record: Uint8Array): string {
    const id = ++this.#lastId;
    const message = hint(id, this.layout.epoch, 0, 100, nodeId(target), keyOf("b", key), record);
    const rejection = this.handoff.acceptHint(this.now, nodeId("a"), message);
    this.complete();
    return rejection ?? this.stored.get(id)!;
  }

  /** Completes all pending disk writes. */
  complete(): void {
    while (this.#completions.length > 0) {
      for (const { token, answer: result } of this.#completions.splice(0)) {
        this.#targets.deliver(this.now, token, result);
      }
    }
  }

  /** Advances time, running each deadline when it is due and completing disk writes immediately. */
  pass(ms: number): void {
    const until = this.now + ms;
    for (;;) {
      const next = this.deadlines.earliest ?? Infinity;
      if (next > until) break;
      this.now = Math.max(this.now, next);
      this.deadlines.advance(this.now);
      this.complete();
    }
    this.now = until;
  }

  /** Removes and returns the sent messages. */
  take(): Sent[] {
    return this.sent.splice(0);
  }

  accept({ respond }: Sent): void {
    respond(true);
    this.pass(0);
  }

  reject({ respond }: Sent): void {
    respond(false);
    this.pass(0);
  }

  /** Runs for `ms`, acknowledging every hint immediately. */
  serve(ms: number): Sent[] {
    const all: Sent[] = [];
    for (const end = this.now + ms; this.now < end; this.pass(1)) {
      for (const sent of this.take()) {
        all.push(sent);
        this.accept(sent);
      }
    }
    return all;
  }

  execute(command: HintCommand): HintReport {
    return this.handoff.execute(this.now, command);
  }

  deliver(target?: string): HintReport {
    return this.execute({
      kind: "deliver",
      target: target === undefined ? target : nodeId(target),
    });
  }

  drop(target: string): HintReport {
    return this.execute({ kind: "drop", target: nodeId(target) });
  }

  hintsFor(target: string): TargetHints | undefined {
    return this.execute({ kind: "list" }).targets.find((hints) => hints.target === target);
  }

  /** Returns the record that the disk has for this target. */
  recordFor(key: Key, target: NodeId): Uint8Array | undefined {
    const row = this.engine.get(HINT_PARTITIONS + this.layout.partitioner.of(key), key);
    const stored = row instanceof Uint8Array ? decodeHintRow(row) : undefined;
    return stored?.targets.includes(target) === true ? stored.record : undefined;
  }

  /** Returns the number of keys and bytes stored for a target. */
  count(target: string): readonly [keys: number, bytes: number] {
    const hints = this.hintsFor(target);
    return [hints?.keys ?? 0, hints?.bytes ?? 0];
  }

  #nodeOf(self: NodeId): PushNode {
    if (this.#nodes.has(self)) return this.#nodes.get(self)!;
    const { deadlines } = this;
    const send = (to: NodeId, { payload }: StreamEnvelope): void => {
      const onDeadline = (now: Instant): void =>
        this.#nodeOf(to).streams.receive(now, self, payload);
      if (!this.deaf.has(to)) deadlines.defer(this.now, { onDeadline });
    };
    const node = pushNode({ self, deadlines, effects: { send } }, 1);
    this.#nodes.set(self, node);
    if (self === SELF) return node;
    node.pushes.register("hints", () => ({
      job: { readyAt: 0, charge: () => {} },
      store: (_now, [row], done) => {
        const respond = (isStored: boolean): void => done(this.now, true, isStored ? [] : [0]);
        if (row === undefined) respond(true);
        else this.sent.push({ to: self, key: row.key, record: row.record, respond });
      },
    }));
    return node;
  }

  #persist(writes: readonly RowWrite[], token: number): boolean {
    if (this.disk === "durable") this.engine.write(writes, token);
    this.#completions.push({ token, answer: this.disk });
    return this.disk === "durable";
  }
}

/**
 * Returns a record from one writer with a value of `valueBytes`. It is concurrent with other
 * writers.
 */
export function recordOf(writer: number, valueBytes = 0): Uint8Array {
  const dot = { high: writer, low: 0, epoch: 1, n: 1, kind: REGISTER, path: "" };
  const payload = registerPayload({ ms: writer, tick: 0 }, new Uint8Array(valueBytes));
  return encodeRecord(putDelta(EMPTY_CONTEXT, { ...dot, payload: payload.slice() }));
}

export function joined(one: Uint8Array, other: Uint8Array): Uint8Array {
  return encodeRecord(decodeRecord(one)!.join(decodeRecord(other)!));
}

/** Returns a layout in which every partition is at this stage of a move. */
export function movingLayout(
  epoch: number,
  from: readonly string[],
  to: readonly string[],
  stage: MoveStage,
  leaving: readonly string[] = [],
): Layout {
  const [before, after] = [from, to].map((owners) => layoutOf(epoch, owners, [...from, ...to]));
  const { strategy, replicas, regionReplicas, ownerIndexes } = after!;
  const stages = new Uint8Array(PARTITIONS).fill(stage);
  const members = { leaving: leaving.map(nodeId), joining: [], lost: [] };
  const target = { id: epoch, strategy, replicas, regionReplicas, ownerIndexes };
  const change = { ...target, ...members, stages, amendedMoves: new Map(), isPaused: false };
  return new Layout({ ...before!.data, change });
}

export function layoutOf(
  epoch: number,
  owners: readonly string[],
  names: readonly string[] = owners,
): Layout {
  const ids = [...new Set([...names, SELF])].toSorted();
  const row = owners.map((name) => ids.indexOf(name));
  return new Layout({
    epoch,
    clusterId: "stand",
    strategy: "by-hand",
    replicas: owners.length,
    partitionCount: PARTITIONS,
    nodes: ids.map((id) => ({ id: nodeId(id), address: `${id}:1`, weight: 1, zone: "" })),
    ownerIndexes: Uint16Array.from(Array.from({ length: PARTITIONS }, () => row).flat()),
  });
}
