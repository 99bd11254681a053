/** The actions with which one client tries to keep a node from answering the others. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { Queue } from "bullmq";
import { connect as connectNative } from "#src/client/index.ts";
import { type Command, RespClient } from "../stores/resp-client.ts";

/** The ports of the node that receives the action, and a token that may read and write. */
export interface Target {
  readonly redis: number;
  readonly http: number;
  readonly grpc: number;
  readonly native: number;
  readonly token: string;
  /** Releases what the action has opened, after the measurement. */
  readonly defer: (close: () => unknown) => void;
}

/** Prepares the data, and returns the part that is measured. That part rejects if it fails. */
export type Action = (target: Target) => Promise<Measured> | Measured;
type Measured = () => Promise<unknown>;

const HOST = "127.0.0.1";
const FLOOD_CONNECTIONS = 50;
const FLOOD_BYTES = 64 * 1024;
const FLOOD_STREAMS = 4_600;
const RECONNECT_MS = 3_000;
const JOBS = 10_000;
const HTTP_GET = "GET /v1/kv/default/key HTTP/1.1\r\nHost: localhost\r\n";

export const ACTIONS: Readonly<Record<string, Action>> = {
  /** This shows what the measurement itself costs. */
  idle: () => async () => {},

  auth: (target) => () => flood(target.redis, "AUTH x\r\n"),
  unknown: (target) => () => flood(target.redis, "x\r\n"),
  http: (target) => () => flood(target.http, `${HTTP_GET}\r\n`),
  grpc: (target) => () => flood(target.grpc, grpcCalls()),
  native: (target) => () => flood(target.native, "\0\0\0\u0001@"),
  reconnect: (target) => async () => {
    const endsAt = performance.now() + RECONNECT_MS;
    await times(FLOOD_CONNECTIONS, async () => {
      while (performance.now() < endsAt) await send(target.redis, "AUTH x\r\n".repeat(100));
    });
  },

  "token-unknown": (target) => () => flood(target.redis, "x\r\n", `AUTH ${target.token}\r\n`),
  "token-errors": (target) => () => flood(target.redis, "SELECT x\r\n", `AUTH ${target.token}\r\n`),
  "token-http": (target) => () => {
    const request = `${HTTP_GET}Authorization: Bearer ${target.token}\r\n`;
    const requests = `${request}\r\n`.repeat(FLOOD_BYTES / request.length);
    const text = `${requests}${request}Connection: close\r\n\r\n`;
    return times(FLOOD_CONNECTIONS, () => send(target.http, text, false));
  },

  async "token-native"({ native, token, defer }) {
    const stores = await times(8, () => connectNative([`${HOST}:${native}`], { token }));
    defer(() => all(stores.map((store) => store.close())));
    return () => all(stores.map((store) => all(range(4_000).map((at) => store.put(`${at}`, at)))));
  },

  async ranges(target) {
    const clients = await times(FLOOD_CONNECTIONS, () => logIn(target));
    const keys = range(20).map((at) => `ranking:${at}`);
    const members = range(200).flatMap((at) => [`${at}`, `member:${at}`]);
    for (const key of keys) await clients[0]!.command("ZADD", key, ...members);
    const reads = range(100).map((at) => ["ZRANGE", keys[at % keys.length]!, "0", "-1"]);
    return () => all(clients.map((client) => client.commands(reads, false)));
  },

  async del(target) {
    const client = await logIn(target);
    for (let first = 0; first < 100_000; first += 1_000) {
      const members = range(1_000).flatMap((at) => [`${first + at}`, `member:${first + at}`]);
      await client.command("ZADD", "ranking", ...members);
    }
    return async () => assert.equal(await client.command("DEL", "ranking"), ":1\r\n");
  },

  async scripts(target) {
    const clients = await times(16, () => logIn(target));
    const script = "return string.find(string.rep('a', 130), '.-.-.-b') or 0";
    await clients[0]!.command("EVAL", "return 0", "1", "script");
    return () => all(clients.map((client, at) => client.command("EVAL", script, "1", `s${at}`)));
  },

  async bitop(target) {
    const client = await logIn(target);
    const keys = range(7).map((at) => `bitmap:${at}`);
    for (const key of keys) await client.command("SET", key, key.repeat(1_500_000));
    return async () => {
      assert.equal(await client.command("BITOP", "XOR", "result", ...keys), ":12000000\r\n");
    };
  },

  async hset(target) {
    const client = await logIn(target);
    const command: Command = ["HSET", "hash", ...range(32_000).flatMap((at) => [`f${at}`, "v"])];
    return async () => assert.equal(await client.commands([command], true), ":32000\r\n");
  },

  async sort(target) {
    const clients = await times(100, () => logIn(target));
    for (let first = 0; first < 20_000; first += 1_000) {
      const numbers = range(1_000).map((at) => `${((first + at) * 7_919) % 20_011}`);
      await clients[0]!.command("RPUSH", "numbers", ...numbers);
    }
    return () => all(clients.map((client) => client.command("SORT", "numbers", "LIMIT", "0", "9")));
  },

  drain: (target) => emptyQueue(target, (queue) => queue.drain()),
  clean: (target) => emptyQueue(target, (queue) => queue.clean(0, 0, "wait")),
};

