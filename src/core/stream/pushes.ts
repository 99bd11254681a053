/**
 * Starts and accepts the pushes of a node (see `push.ts`).
 *
 *     subject: u64 the ID of the push · u64 tag
 *
 * The tag tells the receiver to which layout, bucket move or anti-entropy round the rows belong.
 */
import { RECORD_ROWS } from "../base/background-scheduler.ts";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { type KeyLoader, LOAD_POLL_MS, type Loading } from "../storage/row-cache.ts";
import { type BlockRow, sizeOfRows } from "./block.ts";
import type { StreamSubject, SubjectKind } from "./messages.ts";
import { Push, type PushDeps, type PushJob, type PushSource } from "./push.ts";
import type { OnBlockStored } from "./stream-receiver.ts";
import type { IncomingStream, Streams } from "./streams.ts";

export interface PushSink {
  readonly job: PushJob;
  /** See `BlockSink.store`. The work is already charged. */
  store(now: Instant, rows: readonly BlockRow[], done: OnBlockStored): void;
}

export interface PushAddress {
  readonly to: NodeId;
  readonly subjectKind: SubjectKind;
  readonly tag: number;
}

export interface PushesDeps extends KeyLoader {
  readonly streams: Streams;
  readonly deadlines: DeadlineWheel;
  /** A random number, so that the IDs differ between the boots of this node. */
  readonly firstId: number;
  readonly repeatMs: number;
  /** Whether the node is this one, or `onPeerLost` will report the end of its connection. */
  readonly hasConnection: (node: NodeId) => boolean;
}

/** Returns undefined to ignore an offer, which its sender then repeats. */
type AcceptPush = (now: Instant, from: NodeId, tag: number) => PushSink | undefined;

const SUBJECT_BYTES = 16;

export class Pushes implements Subsystem {
  readonly #deps: PushesDeps;
  /** The keys of both maps name the peer and the push. */
  readonly #outgoing: Map<string, Pick<Push<unknown>, "open">> = new Map();
  readonly #incoming: Map<string, { from: NodeId; stream: IncomingStream }> = new Map();
  #lastId: number;

  constructor(deps: PushesDeps) {
    this.#deps = deps;
    this.#lastId = deps.firstId;
  }

  register(subjectKind: SubjectKind, accept: AcceptPush): void {
    this.#deps.streams.register(subjectKind, {
      openSource: (_now, to, subject) =>
        this.#outgoing.get(`${to} ${new ByteReader(subject).u64()}`)?.open(),
      onOffer: (now, from, subject) => this.#onOffer(now, from, { subjectKind, subject }, accept),
    });
  }

  /** The push lasts until the caller closes it. */
  open<Item>(now: Instant, address: PushAddress, source: PushSource<Item>): Push<Item> {
    const { streams, deadlines, repeatMs } = this.#deps;
    const { to, subjectKind, tag } = address;
    const writer = new ByteWriter(SUBJECT_BYTES);
    writer.u64(++this.#lastId);
    writer.u64(tag);
    const [name, subject] = [`${to} ${this.#lastId}`, writer.finish()];
    const deps: PushDeps = {
      deadlines,
      repeatMs,
      offer: (at) => streams.offer(at, to, { subjectKind, subject }),
      wake: (at) => streams.update(at),
      onClosed: () => this.#outgoing.delete(name),
    };
    const push = new Push(now, deps, source);
    this.#outgoing.set(name, push);
    return push;
  }

  onPeerLost(_now: Instant, peer: NodeId): void {
    for (const [name, { from, stream }] of this.#incoming) {
      if (from !== peer) continue;
      stream.close();
      this.#incoming.delete(name);
    }
  }

  #onOffer(now: Instant, from: NodeId, offer: StreamSubject, accept: AcceptPush): void {
    const { streams, hasConnection } = this.#deps;
    const reader = new ByteReader(offer.subject);
    const [name, tag] = [`${from} ${reader.u64()}`, reader.u64()];
    if (!reader.finished || this.#incoming.has(name) || !hasConnection(from)) return;
    const sink = accept(now, from, tag);
    if (sink === undefined) return;
    // As in `Push`, this does not follow the charges of other work.
    let { readyAt } = sink.job;
    let loading: Loading | undefined;
    const stream = streams.open(now, from, offer, {
      readyAt: () => readyAt,
      prepare: (at, { rows }) => {
        loading ??= this.#deps.load(rows.map(({ key }) => key));
        readyAt = at + LOAD_POLL_MS;
        return loading.isDone;
      },
      store: (at, { rows }, done) => {
        sink.job.charge(at, rows.length * RECORD_ROWS, sizeOfRows(rows));
        readyAt = sink.job.readyAt;
        loading = undefined;
        sink.store(at, rows, done);
      },
      onEnd: () => this.#incoming.delete(name),
    });
    this.#incoming.set(name, { from, stream });
  }
}
