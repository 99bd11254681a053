/**
 * One connection of an overlay, dialled by this node or by the other.
 *
 *     messages ──▶ waiting ──(greeted)──▶ as much as the other side takes ──▶ socket
 *
 * Who is there shows in its greeting. A message for somebody else is then dropped: whoever was
 * asked by name is silent, and soon forgotten at this address.
 *
 * What waits are the messages themselves, not their bytes: a node that leaves gives away all that
 * it holds at once, and needs no second copy of it.
 */
import type { KademliaMessage } from "../core/kademlia/messages.ts";
import { OVERLAY_RECORD_BYTES_MAX } from "../core/kademlia/messages.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { Greeting } from "../core/wire/greeting.ts";
import { encodeKademlia } from "../core/wire/kademlia-codec.ts";
import type { Refusal } from "../core/wire/refusal.ts";
import type { FrameHandler, FrameSocket } from "../net/tcp/frame-socket.ts";
import type { Greeter, HandshakeFailure } from "../net/tcp/handshake.ts";

export interface OverlayLinkOwner {
  greeting(): Greeting;
  /** A whole frame, a view. False for one that has no place here: the connection ends. */
  onFrame(link: OverlayLink, kind: number, bytes: Uint8Array, start: number, end: number): boolean;
  /** All that waited has left. */
  onQuiet(): void;
  /** Once, whoever ended it, and whether they had greeted or not. */
  onClosed(link: OverlayLink, failure: HandshakeFailure): void;
}

interface Letter {
  /** Whoever is there, when it is nobody by name. */
  readonly to: NodeId | undefined;
  readonly message: KademliaMessage;
}

/** A record, with as many contacts as an answer may have and whatever else is around it. */
const FRAME_BYTES_MAX = OVERLAY_RECORD_BYTES_MAX + 32 * 1024;
/** Bytes on their way to one node; what follows waits. */
const OUTBOUND_BYTES_MAX: number = 1024 * 1024;
/** All that a node holds may go to one neighbour when it leaves. Beyond that messages are lost. */
const WAITING_MAX = 65_536;

export class OverlayLink implements Greeter, FrameHandler {
  readonly frames: FrameSocket;
  /** Where it was dialled; empty for one that came in. */
  readonly address: string;
  /** Undefined before the greeting, and for a client: it has no name that others could know. */
  node: NodeId | undefined = undefined;
  readonly #owner: OverlayLinkOwner;
  readonly #idleMs: number;
  #waiting: Letter[] = [];
  #isGreeted = false;

  constructor(frames: FrameSocket, address: string, owner: OverlayLinkOwner, idleMs: number) {
    this.frames = frames;
    this.address = address;
    this.#owner = owner;
    this.#idleMs = idleMs;
  }

  get isQuiet(): boolean {
    return this.#waiting.length === 0 && this.frames.outboundBytes === 0;
  }

  /** The other side does not take what it asks for. */
  get isFull(): boolean {
    return this.frames.outboundBytes >= OUTBOUND_BYTES_MAX;
  }

  send(to: NodeId | undefined, message: KademliaMessage): void {
    if (!this.frames.isOpen || this.#waiting.length === WAITING_MAX) return;
    this.#waiting.push({ to, message });
    this.#fill();
  }

  // The handshake of one that was dialled

  greeting(): Greeting {
    return this.#owner.greeting();
  }

  judge({ role }: Greeting): Refusal | undefined {
    if (role === "node") return undefined;
    return { code: "WRONG_NODE", message: `expected a node, found a ${role}` };
  }

  onGreeted(_frames: FrameSocket, { nodeId }: Greeting): void {
    this.open(nodeId === "" ? undefined : nodeId);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    this.#waiting = [];
    this.#owner.onClosed(this, failure);
  }

  // After it

  open(node: NodeId | undefined): void {
    this.node = node;
    this.#isGreeted = true;
    this.frames.handler = this;
    this.frames.reader.limit = FRAME_BYTES_MAX;
    this.frames.closeWhenIdle(this.#idleMs);
    this.#fill();
    if (this.isQuiet) this.#owner.onQuiet();
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const isGood = this.#owner.onFrame(this, kind, bytes, start, end);
    if (!isGood) this.frames.destroy(`a frame of kind ${kind} is malformed, or has no place here`);
    return isGood;
  }

  onWritten(): void {
    this.#fill();
    if (this.isQuiet) this.#owner.onQuiet();
  }

  onClose(reason: string): void {
    this.onFailed(this.frames, { kind: "ended", reason });
  }

  #fill(): void {
    if (!this.#isGreeted) return;
    let taken = 0;
    while (taken < this.#waiting.length && !this.isFull) {
      const { to, message } = this.#waiting[taken++]!;
      if (to === undefined || to === this.node) encodeKademlia(this.frames.writer, message);
    }
    if (taken > 0) this.#waiting = this.#waiting.slice(taken);
  }
}