export async function logIn({
  redis,
  token,
  defer,
}: Pick<Target, "redis" | "token" | "defer">): Promise<RespClient> {
  const client = new RespClient(redis);
  defer(() => client.close());
  await client.command("AUTH", token);
  return client;
}

async function emptyQueue(
  { redis, token, defer }: Target,
  empty: (queue: Queue) => Promise<unknown>,
): Promise<Measured> {
  const queue = new Queue("{jobs}", { connection: { host: HOST, port: redis, password: token } });
  defer(() => queue.close());
  for (let added = 0; added < JOBS; added += 100) {
    await queue.addBulk(range(100).map(() => ({ name: "job", data: {} })));
  }
  return async () => {
    await empty(queue);
    assert.equal(await queue.getWaitingCount(), 0);
  };
}

function flood(port: number, request: string, prefix = ""): Promise<unknown> {
  const text = prefix + request.repeat(FLOOD_BYTES / request.length);
  return times(FLOOD_CONNECTIONS, () => send(port, text));
}

/** Sends the text on a new connection, and discards the replies until the node closes it. */
function send(port: number, text: string, endsInput = true): Promise<void> {
  const socket = connect({ host: HOST, port }).on("error", () => {});
  if (endsInput) socket.end(text, "latin1");
  else socket.write(text, "latin1");
  return new Promise((resolve) => socket.resume().on("close", () => resolve()));
}

/**
 * Returns the start of an HTTP/2 connection with many gRPC calls. A real client would need so much
 * time for them that it would delay the reads of the other tenant.
 */
function grpcCalls(): string {
  const frame = (type: number, flags: number, stream: number, body: string): string => {
    const head = [0, 0, body.length, type, flags, 0, 0, stream >> 8, stream & 0xff];
    return String.fromCharCode(...head) + body;
  };
  // HPACK adds each of these headers to its table, from where the later calls take them.
  const header = (name: number, value: string): string =>
    String.fromCharCode(0x40 | name, value.length) + value;
  const first = header(1, HOST) + header(4, "/gramme.v1.KV/Get") + header(31, "application/grpc");
  const calls = range(FLOOD_STREAMS).map((at) =>
    frame(1, 5, 2 * at + 1, `\x83\x86${at === 0 ? first : "\xc0\xbf\xbe"}`),
  );
  return `PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${frame(4, 0, 0, "")}${calls.join("")}`;
}

function range(length: number): number[] {
  return Array.from({ length }, (_, at) => at);
}

function times<Result>(count: number, run: () => Promise<Result>): Promise<Result[]> {
  return all(range(count).map(run));
}

/** Unlike `Promise.all`, this waits for the others after one has failed. */
async function all<Result>(running: readonly Promise<Result>[]): Promise<Result[]> {
  await Promise.allSettled(running);
  return Promise.all(running);
}
