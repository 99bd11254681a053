/**
 * The ceilings: the cost of a quorum operation without database logic or storage.
 *
 *     put   client ─ request ─▶ coordinator ─ write ─▶ two replicas ─ write-ack ───▶ coordinator
 *     get   client ─ request ─▶ coordinator ─ read ──▶ one replica ── digest-match ▶ coordinator
 *           client ◀─ response, after the first reply ──────────────────────────────────┘
 *
 * Three processes and a client use the production frame sockets, with one write per tick, and
 * frames of realistic kinds and lengths. Each node coordinates a third of the requests, as with a
 * client that knows the layout. In `coded` mode every message is decoded and encoded, so the gap to
 * a real cluster is the cost of its logic and engine. `copied` mode skips the codec too, and
 * measures the cost of moving the bytes through Node.js and the kernel.
 */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { FrameHandler, SocketEnv } from "#src/net/tcp/frame-socket.ts";
import { FrameSocket } from "#src/net/tcp/frame-socket.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import type { Coding, FanOutOperation } from "./fan-out-frames.ts";
import { CLIENT_INDEX, FRAME_LIMIT, NODE_COUNT } from "./fan-out-frames.ts";
import { connected, FanOutFrames, sendHandshake } from "./fan-out-frames.ts";

export interface CeilingOptions {
  readonly operation: FanOutOperation;
  readonly coding: Coding;
  readonly valueBytes: number;
  readonly inFlight: number;
  readonly seconds: number;
}

export interface CeilingResult extends CeilingOptions {
  readonly operationsPerSecond: number;
  /** Total over all four processes. */
  readonly cpuMicrosPerOperation: number;
  readonly meanLatencyMs: number;
}

const WARM_UP_SECONDS = 1;

export async function runCeiling(options: CeilingOptions): Promise<CeilingResult> {
  const nodes = Array.from({ length: NODE_COUNT }, (_, index) => startChild(index, options));
  try {
    const ports = await Promise.all(nodes.map((node) => nextMessage<number>(node)));
    for (const node of nodes) node.send(ports);
    await Promise.all(nodes.map((node) => nextMessage(node)));
    return await drive(nodes, ports, options);
  } finally {
    for (const node of nodes) node.kill();
  }
}

async function drive(
  nodes: readonly ChildProcess[],
  ports: readonly number[],
  options: CeilingOptions,
): Promise<CeilingResult> {
  const client = new CeilingClient(options);
  await client.connect(ports);
  await client.run(WARM_UP_SECONDS);
  const cpuBefore = await cpuMicros(nodes);
  const startedAt = performance.now();
  const operations = await client.run(options.seconds);
  const elapsedMs = performance.now() - startedAt;
  const cpuAfter = await cpuMicros(nodes);
  client.close();
  return {
    ...options,
    operationsPerSecond: Math.round((operations / elapsedMs) * 1_000),
    cpuMicrosPerOperation: (cpuAfter - cpuBefore) / operations,
    meanLatencyMs: (options.inFlight * elapsedMs) / operations,
  };
}

function startChild(index: number, options: CeilingOptions): ChildProcess {
  const path = fileURLToPath(new URL("./fan-out-node.js", import.meta.url));
  const { operation, valueBytes, coding } = options;
  return fork(path, [`${index}`, operation, `${valueBytes}`, coding]);
}

function nextMessage<T>(node: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    node.once("message", (message) => resolve(message as T));
    node.once("exit", (code) => reject(new Error(`a fan-out node exited with code ${code}`)));
  });
}

async function cpuMicros(nodes: readonly ChildProcess[]): Promise<number> {
  const responses = nodes.map((node) => nextMessage<number>(node));
  for (const node of nodes) node.send("cpu");
  const own = process.cpuUsage();
  return (await Promise.all(responses)).reduce(
    (sum, micros) => sum + micros,
    own.user + own.system,
  );
}

class CeilingClient implements FrameHandler {
  readonly #frames: FanOutFrames;
  readonly #inFlight: number;
  readonly #socketEnv: SocketEnv = { tick: new Tick(), pool: new WriterPool() };
  readonly #connections: FrameSocket[] = [];
  #doneCount = 0;
  #openCount = 0;
  #next = 0;
  #isRunning = false;
  #onIdle: () => void = () => {};

  constructor({ operation, valueBytes, inFlight, coding }: CeilingOptions) {
    this.#frames = new FanOutFrames(operation, valueBytes, coding);
    this.#inFlight = inFlight;
  }

  async connect(ports: readonly number[]): Promise<void> {
    for (const port of ports) {
      const frames = new FrameSocket(await connected(port), this, this.#socketEnv);
      frames.reader.limit = FRAME_LIMIT;
      sendHandshake(frames, CLIENT_INDEX);
      this.#connections.push(frames);
    }
  }

  /**
   * Keeps requests in flight for `seconds`, waits for the last one, and returns the number
   * completed.
   */
  run(seconds: number): Promise<number> {
    this.#doneCount = 0;
    this.#isRunning = true;
    for (let count = 0; count < this.#inFlight; count++) this.#request();
    setTimeout(() => (this.#isRunning = false), seconds * 1_000);
    return new Promise((resolve) => {
      this.#onIdle = () => resolve(this.#doneCount);
    });
  }

  close(): void {
    for (const connection of this.#connections) connection.destroy("done");
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    this.#frames.idOf(kind, bytes, start, end);
    this.#doneCount++;
    this.#openCount--;
    if (this.#isRunning) this.#request();
    else if (this.#openCount === 0) this.#onIdle();
    return true;
  }

  onWritten(): void {}

  onClose(): void {}

  #request(): void {
    this.#openCount++;
    this.#next = (this.#next + 1) % NODE_COUNT;
    this.#frames.send(this.#connections[this.#next]!, this.#frames.request, this.#openCount);
  }
}
