/**
 * Three NATS servers with a key-value bucket of three replicas in memory, and a minimal client. The
 * stream settings and the subjects are those that the official clients use for such a bucket.
 */
import { freePorts } from "../../test/support/ports.ts";
import { Connection, Connections } from "./connection.ts";
import { startServers } from "./processes.ts";
import { type Client, eventually, NODE_COUNT, type Store, VALUE } from "./store.ts";

const STREAM = {
  name: "KV_bench",
  subjects: ["$KV.bench.>"],
  storage: "memory",
  num_replicas: NODE_COUNT,
  max_msgs_per_subject: 1,
  discard: "new",
  allow_direct: true,
  allow_rollup_hdrs: true,
  deny_delete: true,
};

export async function startNats(dir: string): Promise<Store> {
  const allPorts = await freePorts(2 * NODE_COUNT);
  const ports = allPorts.slice(0, NODE_COUNT);
  const routes = allPorts.slice(NODE_COUNT).map((port) => `nats://127.0.0.1:${port}`);
  const servers = startServers(
    "nats-server",
    dir,
    routes.map((route, index) => [
      ...["--name", `${index}`, "--addr", "127.0.0.1", "--port", `${ports[index]}`],
      ...["--jetstream", "--store_dir", `${index}`],
      ...["--cluster_name", "bench", "--cluster", route, "--routes", routes.join(",")],
    ]),
  );
  const clients = new Connections<NatsClient>();
  const client = (caller: number): NatsClient =>
    clients.get(caller % NODE_COUNT, () => new NatsClient(ports[caller % NODE_COUNT]!));
  await eventually(() => client(0).call(`$JS.API.STREAM.CREATE.KV_bench`, JSON.stringify(STREAM)));
  return {
    pids: servers.pids,
    client: async (caller) => client(caller),
    leader: () =>
      eventually(async () => {
        const info = await client(0).call("$JS.API.STREAM.INFO.KV_bench", "");
        return Number(/"leader":"(\d)"/.exec(info)![1]);
      }),
    async stop() {
      clients.close();
      await servers.stop();
    },
  };
}

class NatsClient extends Connection implements Client {
  readonly #inbox: string;
  #lastId = 0;

  constructor(port: number) {
    super(port);
    this.#inbox = `_INBOX.${Math.random().toString(36).slice(2)}.`;
    const options = { verbose: false, headers: true, no_responders: true };
    this.send(`CONNECT ${JSON.stringify(options)}\r\nSUB ${this.#inbox}* 1\r\n`);
  }

  put(key: string): Promise<unknown> {
    return this.call(`$KV.bench.${key}`, VALUE);
  }

  get(key: string): Promise<unknown> {
    return this.call(`$JS.API.DIRECT.GET.KV_bench.$KV.bench.${key}`, "");
  }

  /** Rejects if the response is an error, or only a status such as "not found". */
  call(subject: string, body: string): Promise<string> {
    const id = ++this.#lastId;
    return this.exchange(id, `PUB ${subject} ${this.#inbox}${id} ${body.length}\r\n${body}\r\n`);
  }

  protected parse(input: string, at: number): number | undefined {
    const lineEnd = input.indexOf("\r\n", at);
    if (lineEnd < 0) return undefined;
    const words = input.slice(at, lineEnd).split(" ");
    if (words[0] === "PING") this.send("PONG\r\n");
    if (words[0] !== "MSG" && words[0] !== "HMSG") return lineEnd + 2;
    const end = lineEnd + 2 + Number(words.at(-1));
    if (end + 2 > input.length) return undefined;
    const body = input.slice(lineEnd + 2 + (words[0] === "HMSG" ? Number(words.at(-2)) : 0), end);
    const id = Number(words[1]!.slice(this.#inbox.length));
    if (body !== "" && !body.includes('"error"')) this.resolve(id, body);
    else this.reject(id, `the response was ${input.slice(lineEnd + 2, end)}`);
    return end + 2;
  }
}
