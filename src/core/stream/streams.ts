/**
 * Runs all streams of a node. See docs/internals/streams.md.
 *
 * One turn of the event loop reads one block and stores one block at most, and the streams take
 * turns. A request therefore waits equally long behind one stream and behind a hundred.
 */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { WorkTimer } from "../base/work-timer.ts";
import { RateMeter } from "../base/rate-meter.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import type { Subsystem, MessageHandlers } from "../protocol/subsystem.ts";
import { sizeOfRows } from "./block.ts";
import {
  NO_SENDER,
  type StreamCredit,
  type StreamEnvelope,
  type StreamMessage,
  type StreamOpen,
  type StreamSubject,
  type SubjectKind,
} from "./messages.ts";
import { type BlockSink, StreamReceiver, type StreamReceiverDeps } from "./stream-receiver.ts";
import { type BlockSource, StreamSender } from "./stream-sender.ts";
import { StreamWindow, WINDOW_BYTES_MAX } from "./stream-window.ts";

export interface StreamConfig {
  /** The largest block, on a node without clients. Its last rows may exceed it. */
  readonly blockBytes: number;
  /** The retry interval for messages that may have been lost. */
  readonly repeatMs: number;
}

export interface StreamsDeps {
  readonly self: NodeId;
  readonly config: StreamConfig;
  /** A random number, so that the IDs differ between the boots of this node. */
  readonly firstId: number;
  readonly effects: Pick<Effects<StreamEnvelope>, "send">;
  readonly deadlines: DeadlineWheel;
  readonly hasClients: (now: Instant) => boolean;
  readonly gcEpoch: () => number;
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
}

/** Serves one kind of subject. A subject is untrusted, and its bytes last only for the call. */
export interface SubjectHandler {
  /** Returns undefined to reject the stream. */
  openSource(
    now: Instant,
    to: NodeId,
    subject: Uint8Array,
    cursor: string,
  ): BlockSource | undefined;
  /** Called for each offer, including a repeated one. */
  onOffer?(now: Instant, from: NodeId, subject: Uint8Array): void;
}

export type IncomingStream = Pick<StreamReceiver, "close" | "isClosed">;

interface Outgoing {
  readonly to: NodeId;
  readonly sender: StreamSender;
  expiresAt: Instant;
}

/** A block is handled without interruption, so it is smaller while requests may be waiting. */
const BUSY_BLOCK_BYTES: number = 32 * 1024;
/** Credit cannot be taken back. Beyond this total, a stream gets one block at a time. */
const CREDIT_BYTES_MAX: number = 2 * WINDOW_BYTES_MAX;
const RATE_WINDOW_MS = 10_000;
const OUTGOING_MAX = 1_024;
/** A sender ends after this many intervals without a credit or a probe. */
const SILENT_REPEATS_MAX = 10;

export class Streams implements Subsystem {
  readonly handlers: MessageHandlers<StreamEnvelope> = {
    stream: (now, from, { payload }) => this.receive(now, from, payload),
  };
  readonly storedBytes: RateMeter = new RateMeter(RATE_WINDOW_MS);
  readonly #deps: StreamsDeps;
  readonly #timer: WorkTimer;
  readonly #handlers: Map<SubjectKind, SubjectHandler> = new Map();
  /** Both maps are in the order of the streams' next turns. */
  readonly #incoming: Map<StreamReceiver, NodeId> = new Map();
  readonly #outgoing: Map<string, Outgoing> = new Map();
  /** Messages to this node itself. */
  readonly #loopback: StreamMessage[] = [];
  readonly #window: StreamWindow = new StreamWindow();
  #lastId: number;

  constructor(deps: StreamsDeps) {
    this.#deps = deps;
    this.#lastId = deps.firstId;
    const work = { dueAt: () => this.#dueAt(), run: (now: Instant) => this.#run(now) };
    this.#timer = new WorkTimer(deps.deadlines, work);
  }

  start(now: Instant): void {
    this.#timer.start(now);
  }

  register(kind: SubjectKind, handler: SubjectHandler): void {
    this.#handlers.set(kind, handler);
  }

  /** Asks a node, which may be this one, to open a stream. The caller repeats a lost offer. */
  offer(now: Instant, to: NodeId, { subjectKind, subject }: StreamSubject): void {
    this.#send(to, { kind: "stream-offer", subjectKind, subject });
    this.update(now);
  }

  /** Reads a subject into the sink. The stream waits for a peer that is down until it is closed. */
  open(
    now: Instant,
    from: NodeId,
    subject: StreamSubject,
    sink: BlockSink,
    cursor?: string,
  ): IncomingStream {
    const { self, config, isGcEpochExpired, gcEpoch } = this.#deps;
    const deps: StreamReceiverDeps = {
      nextId: () => ++this.#lastId,
      send: (message) => this.#send(from, message),
      windowBytes: (at) => this.#windowBytes(at, receiver),
      blockBytes: (at) => this.blockBytes(at),
      isGcEpochExpired: (epoch) =>
        from === self ? epoch < gcEpoch() : isGcEpochExpired(from, epoch),
      repeatMs: config.repeatMs,
    };
    const copy = { ...subject, subject: new Uint8Array(subject.subject) };
    const measured: BlockSink = {
      readyAt: () => sink.readyAt(),
      prepare: (at, block) => sink.prepare?.(at, block) !== false,
      onEnd: (at, result) => sink.onEnd(at, result),
      store: (at, block, done) => {
        const bytes = sizeOfRows(block.rows);
        this.#window.onStored(at, bytes);
        this.storedBytes.add(at, bytes);
        sink.store(at, block, (doneAt, isDurable, skipped) => {
          done(doneAt, isDurable, skipped);
          this.update(doneAt);
        });
      },
    };
    const receiver: StreamReceiver = new StreamReceiver(deps, copy, measured, cursor);
    this.#incoming.set(receiver, from);
    this.#timer.fireBy(now, now);
    return receiver;
  }

  /** Call this when the `readyAt` of a source or sink has become earlier. */
  update(now: Instant): void {
    this.#timer.update(now);
  }

  /** Returns the size of block that this node stores or reads back in one turn. */
  blockBytes(now: Instant): number {
    return Math.min(this.#blockBytesMax(now), this.#window.blockBytes(now));
  }

  #blockBytesMax(now: Instant): number {
    const { config, hasClients } = this.#deps;
    return Math.min(config.blockBytes, hasClients(now) ? BUSY_BLOCK_BYTES : Infinity);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const [name, { to }] of this.#outgoing) if (to === peer) this.#closeOutgoing(now, name);
  }

  receive(now: Instant, from: NodeId, message: StreamMessage): void {
    this.#handle(now, from, message);
    this.update(now);
  }

  #handle(now: Instant, from: NodeId, message: StreamMessage): void {
    switch (message.kind) {
      case "stream-offer":
        return this.#handlers.get(message.subjectKind)?.onOffer?.(now, from, message.subject);
      case "stream-open":
        return this.#onOpen(now, from, message);
      case "stream-credit":
        return this.#onCredit(now, from, message);
      case "stream-close":
        return this.#closeOutgoing(now, nameOf(from, message.id));
      default:
        for (const [receiver, peer] of this.#incoming) {
          if (peer === from && receiver.id === message.id) return receiver.receive(now, message);
        }
    }
  }

