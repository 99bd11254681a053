/**
 * One node of the ceiling, run as a child process. It forwards frames and responds, but stores
 * nothing. The parent sends it the ports of all three nodes and queries its CPU time.
 */
import { type AddressInfo, createServer, type Socket } from "node:net";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { type FrameHandler, type SocketEnv, FrameSocket } from "#src/net/tcp/frame-socket.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import {
  type Coding,
  type FanOutOperation,
  CLIENT_INDEX,
  FRAME_LIMIT,
  NODE_COUNT,
  connected,
  FanOutFrames,
  sendHandshake,
} from "./fan-out-frames.ts";

/** Coordinator state of one operation: the client and the number of outstanding responses. */
class Slot {
  client: FrameSocket | undefined = undefined;
  requestId = 0;
  expected = 0;
  isAnswered = false;
}

class FanOutNode {
  readonly #frames: FanOutFrames;
  readonly #replicaCount: number;
  readonly #socketEnv: SocketEnv = { tick: new Tick(), pool: new WriterPool() };
  readonly #peers: FrameSocket[] = [];
  readonly #slots: Slot[] = [];
  readonly #free: number[] = [];
  /** The peer that receives the next read. Reads alternate between the two peers. */
  #next = 0;

  constructor(operation: FanOutOperation, valueBytes: number, coding: Coding) {
    this.#frames = new FanOutFrames(operation, valueBytes, coding);
    this.#replicaCount = operation === "put" ? NODE_COUNT - 1 : 1;
  }

  get peerCount(): number {
    return this.#peers.length;
  }

  accept(socket: Socket): void {
    const frames = new FrameSocket(socket, IGNORING, this.#socketEnv);
    frames.reader.limit = FRAME_LIMIT;
    frames.handler = {
      ...IGNORING,
      onFrame: (_kind, bytes, start) => {
        if (bytes[start] !== CLIENT_INDEX) this.#join(frames);
        else frames.handler = this.#forClient(frames);
        return true;
      },
    };
  }

  async dial(port: number, index: number): Promise<void> {
    const frames = new FrameSocket(await connected(port), IGNORING, this.#socketEnv);
    frames.reader.limit = FRAME_LIMIT;
    sendHandshake(frames, index);
    this.#join(frames);
  }

  #join(peer: FrameSocket): void {
    this.#peers.push(peer);
    peer.handler = {
      ...IGNORING,
      onFrame: (kind, bytes, start, end) => {
        const id = this.#frames.idOf(kind, bytes, start, end);
        if (kind === FRAME_KIND.writeAck || kind === FRAME_KIND.digestMatch) {
          this.#onReplicaResponse(id);
        } else this.#frames.send(peer, this.#frames.fromReplica, id);
        return true;
      },
    };
  }

  #forClient(client: FrameSocket): FrameHandler {
    return {
      ...IGNORING,
      onFrame: (kind, bytes, start, end) => {
        this.#onRequest(client, this.#frames.idOf(kind, bytes, start, end));
        return true;
      },
    };
  }

  #onRequest(client: FrameSocket, requestId: number): void {
    const id = this.#free.pop() ?? this.#slots.push(new Slot()) - 1;
    const slot = this.#slots[id]!;
    slot.client = client;
    slot.requestId = requestId;
    slot.expected = this.#replicaCount;
    slot.isAnswered = false;
    for (let count = 0; count < this.#replicaCount; count++) {
      this.#next = 1 - this.#next;
      this.#frames.send(this.#peers[this.#next]!, this.#frames.toReplica, id);
    }
  }

  #onReplicaResponse(id: number): void {
    const slot = this.#slots[id]!;
    if (!slot.isAnswered) {
      slot.isAnswered = true;
      this.#frames.send(slot.client!, this.#frames.response, slot.requestId);
    }
    if (--slot.expected === 0) this.#free.push(id);
  }
}

const IGNORING: FrameHandler = {
  onFrame: () => true,
  onWritten: () => {},
  onClose: () => {},
};

async function runNode(
  index: number,
  operation: FanOutOperation,
  valueBytes: number,
  coding: Coding,
): Promise<void> {
  const node = new FanOutNode(operation, valueBytes, coding);
  const server = createServer((socket) => node.accept(socket));
  await new Promise<void>((resolve) => {
    server.listen({ host: "127.0.0.1", port: 0 }, resolve);
  });
  process.on("disconnect", () => process.exit());
  process.once("message", (ports: number[]) => {
    process.on("message", () => {
      const { user, system } = process.cpuUsage();
      process.send!(user + system);
    });
    for (let other = index + 1; other < NODE_COUNT; other++) void node.dial(ports[other]!, index);
    const timer = setInterval(() => {
      if (node.peerCount < NODE_COUNT - 1) return;
      clearInterval(timer);
      process.send!("ready");
    }, 1);
  });
  process.send!((server.address() as AddressInfo).port);
}

const [index, operation, valueBytes, coding] = process.argv.slice(2);
await runNode(Number(index), operation as FanOutOperation, Number(valueBytes), coding as Coding);
