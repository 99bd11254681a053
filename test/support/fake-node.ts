/** A listener that performs a node's handshake and sends the responses that a test provides. */
import { Layout } from "#src/core/model/ring/layout.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { HandshakeMessage } from "#src/core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import type { FrameSocket } from "#src/net/tcp/frame-socket.ts";
import type { TransportSecurity } from "#src/net/tcp/security.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import { NodeListener } from "#src/server/transport/listener.ts";
import { NODE } from "./raw-connection.ts";

export type Reply = (message: Message, layout: Layout) => Message | undefined;

export class FakeNode {
  readonly id: NodeId;
  readonly received: Message[] = [];
  layout: Layout;
  clockOffsetMs = 0;
  readonly address: string;
  readonly #listener: NodeListener;
  readonly #reply: Reply;
  readonly #connections: FrameSocket[] = [];

  private constructor(listener: NodeListener, port: number, reply: Reply, name: string) {
    this.id = nodeId(name);
    this.#listener = listener;
    this.#reply = reply;
    this.address = `127.0.0.1:${port}`;
    this.layout = this.layoutOf(1);
    listener.serve({
      localHandshake: () => this.#handshake(),
      validatePeer: () => undefined,
      onNode: (frames) => frames.destroy("not expected"),
      onProbe: (frames) => frames.destroy("not expected"),
      onClient: (frames) => this.#onClient(frames),
      emit: () => {},
    });
  }

  static async start(reply: Reply, name = "fake", security?: TransportSecurity): Promise<FakeNode> {
    const socketEnv = { tick: new Tick(), pool: new WriterPool(), ...(security && { security }) };
    const listener = new NodeListener(socketEnv, 1_000);
    const { port } = await listener.listen({ host: "127.0.0.1", port: 0 });
    return new FakeNode(listener, port, reply, name);
  }

  layoutOf(epoch: number): Layout {
    return new Layout({
      epoch,
      clusterId: "gramme",
      strategy: "ring",
      replicas: 1,
      partitionCount: 16,
      nodes: [{ id: this.id, address: this.address, weight: 1, zone: "" }],
      ownerIndexes: new Uint16Array(16),
    });
  }

  async stop(): Promise<void> {
    for (const connection of this.#connections) connection.destroy("stopped");
    await this.#listener.stop();
  }

  #handshake(): HandshakeMessage {
    return {
      ...NODE,
      clock: {
        clockMs: Date.now() + this.clockOffsetMs,
        agreedMs: Date.now() + this.clockOffsetMs,
      },
      nodeId: this.id,
      layoutEpoch: this.layout.epoch,
      layoutFingerprint: this.layout.fingerprint(),
      address: this.address,
    };
  }

  #onClient(frames: FrameSocket): void {
    this.#connections.push(frames);
    frames.reader.limit = 2 ** 20;
    frames.handler = {
      onFrame: (kind, bytes, start, end) => {
        const message = decodeMessage(kind, bytes, start, end);
        if (message === undefined) return false;
        this.received.push(message);
        const reply = this.#reply(message, this.layout);
        if (reply !== undefined) encodeMessage(frames.writer, reply);
        return true;
      },
      onWritten: () => {},
      onClose: () => {},
    };
  }
}
