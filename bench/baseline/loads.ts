/** The loads of `baseline.ts`. The callers of a gateway are spread over the nodes. */
import assert from "node:assert/strict";
import { Agent, request } from "node:http";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import type { Store } from "gramme";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { queuesOf, runBullJobs, runJobs } from "../job-loads.ts";
import { RespClient } from "../stores/resp-client.ts";
import { NODE_COUNT, type Operation, VALUE } from "../stores/store.ts";

export type Ports = Readonly<Record<"redis" | "http" | "grpc", readonly number[]>>;
/** Runs one round, and returns the number of its operations. */
export type Load = (seconds: number) => Promise<number>;
type StartLoad = (db: Store, ports: Ports) => Load | Promise<Load>;
type Call = (key: string, caller: number) => Promise<unknown>;

const [KEYS, CALLERS, PIPELINE, HASH_FIELDS] = [10_000, 64, 16, 100];
const OPERATIONS = ["put", "get"] as const;

export const LOADS: Readonly<Record<string, StartLoad>> = Object.fromEntries([
  ...["native", "embedded"].flatMap((place) =>
    [1, CALLERS].flatMap((callers) => [
      ...(["dynamo", "sharded", "group"] as const).flatMap((kind) =>
        OPERATIONS.map((each) => [
          `${place}-${kind}-${each}-${callers}`,
          calls(kind, each, callers),
        ]),
      ),
      [`${place}-transaction-${callers}`, transactions(callers)],
    ]),
  ),
  ...OPERATIONS.flatMap((operation) => [
    [`redis-${operation}`, redisCommands(operation, 1)],
    [`redis-${operation}-pipeline`, redisCommands(operation, PIPELINE)],
    [`http-${operation}`, gatewayCalls(operation, httpCalls)],
    [`grpc-${operation}`, gatewayCalls(operation, grpcCalls)],
  ]),
  ["redis-hset", redisHashes],
  ["redis-bullmq", bullJobs],
  ...(["group", "ordered", "sharded"] as const).map((kind) => {
    return [`queue-${kind}`, (db: Store) => () => runJobs(queuesOf(db)[kind])];
  }),
] as [string, StartLoad][]);

function calls(
  kind: "dynamo" | "sharded" | "group",
  operation: Operation,
  callers: number,
): StartLoad {
  return async (db) => {
    const bucket = kind === "dynamo" ? db : (kind === "group" ? db.group("main") : db).bucket(kind);
    const put: Call = (key) => bucket.put(key, VALUE);
    await fill(put);
    const get: Call = async (key) => assert.equal(await bucket.get(key), VALUE);
    return repeat(operation === "put" ? put : get, callers);
  };
}

function transactions(callers: number): StartLoad {
  return async (db) => {
    const bucket = db.bucket("sharded");
    await fill((key) => bucket.put(key, VALUE));
    const copyWithinSlot: Call = (key) =>
      bucket.transaction(async (tx) => tx.put(`{${key}}:copy`, await tx.get(key)));
    return repeat(copyWithinSlot, callers);
  };
}

function redisCommands(operation: Operation, length: number): StartLoad {
  return async (_, ports) => {
    const clients = redisClients(ports);
    await fill((key, caller) => clients[caller]!.pipeline("put", [key]));
    const send: Call = (_key, caller) =>
      clients[caller]!.pipeline(operation, Array.from({ length }, randomKey));
    return async (seconds) => length * (await repeat(send)(seconds));
  };
}

async function redisHashes(_: Store, ports: Ports): Promise<Load> {
  const clients = redisClients(ports);
  let serial = 0;
  const set: Call = (key, caller) => {
    const number = Number(key.slice("key:".length));
    const [hash, field] = [`hash:${Math.floor(number / HASH_FIELDS)}`, `${number % HASH_FIELDS}`];
    return clients[caller]!.command("HSET", hash, field, `value:${serial++}`);
  };
  await fill(set);
  return repeat(set);
}

function bullJobs(_: Store, { redis }: Ports): Load {
  let round = 0;
  return () => runBullJobs(`{jobs${++round}}`, redis[round % NODE_COUNT]!);
}

function redisClients({ redis }: Ports): readonly RespClient[] {
  return Array.from(
    { length: CALLERS },
    (_, caller) => new RespClient(redis[caller % NODE_COUNT]!),
  );
}

/** These use the Dynamo bucket `default`. */
function gatewayCalls(
  operation: Operation,
  connect: (ports: Ports) => Record<Operation, Call>,
): StartLoad {
  return async (_, ports) => {
    const gateway = connect(ports);
    await fill(gateway.put);
    return repeat(gateway[operation]);
  };
}

function httpCalls({ http }: Ports): Record<Operation, Call> {
  const agent = new Agent({ keepAlive: true });
  const send =
    (method: string, body?: string): Call =>
    (key, caller) =>
      new Promise((resolve, reject) => {
        const target = { host: "127.0.0.1", port: http[caller % NODE_COUNT] };
        request({ ...target, path: `/v1/kv/default/${key}`, method, agent }, (response) => {
          const { statusCode = 0 } = response;
          if (statusCode >= 300) reject(new Error(`a ${method} got the status ${statusCode}`));
          response.resume().on("end", resolve);
        })
          .on("error", reject)
          .end(body);
      });
  return { put: send("PUT", VALUE), get: send("GET") };
}

function grpcCalls({ grpc }: Ports): Record<Operation, Call> {
  const clients = grpc.map((port) =>
    createClient(KV, createGrpcTransport({ baseUrl: `http://127.0.0.1:${port}` })),
  );
  const value = Buffer.from(VALUE);
  return {
    put: (key, caller) => clients[caller % NODE_COUNT]!.put({ key: Buffer.from(key), value }),
    async get(key, caller) {
      const { values } = await clients[caller % NODE_COUNT]!.get({ key: Buffer.from(key) });
      assert.equal(values[0]?.length, value.length);
    },
  };
}

async function fill(put: Call): Promise<void> {
  let next = 0;
  await together(CALLERS, async (caller) => {
    while (next < KEYS) await put(`key:${next++}`, caller);
  });
}

function repeat(call: Call, callers = CALLERS): Load {
  return async (seconds) => {
    const endsAt = performance.now() + seconds * 1_000;
    let count = 0;
    await together(callers, async (caller) => {
      for (; performance.now() < endsAt; count++) await call(randomKey(), caller);
    });
    return count;
  };
}

function together(callers: number, run: (caller: number) => Promise<void>): Promise<unknown> {
  return Promise.all(Array.from({ length: callers }, (_, caller) => run(caller)));
}

function randomKey(): string {
  return `key:${Math.floor(Math.random() * KEYS)}`;
}
