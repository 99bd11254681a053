/**
 * One question to whoever is at an address, as a client asks it, so that nodes answer it that are
 * no peers of ours, or not yet: how are you, which layout do you go by, may I join?
 *
 *     we ── greeting (client) ──▶ they
 *        ◀─────────── greeting ──
 *        ── the question ───────▶
 *        ◀─────────── its answer ──   and that is all
 */
import type { ByteWriter } from "../../core/base/bytes.ts";
import { utf8Decode } from "../../core/base/utf8.ts";
import type { LayoutAnswer, LayoutOrder } from "../../core/cluster/rebalance/admin.ts";
import { LAYOUT_ASK } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { decodeChangeTold, encodeChangeAsk } from "../../core/wire/admin-layout.ts";
import { decodeStatusTold, encodeStatusAsk, STATUS_BYTES_MAX } from "../../core/wire/admin.ts";
import { FRAME_KIND } from "../../core/wire/frame-kind.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { type Greeting, clientGreeting } from "../../core/wire/greeting.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { decodeRefusal, type Refusal } from "../../core/wire/refusal.ts";
import type { Address } from "../../net/tcp/address.ts";
import { dial } from "../../net/tcp/dial.ts";
import type { FrameHandler, FrameSocket, Plant } from "../../net/tcp/frame-socket.ts";
import { DONE, type Greeter, Handshake, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import { problemOf } from "./peer.ts";

/** What is asked, and how its answer is read: nothing of a frame that is none. */
export interface Question<Told> {
  readonly ask: (writer: ByteWriter) => void;
  readonly read: (kind: number, bytes: Uint8Array, start: number, end: number) => Told | undefined;
}

/** Or why there is none; `code` when it was refused by name. */
export type Answer<Told> =
  | { readonly told: Told }
  | { readonly problem: string; readonly code?: string };

/** How it is: a JSON document. */
export const STATUS: Question<string> = {
  ask: encodeStatusAsk,
  read: (kind, bytes, start, end) => {
    const told = kind === FRAME_KIND.statusTold ? decodeStatusTold(bytes, start, end) : undefined;
    return told === undefined ? undefined : utf8Decode(told);
  },
};

export const LAYOUT: Question<Layout> = {
  ask: (writer) => encodeMessage(writer, LAYOUT_ASK),
  read: (kind, bytes, start, end) => {
    const message = decodeMessage(kind, bytes, start, end);
    return message?.kind === "layout-told" ? message.layout : undefined;
  },
};

export function layoutOrder(order: LayoutOrder): Question<LayoutAnswer> {
  return {
    ask: (writer) => encodeChangeAsk(writer, { id: 1, order }),
    read: (kind, bytes, start, end) =>
      kind === FRAME_KIND.changeTold ? decodeChangeTold(bytes, start, end)?.answer : undefined,
  };
}

export interface Questioner {
  readonly plant: Plant;
  /** Who is of another one refuses to answer. */
  readonly clusterId: string;
  /** Who is meant, if it is not whoever is there. */
  readonly node?: NodeId;
  /** For the whole of it. */
  readonly timeoutMs: number;
}

export class NodeQuestion<Told> implements Greeter, FrameHandler {
  readonly answer: Promise<Answer<Told>>;
  readonly #question: Question<Told>;
  readonly #questioner: Questioner;
  readonly #frames: FrameSocket;
  readonly #timer: NodeJS.Timeout;
  #onAnswer: (answer: Answer<Told>) => void = () => {};

  constructor(question: Question<Told>, address: Address, questioner: Questioner) {
    const { plant, timeoutMs } = questioner;
    this.#question = question;
    this.#questioner = questioner;
    this.answer = new Promise((resolve) => {
      this.#onAnswer = resolve;
    });
    this.#frames = dial(plant, address);
    new Handshake(this.#frames, this, timeoutMs);
    this.#timer = setTimeout(() => this.recall(`no answer within ${timeoutMs} ms`), timeoutMs);
  }

  /** The answer then says so. */
  recall(problem: string): void {
    this.#finish({ problem });
    this.#frames.destroy(problem);
  }

  greeting(): Greeting {
    return clientGreeting(this.#questioner.clusterId);
  }

  judge(theirs: Greeting): Refusal | undefined {
    const { node = theirs.nodeId } = this.#questioner;
    if (theirs.role === "node" && theirs.nodeId === node) return undefined;
    const found = theirs.role === "node" ? theirs.nodeId : `a ${theirs.role}`;
    return { code: "WRONG_NODE", message: `expected ${node || "a node"}, found ${found}` };
  }

  onGreeted(frames: FrameSocket): void {
    frames.handler = this;
    frames.reader.limit = STATUS_BYTES_MAX + FRAME_OVERHEAD_BYTES;
    this.#question.ask(frames.writer);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    const problem = problemOf(failure);
    this.#finish(failure.kind === "ended" ? { problem } : { problem, code: failure.refusal.code });
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    // Both greet at once, so that a refusal comes behind the greeting.
    const refusal = kind === FRAME_KIND.refusal ? decodeRefusal(bytes, start, end) : undefined;
    if (refusal !== undefined) {
      this.onFailed(this.#frames, { kind: "refused", by: "them", refusal });
    }
    const told = this.#question.read(kind, bytes, start, end);
    this.#finish(told === undefined ? { problem: `a frame of kind ${kind}` } : { told });
    this.#frames.handler = DONE;
    this.#frames.end("answered");
    return false;
  }

  onWritten(): void {}

  onClose(reason: string): void {
    this.#finish({ problem: reason });
  }

  #finish(answer: Answer<Told>): void {
    clearTimeout(this.#timer);
    this.#onAnswer(answer);
  }
}
