/**
 * Allocates ports that no concurrently running test uses.
 *
 * Peers keep reconnecting to a killed node. If a node of another test took its port, the two
 * clusters would meet. Each test process therefore claims a block of ports below the ephemeral
 * range by listening on the block's first port.
 *
 *     10200            10400            10600
 *     │guard, 199 ports│guard, 199 ports│ …                below 32768, where ephemeral ports begin
 */
import { createServer, type Server } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** Browsers and `fetch` refuse to connect to port 10080. */
const FIRST = 10_200;
const BLOCK = 200;
const BLOCKS = 110;
const HOST = "127.0.0.1";
const FREE_WITHIN_MS = 10_000;

interface Block {
  /** The guard port. */
  readonly first: number;
  next: number;
}

let own: Promise<Block> | undefined;

/** Returns `count` unused ports. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const base = await freeBasePort(count);
  return Array.from({ length: count }, (_, index) => base + index);
}

/** Returns the first of `count` consecutive unused ports. */
export async function freeBasePort(count: number): Promise<number> {
  const block = await (own ??= takeBlock());
  for (let tried = 0; tried < BLOCK; tried++) {
    if (block.next + count > block.first + BLOCK) block.next = block.first + 1;
    const base = block.next;
    block.next += count;
    const ports = Array.from({ length: count }, (_, index) => base + index);
    const free = await Promise.all(ports.map(canListen));
    if (free.every((isFree) => isFree)) return base;
  }
  throw new Error(
    `no ${count} consecutive free ports among the ${BLOCK} starting at ${block.first}`,
  );
}

/** Waits until no process listens on these ports. */
export async function untilFree(ports: readonly number[]): Promise<void> {
  const end = performance.now() + FREE_WITHIN_MS;
  for (const port of ports) {
    while (!(await canListen(port))) {
      if (performance.now() > end) throw new Error(`port ${port} was not released in time`);
      await sleep(20);
    }
  }
}

export function at(port: number): string {
  return `${HOST}:${port}`;
}

async function takeBlock(): Promise<Block> {
  const start = Math.floor(Math.random() * BLOCKS);
  for (let tried = 0; tried < BLOCKS; tried++) {
    const first = FIRST + ((start + tried) % BLOCKS) * BLOCK;
    const guard = await listenAt(first);
    if (guard === undefined) continue;
    guard.unref();
    return { first, next: first + 1 };
  }
  throw new Error(`all ${BLOCKS} port blocks starting at ${FIRST} are taken`);
}

async function canListen(port: number): Promise<boolean> {
  const server = await listenAt(port);
  if (server === undefined) return false;
  await new Promise((resolve) => {
    server.close(resolve);
  });
  return true;
}

function listenAt(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(undefined));
    server.listen({ host: HOST, port }, () => resolve(server));
  });
}
