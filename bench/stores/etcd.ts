/** Three etcd members with default settings, and a minimal gRPC client. */
import { freePorts } from "../../test/support/ports.ts";
import { Connection, Connections } from "./connection.ts";
import { startServers } from "./processes.ts";
import { type Client, eventually, NODE_COUNT, type Store, VALUE } from "./store.ts";

export async function startEtcd(dir: string): Promise<Store> {
  const allPorts = await freePorts(2 * NODE_COUNT);
  const ports = allPorts.slice(0, NODE_COUNT);
  const peerUrls = allPorts.slice(NODE_COUNT).map(urlOf);
  const cluster = peerUrls.map((url, index) => `n${index}=${url}`).join(",");
  const servers = startServers(
    "etcd",
    dir,
    peerUrls.map((peerUrl, index) => [
      ...["--name", `n${index}`, "--initial-cluster", cluster],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ...["--listen-client-urls", urlOf(ports[index]!)],
      ...["--advertise-client-urls", urlOf(ports[index]!)],
    ]),
  );
  const clients = new Connections<EtcdClient>();
  return {
    pids: servers.pids,
    client: async (caller) =>
      clients.get(caller % NODE_COUNT, () => new EtcdClient(ports[caller % NODE_COUNT]!)),
    leader: () =>
      eventually(async () => {
        for (const [index, port] of ports.entries()) {
          const metrics = await (await fetch(`${urlOf(port)}/metrics`)).text();
          if (metrics.includes("\netcd_server_is_leader 1")) return index;
        }
        throw new Error("etcd has no leader");
      }),
    async stop() {
      clients.close();
      await servers.stop();
    },
  };
}

function urlOf(port: number): string {
  return `http://127.0.0.1:${port}`;
}

const FRAME = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, windowUpdate: 8 } as const;
const FRAME_HEADER_BYTES = 9;
const END_STREAM = 1;
const ACK = 1;
const END_HEADERS = 4;
/** One receive window that is large enough for a whole run. */
const WINDOW_BYTES = 2 ** 31 - 2 ** 17;
const PUT_HEADERS = headersOf("Put");
const RANGE_HEADERS = headersOf("Range");

/**
 * Speaks HTTP/2 directly, because `node:http2` would take much of the CPU time that etcd needs. A
 * call has succeeded if it returns a message, so response headers are not decoded. The requests in
 * flight always fit in the server's initial window.
 */
class EtcdClient extends Connection implements Client {
  #stream = -1;

  constructor(port: number) {
    super(port);
    this.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(FRAME.settings, 0, 0, ""));
    this.send(frame(FRAME.windowUpdate, 0, 0, u32(WINDOW_BYTES)));
  }

  put(key: string): Promise<unknown> {
    return this.#call(PUT_HEADERS, `\x0a${prefixed(key)}\x12${prefixed(VALUE)}`);
  }

  /** A range request is linearizable by default. */
  async get(key: string): Promise<void> {
    const response = await this.#call(RANGE_HEADERS, `\x0a${prefixed(key)}`);
    if (!response.includes(VALUE)) throw new Error(`${key} is missing`);
  }

  protected parse(input: string, at: number): number | undefined {
    const start = at + FRAME_HEADER_BYTES;
    if (start > input.length) return undefined;
    const end = start + (u32At(input, at) >>> 8);
    if (end > input.length) return undefined;
    const type = input.charCodeAt(at + 3);
    const flags = input.charCodeAt(at + 4);
    const stream = u32At(input, at + 5);
    if (type === FRAME.data) this.resolve(stream, input.slice(start, end));
    else if (type === FRAME.reset || (type === FRAME.headers && (flags & END_STREAM) !== 0)) {
      this.reject(stream, "etcd ended the call without a response");
    } else if ((type === FRAME.settings || type === FRAME.ping) && flags !== ACK) {
      this.send(frame(type, ACK, 0, type === FRAME.ping ? input.slice(start, end) : ""));
    }
    return end;
  }

  #call(headers: string, message: string): Promise<string> {
    const stream = (this.#stream += 2);
    const data = frame(FRAME.data, END_STREAM, stream, `\0${u32(message.length)}${message}`);
    return this.exchange(stream, frame(FRAME.headers, END_HEADERS, stream, headers) + data);
  }
}

/** HPACK with entries of the static table: POST, http, and the names of three headers. */
function headersOf(method: string): string {
  const path = `\x04${prefixed(`/etcdserverpb.KV/${method}`)}`;
  return `\x83\x86${path}\x01${prefixed("etcd")}\x0f\x10${prefixed("application/grpc")}`;
}

function frame(type: number, flags: number, stream: number, payload: string): string {
  return u32(payload.length * 256 + type) + String.fromCharCode(flags) + u32(stream) + payload;
}

/** A string of less than 127 bytes with its length, which HPACK and Protobuf encode alike. */
function prefixed(text: string): string {
  return String.fromCharCode(text.length) + text;
}

function u32(value: number): string {
  return String.fromCharCode(value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255);
}

function u32At(input: string, at: number): number {
  let value = 0;
  for (let i = 0; i < 4; i++) value = value * 256 + input.charCodeAt(at + i);
  return value;
}
