/**
 * How the nodes of an overlay reach each other: by TCP, with the frames, the greeting and the
 * listener of a cluster's nodes.
 *
 *     our questions ──▶ dialled by us    ──▶ and their answers come back on it
 *     our answers   ◀── dialled by them  ◀── their questions
 *
 * Not by UDP, though most messages are small: a record may have 256 KiB, and who answers on a
 * connection that was dialled is at that address. So nobody can speak in the name of another
 * address, nor have this node send more to somebody than it was sent from there.
 *
 * A connection lives as long as it is used. Whoever is asked now and then is dialled anew: a node
 * knows hundreds, and talks to a few at a time.
 */
import type { Contact, KademliaMessage } from "../core/kademlia/messages.ts";
import type { Destination } from "../core/kademlia/seat.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { Greeting } from "../core/wire/greeting.ts";
import { decodeKademlia } from "../core/wire/kademlia-codec.ts";
import { FRAME_KIND } from "../core/wire/frame-kind.ts";
import type { Refusal } from "../core/wire/refusal.ts";
import type { TransportFact } from "../server/runtime/host-fact.ts";
import type { Listener, ListenerOwner } from "../server/transport/listener.ts";
import { noteFailure } from "../server/transport/peer.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { Drain } from "../net/tcp/drain.ts";
import { dial } from "../net/tcp/dial.ts";
import type { FrameSocket, Plant } from "../net/tcp/frame-socket.ts";
import { DONE, Handshake, type HandshakeFailure } from "../net/tcp/handshake.ts";
import { OverlayLink, type OverlayLinkOwner } from "./overlay-link.ts";

/** Whom the connections serve. */
export interface OverlayEars {
  greeting(): Greeting;
  /** `link` is where an answer to it goes. */
  onMessage(from: NodeId, message: KademliaMessage, link: OverlayLink): void;
  /** No answer comes from there to what was asked before. */
  onUnreached(address: string): void;
  /** What a client asks that is no talk of an overlay; false when nobody may ask that. */
  onAsked(link: OverlayLink, kind: number, bytes: Uint8Array): boolean;
  note(fact: TransportFact): void;
}

export const GREETING_TIMEOUT_MS = 3_000;
/** Who dials closes first, so that nobody asks on a connection that is just being closed. */
const DIALLED_IDLE_MS = 30_000;
const ACCEPTED_IDLE_MS = 60_000;
/** Beyond that the idle one that was used the longest ago is ended. */
const DIALLED_MAX = 256;
/** Beyond that whoever comes is refused by name. */
const ACCEPTED_MAX = 512;

export class OverlayLinks implements ListenerOwner, OverlayLinkOwner {
  readonly #ears: OverlayEars;
  readonly #plant: Plant;
  readonly #listener: Listener | undefined;
  /** By address; the one that was used last is the last. */
  readonly #dialled: Map<string, OverlayLink> = new Map();
  readonly #accepted: Set<OverlayLink> = new Set();
  readonly #drain: Drain = new Drain();

  constructor(ears: OverlayEars, plant: Plant, listener: Listener | undefined) {
    this.#ears = ears;
    this.#plant = plant;
    this.#listener = listener;
    listener?.serve(this);
  }

  send({ node, address }: Destination, message: KademliaMessage): void {
    const link = this.#dialled.get(address) ?? this.#dial(address);
    if (link === undefined) return;
    this.#dialled.delete(address);
    this.#dialled.set(address, link);
    link.send(node, message);
  }

  /** When everything has left, or the time is over. */
  async sent(withinMs: number): Promise<void> {
    if (!this.#isQuiet) await this.#drain.wait(withinMs);
  }

  async close(): Promise<void> {
    const stopped = this.#listener?.stop();
    for (const link of [...this.#dialled.values(), ...this.#accepted]) {
      link.frames.end("the node is being closed");
    }
    await stopped;
  }

  // What the listener needs

  greeting(): Greeting {
    return this.#ears.greeting();
  }

  /** Whoever speaks here says of which overlay it is: a client of clusters is told by name. */
  judge({ clusterId }: Greeting): Refusal | undefined {
    if (clusterId === "") {
      const message = `this is no node of a cluster, but of ${this.greeting().clusterId}`;
      return { code: "WRONG_CLUSTER", message };
    }
    if (this.#accepted.size < ACCEPTED_MAX) return undefined;
    return { code: "BUSY", message: `the node has its ${ACCEPTED_MAX} connections` };
  }

  onNode(frames: FrameSocket, { nodeId }: Greeting): void {
    this.#accept(frames, nodeId as NodeId);
  }

  onScout(frames: FrameSocket): void {
    frames.handler = DONE;
    frames.end("met");
  }

  onClient(frames: FrameSocket): void {
    this.#accept(frames, undefined);
  }

  note(fact: TransportFact): void {
    this.#ears.note(fact);
  }

  // What the links need

  onFrame(link: OverlayLink, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    // Answers are looked at when a look-up is over, long after the frame.
    const body = bytes.slice(start, end);
    if (kind !== FRAME_KIND.overlayTalk) {
      return link.node === undefined && this.#ears.onAsked(link, kind, body);
    }
    const message = decodeKademlia(body, 0, body.length);
    if (message === undefined) return false;
    const from = link.node ?? clientIn(message.speaker);
    if (from === undefined) return false;
    // Whoever asks and does not listen is not answered.
    if (!link.isFull) this.#ears.onMessage(from, message, link);
    return true;
  }

  onQuiet(): void {
    if (this.#isQuiet) this.#drain.finish();
  }

  onClosed(link: OverlayLink, failure: HandshakeFailure): void {
    this.#accepted.delete(link);
    if (this.#dialled.get(link.address) === link) {
      this.#dialled.delete(link.address);
      this.#ears.onUnreached(link.address);
    }
    if (failure.kind === "refused") noteFailure(this, link.address, failure);
    this.onQuiet();
  }

  get #isQuiet(): boolean {
    for (const link of this.#dialled.values()) if (!link.isQuiet) return false;
    return true;
  }

  #accept(frames: FrameSocket, node: NodeId | undefined): void {
    const link = new OverlayLink(frames, "", this, ACCEPTED_IDLE_MS);
    this.#accepted.add(link);
    link.open(node);
  }

  /** Nothing for an address that a stranger made up. */
  #dial(text: string): OverlayLink | undefined {
    const address = parseAddress(text);
    if ("problem" in address || address.port === 0) return undefined;
    if (this.#dialled.size >= DIALLED_MAX) this.#endOldest();
    const frames = dial(this.#plant, address);
    const link = new OverlayLink(frames, text, this, DIALLED_IDLE_MS);
    new Handshake(frames, link, GREETING_TIMEOUT_MS);
    return link;
  }

  /** One that has something to say is left alone: it may be all that a node gives away. */
  #endOldest(): void {
    for (const link of this.#dialled.values()) {
      if (link.isQuiet) return link.frames.end("not used for long");
    }
  }
}

/** A client goes by the name that it gives, since nobody can ask for it: it has no address. */
function clientIn({ node, address }: Contact): NodeId | undefined {
  return address === "" ? node : undefined;
}