  #onOpen(now: Instant, to: NodeId, open: StreamOpen): void {
    const { id, subjectKind, subject, cursor } = open;
    if (this.#outgoing.has(nameOf(to, id)) || this.#outgoing.size >= OUTGOING_MAX) return;
    const source = this.#handlers.get(subjectKind)?.openSource(now, to, subject, cursor);
    if (source === undefined) return this.#send(to, { kind: "stream-rejected", id });
    const sender = new StreamSender(open, ++this.#lastId, source, (each) => this.#send(to, each));
    this.#outgoing.set(nameOf(to, id), { to, sender, expiresAt: this.#expiryFrom(now) });
  }

  #onCredit(now: Instant, from: NodeId, credit: StreamCredit): void {
    const { id, isProbe } = credit;
    const outgoing = this.#outgoing.get(nameOf(from, id));
    if (outgoing !== undefined) {
      outgoing.expiresAt = this.#expiryFrom(now);
      outgoing.sender.onCredit(now, credit);
      if (outgoing.sender.isDone) this.#closeOutgoing(now, nameOf(from, id));
    } else if (isProbe) {
      this.#send(from, { kind: "stream-position", id, senderId: NO_SENDER, sentCount: 0 });
    }
  }

  #expiryFrom(now: Instant): Instant {
    return now + SILENT_REPEATS_MAX * this.#deps.config.repeatMs;
  }

  #closeOutgoing(now: Instant, name: string): void {
    const outgoing = this.#outgoing.get(name);
    this.#outgoing.delete(name);
    outgoing?.sender.source.onClosed?.(now);
  }

  #dueAt(): Instant {
    let at = this.#loopback.length > 0 ? 0 : Infinity;
    for (const each of this.#incoming.keys()) at = Math.min(at, each.requestAt, each.storeAt);
    for (const each of this.#outgoing.values()) {
      at = Math.min(at, each.expiresAt, each.sender.sendAt);
    }
    return at;
  }

  #run(now: Instant): void {
    for (const message of this.#loopback.splice(0)) this.#handle(now, this.#deps.self, message);
    for (const receiver of this.#incoming.keys()) {
      if (receiver.isClosed) this.#incoming.delete(receiver);
      else if (now >= receiver.requestAt) receiver.request(now);
    }
    for (const [name, { expiresAt }] of this.#outgoing) {
      if (now >= expiresAt) this.#closeOutgoing(now, name);
    }
    // Both are chosen first, because the work of one would postpone the other every time.
    const incoming = takeTurn(this.#incoming, ([receiver]) => now >= receiver.storeAt);
    const outgoing = takeTurn(this.#outgoing, ([, { sender }]) => now >= sender.sendAt);
    incoming?.[0].storeBlock(now);
    if (outgoing === undefined) return;
    const [name, { sender }] = outgoing;
    sender.sendBlock(now, this.#deps.gcEpoch(), this.#blockBytesMax(now));
    if (sender.isDone) this.#closeOutgoing(now, name);
  }

  #windowBytes(now: Instant, receiver: StreamReceiver): number {
    let unused = CREDIT_BYTES_MAX;
    for (const other of this.#incoming.keys()) if (other !== receiver) unused -= other.openCredit;
    return Math.max(1, Math.min(unused, this.#window.share(now, this.#incoming.size)));
  }

  #send(to: NodeId, payload: StreamMessage): void {
    if (to === this.#deps.self) this.#loopback.push(payload);
    else this.#deps.effects.send(to, { kind: "stream", payload });
  }
}

function nameOf(receiver: NodeId, id: number): string {
  return `${id} ${receiver}`;
}

/** Returns the first entry that is ready, and moves it to the end. */
function takeTurn<K, V>(map: Map<K, V>, isReady: (entry: [K, V]) => boolean): [K, V] | undefined {
  for (const entry of map) {
    if (!isReady(entry)) continue;
    map.delete(entry[0]);
    map.set(...entry);
    return entry;
  }
  return undefined;
}
