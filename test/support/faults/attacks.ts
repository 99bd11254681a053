/** Clients that try to exhaust a node's memory or block its event loop, over loopback sockets. */
import { once } from "node:events";
import { connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import { toFullKey } from "#src/client/request/user-key.ts";
import { forwardRequest } from "#src/core/protocol/messages.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { encodeMessage } from "#src/core/wire/message-codec.ts";
import { CLIENT, encodeFrame } from "../raw-connection.ts";
import { encodeAuth } from "#src/core/wire/auth-codec.ts";

const PORT_NAMES = ["native", "http", "grpc", "redis"] as const;

export interface AttackTarget {
  readonly ports: Readonly<Record<(typeof PORT_NAMES)[number], number>>;
  /** A token for the buckets `default` and `db0`, in which the key `large` has a value of 1 MiB. */
  readonly token: string;
}

/** Returns the attacker's connections, which the caller closes. `scale` 1 is the full size. */
export type Attack = (target: AttackTarget, scale: number) => Promise<readonly Closable[]>;

interface Closable {
  destroy(): unknown;
}

const HOST = "127.0.0.1";
const MIB = 1024 * 1024;
const HTTP2_PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SILENT_CONNECTIONS = 1_500;
const SLOW_READERS = 40;
const READS_EACH = 250;
/** One such reply fits in the buffers of a node with 512 MiB, and ten do not. */
const MGET_KEYS = 16;
const WATCHES_EACH = 250;
/** A gRPC frame with a `GetRequest` for the key `large`. */
const GET_LARGE = Buffer.from("\0\0\0\0\x07\x12\x05large", "latin1");

export const ATTACKS: Readonly<Record<string, Attack>> = {
  "health watches without a token": ({ ports }, scale) =>
    repeat(100 * scale, () =>
      openStreams(ports.grpc, "/grpc.health.v1.Health/Watch", Buffer.alloc(5), WATCHES_EACH, {}),
    ),
  ...Object.fromEntries(
    PORT_NAMES.map((name): [string, Attack] => [
      `silent ${name} connections`,
      ({ ports }) =>
        repeat(SILENT_CONNECTIONS, () => send(ports[name], name === "grpc" ? HTTP2_PREFACE : "")),
    ]),
  ),
  "unread native replies": ({ ports, token }, scale) => {
    const key = toFullKey("default", "large");
    const frames = encodeFrame((writer) => {
      encodeHandshake(writer, CLIENT);
      encodeAuth(writer, { kind: "token", token });
      for (let id = 0; id < READS_EACH; id++) {
        encodeMessage(writer, forwardRequest(clientRequest({ id, operation: "get", key })));
      }
    });
    return repeat(SLOW_READERS * scale, () => send(ports.native, frames));
  },
  "unread http replies": ({ ports, token }, scale) => {
    const head = `GET /v1/kv/default/large HTTP/1.1\r\nhost: ${HOST}\r\n`;
    const requests = `${head}authorization: Bearer ${token}\r\n\r\n`.repeat(READS_EACH);
    return repeat(SLOW_READERS * scale, () => send(ports.http, requests));
  },
  "unread grpc replies": ({ ports, token }, scale) =>
    repeat(SLOW_READERS * scale, () =>
      openStreams(ports.grpc, "/gramme.v1.KV/Get", GET_LARGE, READS_EACH, {
        authorization: `Bearer ${token}`,
      }),
    ),
  "unread redis replies": ({ ports, token }, scale) => {
    const commands = `AUTH ${token}\r\n${"GET large\r\n".repeat(READS_EACH)}`;
    return repeat(SLOW_READERS * scale, () => send(ports.redis, commands));
  },
  "unread redis MGET replies": sendMgets(MGET_KEYS),
  "redis MGETs larger than the budget": sendMgets(READS_EACH),
  "COMMAND INFO of 9 MB": async ({ ports, token }) => {
    const names = 1_000_000;
    const head = `*${names + 2}\r\n$7\r\nCOMMAND\r\n$4\r\nINFO\r\n`;
    const command = `${head}${"$3\r\nget\r\n".repeat(names)}`;
    return [await send(ports.redis, `AUTH ${token}\r\n${command}`)];
  },
  "one value of 16 MiB": async ({ ports, token }) => {
    const url = `http://${HOST}:${ports.http}/v1/kv/default/huge`;
    const headers = { authorization: `Bearer ${token}` };
    const put = await fetch(url, { method: "PUT", headers, body: new Uint8Array(16 * MIB) });
    const { byteLength } = await (await fetch(url, { headers })).arrayBuffer();
    if (byteLength !== 16 * MIB) throw new Error(`the put returned ${put.status}`);
    return [];
  },
};

/** Stores the key `large`, which the attacks read. The Redis port reads it from `db0`. */
export async function prepareTarget({ ports, token }: AttackTarget): Promise<void> {
  for (const bucket of ["default", "db0"]) {
    const { status } = await fetch(`http://${HOST}:${ports.http}/v1/kv/${bucket}/large`, {
      method: "PUT",
      headers: { authorization: `Bearer ${token}` },
      body: new Uint8Array(MIB),
    });
    if (status !== 204) throw new Error(`the put into ${bucket} returned ${status}`);
  }
}

function sendMgets(keys: number): Attack {
  return ({ ports, token }, scale) => {
    const commands = `AUTH ${token}\r\nMGET${" large".repeat(keys)}\r\n`;
    return repeat(SLOW_READERS * scale, () => send(ports.redis, commands));
  };
}

async function repeat(count: number, open: () => Promise<Closable>): Promise<readonly Closable[]> {
  const opened: Closable[] = [];
  while (opened.length < count) opened.push(await open());
  return opened;
}

/** Opens a connection that sends the bytes and never reads. */
async function send(port: number, bytes: string | Uint8Array): Promise<Socket> {
  const socket = connect(port, HOST).pause();
  await once(socket, "connect");
  socket.on("error", () => {}).write(bytes);
  return socket;
}

/** Starts gRPC calls on a new connection and never reads their responses. */
async function openStreams(
  port: number,
  path: string,
  message: Uint8Array,
  count: number,
  metadata: Readonly<Record<string, string>>,
): Promise<Closable> {
  const session = connectHttp2(`http://${HOST}:${port}`);
  await once(session, "connect");
  session.on("error", () => {});
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc" };
  for (let call = 0; call < count; call++) {
    const stream = session.request({ ...headers, ...metadata });
    stream.on("error", () => {}).end(message);
  }
  return session;
}
