/** Follows the migration to TLS of docs/how-to/secure-a-cluster.md, with load on every port. */
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { connect, text } from "#src/client/index.ts";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { Certificates } from "../../support/certificates.ts";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const NODES = [0, 1, 2];
const PORTS = ["listen", "http", "grpc", "redis"] as const;
/** A request that a node drops still fails, but one that waits for a busy CPU does not. */
const TIMEOUT_MS = 30_000;
const BUCKET = "load";

const certificates = new Certificates();
const ca = readFileSync(certificates.ca);
const directory = mkdtempSync(join(tmpdir(), "gramme-migration-"));
const ports = await freePorts(NODES.length * PORTS.length);
after(() => {
  certificates.remove();
  rmSync(directory, { recursive: true, force: true });
});

function portOf(node: number, name: (typeof PORTS)[number]): number {
  return ports[node * PORTS.length + PORTS.indexOf(name)]!;
}

function start(node: number, tls: "off" | "optional" | "required"): Promise<RunningProcess> {
  const { cert, key } = certificates.make("node", `n${node}`);
  const args = [
    ["start", "--id", `n${node}`, "--data-dir", join(directory, `n${node}`)],
    ["--peers", NODES.map((each) => `n${each}=${at(portOf(each, "listen"))}`).join()],
    PORTS.flatMap((name) => [`--${name}`, at(portOf(node, name))]),
    ["--set", `request.timeoutMs=${TIMEOUT_MS}`],
    [...SMALL_RING, ...SMALL_RESERVE],
    tls === "off" ? [] : ["--tls-ca", certificates.ca, "--tls-cert", cert, "--tls-key", key],
    tls === "optional" ? ["--allow-insecure", "--tls-optional"] : [],
  ];
  return RunningProcess.start(args.flat());
}

async function sendHttp(node: number, isTls: boolean, path: string, body?: string): Promise<void> {
  const url = `${isTls ? "https" : "http"}://${at(portOf(node, "http"))}${path}`;
  const options = { method: body === undefined ? "GET" : "PUT", agent: false, ca };
  const request = (isTls ? https : http).request(url, options).end(body);
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  const content = await readText(response);
  assert.ok(response.statusCode! < 300, content);
}

/** Each function connects to one node, and stores a key as its own value. None retries. */
const GATEWAYS: Record<string, (node: number, isTls: boolean, key: string) => Promise<void>> = {
  async http(node, isTls, key) {
    await sendHttp(node, isTls, `/v1/kv/${BUCKET}/${key}`, key);
    await sendHttp(node, isTls, "/metrics");
  },
  async grpc(node, isTls, key) {
    const baseUrl = `${isTls ? "https" : "http"}://${at(portOf(node, "grpc"))}`;
    const sessionManager = new Http2SessionManager(baseUrl, {}, { ca });
    const kv = createClient(KV, createGrpcTransport({ baseUrl, sessionManager }));
    const bytes = Buffer.from(key);
    await kv
      .put({ bucket: BUCKET, key: bytes, value: bytes })
      .finally(() => sessionManager.abort());
  },
  async redis(node, isTls, key) {
    const options = { retryStrategy: null, enableReadyCheck: false, ...(isTls && { tls: { ca } }) };
    const redis = new Redis(portOf(node, "redis"), "127.0.0.1", options).on("error", () => {});
    await redis
      .call("GRAMME.BUCKET", BUCKET)
      .then(() => redis.set(key, key))
      .finally(() => redis.disconnect());
  },
};

/** The clients of all ports. Like a load balancer, they avoid a node that is restarting. */
class Clients {
  readonly written: string[] = [];
  readonly failures: string[] = [];
  excludedNode: number | undefined = undefined;
  #rounds = 0;
  #isRunning = true;
  readonly #done: Promise<void>;

  constructor(isTls: boolean) {
    this.#done = this.#run(isTls);
  }

  /** Waits until the current requests have finished, and each node has then had further ones. */
  async completeRounds(): Promise<void> {
    const target = this.#rounds + 1 + NODES.length;
    await eventually(
      "the load goes on",
      async () => assert.ok(this.#rounds >= target),
      2 * TIMEOUT_MS,
    );
  }

  stop(): Promise<void> {
    this.#isRunning = false;
    return this.#done;
  }

  async #run(isTls: boolean): Promise<void> {
    await using store = await connectNative(isTls);
    const bucket = store.bucket(BUCKET, text);
    while (this.#isRunning) {
      const nodes = NODES.filter((node) => node !== this.excludedNode);
      const node = nodes[this.#rounds % nodes.length]!;
      const writes = ["native", ...Object.keys(GATEWAYS)].map(async (name) => {
        const key = `${name}-${isTls ? "tls" : "plain"}-${this.#rounds}`;
        try {
          await (GATEWAYS[name]?.(node, isTls, key) ?? bucket.put(key, key));
          this.written.push(key);
        } catch (error) {
          this.failures.push(`${key}: ${String(error)}`);
        }
      });
      await Promise.all(writes);
      this.#rounds++;
      await sleep(20);
    }
  }
}

function connectNative(isTls: boolean): ReturnType<typeof connect> {
  const addresses = NODES.map((node) => at(portOf(node, "listen")));
  const tls = isTls && { tls: certificates.make("client", "app") };
  return connect(addresses, { requestTimeoutMs: TIMEOUT_MS, ...tls });
}

test("tls: no write fails on any port while a cluster migrates to TLS", async (t) => {
  const nodes = await Promise.all(NODES.map((node) => start(node, "off")));
  const all = [new Clients(false)];
  t.after(async () => {
    await Promise.allSettled(all.map((clients) => clients.stop()));
    await Promise.all(nodes.map((node) => node.stop()));
  });
  const restartAll = async (clients: Clients, tls: "optional" | "required"): Promise<void> => {
    for (const node of NODES) {
      clients.excludedNode = node;
      await clients.completeRounds();
      assert.equal(await nodes[node]!.stop(), 0);
      nodes[node] = await start(node, tls);
      clients.excludedNode = undefined;
      await clients.completeRounds();
    }
  };

  const plain = all[0]!;
  await restartAll(plain, "optional");

  const secure = new Clients(true);
  all.push(secure);
  await secure.completeRounds();
  await plain.stop();

  await restartAll(secure, "required");
  await secure.stop();
  assert.deepEqual([...plain.failures, ...secure.failures], []);

  for (const [name, write] of Object.entries(GATEWAYS)) {
    await assert.rejects(write(0, false, "rejected"), `${name} still accepts plain TCP`);
  }
  await using store = await connectNative(true);
  const keys = [...plain.written, ...secure.written];
  for (const key of keys) assert.equal(await store.bucket(BUCKET, text).get(key), key);
  t.diagnostic(`${keys.length} writes`);
});
