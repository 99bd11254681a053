/**
 * A TCP connection from the client library to a simulated node. The library sees a socket that
 * carries the real frames. The other end answers the handshake and the requests for the layout, as
 * the server's transport does, and passes all other requests to the node.
 *
 *     the node is paused           it reads nothing until it resumes, and then reads everything
 *     the link is cut              the bytes of both directions wait until it heals
 *     the process is down          its kernel resets the connection
 *     the node crashed silently    nothing happens until it restarts, and bytes then cause a reset
 *     the node stops gracefully    it announces the close, if it has answered every request
 *
 * Bytes that the library has written still arrive after it has closed the socket. A request can
 * therefore reach a node long after its call has ended elsewhere.
 */
import { EventEmitter } from "node:events";
import { assert } from "#src/core/base/assert.ts";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { forwardResponse } from "#src/core/protocol/messages.ts";
import { FRAME_KIND, FrameReader } from "#src/core/wire/frame.ts";
import { clientHandshake, encodeHandshake } from "#src/core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import { CLOSING, encodeRejection } from "#src/core/wire/rejection.ts";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { VirtualProcess } from "./virtual-process.ts";

/** How often bytes that cannot arrive are sent again. */
const RETRANSMIT_MS = 50;
const FRAME_BYTES_MAX = 1 << 24;

export interface SocketDeps {
  readonly sim: Simulation;
  readonly process: VirtualProcess;
  readonly node: NodeHandle;
  drawDelayMs(): number;
  /** Whether packets pass between the client and the node's machine. */
  isReachable(): boolean;
  /** Called once the node's end of the connection is gone. */
  onEnded(): void;
}

/** One direction of a connection. It delivers in order, and only while `isOpen` holds. */
class Pipe {
  readonly #deps: SocketDeps;
  readonly #isOpen: () => boolean;
  readonly #deliveries: { readonly dueAt: number; readonly deliver: () => void }[] = [];

  constructor(deps: SocketDeps, isOpen: () => boolean) {
    this.#deps = deps;
    this.#isOpen = isOpen;
  }

  send(deliver: () => void): void {
    const { sim } = this.#deps;
    const delayMs = this.#deps.drawDelayMs();
    this.#deliveries.push({ dueAt: sim.now + delayMs, deliver });
    if (this.#deliveries.length === 1) sim.after(delayMs, () => this.#deliverFirst());
  }

  #deliverFirst(): void {
    const { sim } = this.#deps;
    if (!this.#isOpen()) return sim.after(RETRANSMIT_MS, () => this.#deliverFirst());
    const { deliver } = this.#deliveries.shift()!;
    const [next] = this.#deliveries;
    if (next) sim.after(Math.max(0, next.dueAt - sim.now), () => this.#deliverFirst());
    deliver();
  }
}

/** It has the members of `net.Socket` that `BatchingSocket` uses on a client's connection. */
export class SimulatedSocket extends EventEmitter {
  readonly node: NodeHandle;
  readonly remoteAddress: string;
  connecting = true;
  writable = true;
  readonly #deps: SocketDeps;
  readonly #toNode: Pipe;
  readonly #toClient: Pipe;
  readonly #reader = new FrameReader(FRAME_BYTES_MAX);
  #nodeEnd: "dialed" | "open" | "gone" = "dialed";
  #openRequests = 0;

  constructor(deps: SocketDeps) {
    super();
    this.#deps = deps;
    this.node = deps.node;
    this.remoteAddress = deps.node.id;
    this.#toNode = new Pipe(deps, () => deps.isReachable() && !deps.node.isPaused);
    this.#toClient = new Pipe(deps, () => deps.isReachable());
    this.#toNode.send(() => this.#accept());
  }

  // The client's end

  write(bytes: Uint8Array, onWritten: () => void): void {
    const chunk = Uint8Array.from(bytes);
    if (this.writable) this.#toNode.send(() => this.#read(chunk));
    this.#deps.process.after(0, onWritten);
  }

  destroy(): void {
    if (!this.writable) return;
    this.writable = false;
    this.#toNode.send(() => this.#endAtNode());
    this.#deps.process.after(0, () => this.emit("close"));
  }

  end(): void {
    this.destroy();
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  resume(): void {}

  unref(): void {}

  // The node's end

  sendLayout(): void {
    const { layout, awaitsLayout } = this.node;
    this.#send((writer) => encodeMessage(writer, layoutResponse(layout, awaitsLayout)));
  }

  onNodeDown(cause: "stop" | "crash" | "crash-silent"): void {
    if (this.#nodeEnd !== "open") return;
    if (cause === "stop" && this.#openRequests === 0) {
      const rejection = { code: CLOSING, message: "the node is shutting down" };
      this.#send((writer) => encodeRejection(writer, rejection));
    }
    if (cause === "crash-silent") this.#endAtNode();
    else this.#reset();
  }

  #accept(): void {
    if (!this.node.isUp) return this.#reset();
    this.#nodeEnd = "open";
    const { id, layout, clockMs } = this.node;
    const handshake = {
      ...clientHandshake(layout.clusterId),
      role: "node",
      nodeId: id,
      generation: 1,
      layoutEpoch: layout.epoch,
      layoutFingerprint: layout.fingerprint(),
      address: `${id}:1`,
      clock: { clockMs, agreedMs: clockMs },
    } as const;
    this.#send((writer) => encodeHandshake(writer, handshake));
  }

  #read(chunk: Uint8Array): void {
    if (this.#nodeEnd === "gone") return this.#reset();
    const problem = this.#reader.push(chunk, (kind, bytes, start, end) => {
      if (kind !== FRAME_KIND.handshake) this.#serve(kind, bytes.slice(start, end));
      return this.#nodeEnd === "open";
    });
    assert(problem === undefined, "the client library sent an invalid frame");
  }

  /** Unlike the server, it also takes scripts, which otherwise come only from a Redis gateway. */
  #serve(kind: number, body: Uint8Array): void {
    const message = decodeMessage(kind, body, 0, body.length);
    if (message?.kind === "layout-request") return this.sendLayout();
    assert(message?.kind === "forward-request", "the client library sent frame kind {}", kind);
    const { id } = message.request;
    this.#openRequests++;
    this.node.request(message.request, (outcome) => {
      this.#openRequests--;
      this.#send((writer) => encodeMessage(writer, forwardResponse(id, outcome)));
    });
  }

  #send(encode: (writer: ByteWriter) => void): void {
    if (this.#nodeEnd !== "open") return;
    const writer = new ByteWriter();
    encode(writer);
    this.#toClient.send(() => {
      this.connecting = false;
      if (this.writable) this.#deps.process.run(() => this.emit("data", writer.finish()));
    });
  }

  #reset(): void {
    this.#endAtNode();
    this.#toClient.send(() => this.destroy());
  }

  #endAtNode(): void {
    this.#nodeEnd = "gone";
    this.#deps.onEnded();
  }
}
