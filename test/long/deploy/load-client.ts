/**
 * Runs in a pod and sends constant load through the client Service: puts of new keys, and gets of
 * acknowledged ones. Half of the requests open a new connection, and none is retried.
 *
 * It reads one command per line from stdin, and responds to each with one line of JSON. The pod
 * gets only this file, so it imports nothing but Node.js modules.
 */
import { resolve4 } from "node:dns/promises";
import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** The results since the previous report. */
export interface LoadReport {
  readonly requests: number;
  readonly acknowledged: number;
  /** The failures of requests that overlapped an outage, or were in flight on a killed pod. */
  readonly excused: number;
  /** All other failures. */
  readonly failures: readonly string[];
  /** The acknowledged writes since the start of the load that cannot be read back. */
  readonly lost: readonly string[];
}

export type LoadCommand = "start-outage" | "end-outage" | "report" | "dns" | `watch ${string}`;

interface Failure {
  readonly message: string;
  /** The time at which the server broke the connection, if that caused the failure. */
  readonly resetAt?: number;
}

const INTERVAL_MS = 50;
const TIMEOUT_MS = 10_000;
const IDLE_TIMEOUT_MS = 2_000;
/** These are below the ports that the kernel assigns. */
const SOURCE_PORTS = { first: 10_000, count: 20_000 };
const VERIFIERS = 4;
/** The kernel closes the sockets of a killed process one after another. */
const KILL_TOLERANCE_MS = 100;

const { TOKEN: token, CA: ca } = process.env;
const transport = ca === undefined ? http : https;
const BaseAgent: typeof http.Agent = transport.Agent;
const bucketUrl = `${ca === undefined ? "http" : "https"}://gramme:7480/v1/kv/load`;

/**
 * Uses each source port only once in a long while. For two minutes after an outage, the kernel's
 * connection tracking has entries that lead the ports of failed connections to dead addresses.
 */
class Agent extends BaseAgent {
  static #connections = 0;

  override createConnection(
    ...[options, callback]: Parameters<http.Agent["createConnection"]>
  ): ReturnType<http.Agent["createConnection"]> {
    const localPort = SOURCE_PORTS.first + (Agent.#connections++ % SOURCE_PORTS.count);
    return super.createConnection({ ...options, localPort }, callback);
  }
}
const pool = new Agent({ keepAlive: true, timeout: IDLE_TIMEOUT_MS });

const acknowledgedKeys: string[] = [];
const inFlight = new Set<Promise<void>>();
let counts = { requests: 0, acknowledged: 0, excused: 0, failures: [] as Failure[] };
let sequence = 0;
/** The load starts before the cluster is ready, which is the first outage. */
let phase: { readonly name: "down" | "recovering" | "up" } = { name: "recovering" };
let killedAt = -Infinity;

/** Returns the failure, or undefined if the request succeeded. Never rejects. */
async function send(
  method: "GET" | "PUT",
  key: string,
  agent: http.Agent,
): Promise<Failure | undefined> {
  const value = `value of ${key}`;
  const headers = { authorization: `Bearer ${token}` };
  const options = { method, agent, headers, ca, signal: AbortSignal.timeout(TIMEOUT_MS) };
  // These times show whether the DNS, the network or a node has delayed a request that failed.
  const [startedAt, steps] = [performance.now(), [] as string[]];
  const onStep = (name: string) => (): void => {
    steps.push(`${name} after ${Math.round(performance.now() - startedAt)} ms`);
  };
  const failure = (problem: string): Failure => {
    const progress = steps.join(", ") || "the name was not resolved";
    return { message: `${new Date().toISOString()} ${method} ${key} (${progress}): ${problem}` };
  };
  try {
    const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
      const request = transport.request(`${bucketUrl}/${key}`, options, resolve);
      request.once("socket", (socket) => {
        if (request.reusedSocket) onStep("reused a connection")();
        else socket.once("lookup", onStep("resolved")).once("connect", onStep("connected"));
      });
      request.on("error", reject).end(method === "PUT" ? value : undefined);
    });
    const { statusCode } = response;
    const body = await text(response);
    const isExpected = method === "PUT" ? statusCode === 204 : statusCode === 200 && body === value;
    return isExpected ? undefined : failure(`status ${statusCode}: ${body}`);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const isReset = code === "ECONNRESET" || code === "EPIPE";
    return { ...failure(String(error)), ...(isReset && { resetAt: performance.now() }) };
  }
}

async function sendNext(): Promise<void> {
  const number = sequence++;
  const known = acknowledgedKeys[Math.floor(Math.random() * acknowledgedKeys.length)];
  const isPut = number % 2 === 0 || known === undefined;
  const key = isPut ? `key-${number}` : known;
  const atStart = phase;
  const failure = await send(isPut ? "PUT" : "GET", key, number % 4 < 2 ? pool : new Agent());
  counts.requests += 1;
  if (failure !== undefined) {
    if (atStart.name !== "up" || atStart !== phase) counts.excused += 1;
    else counts.failures.push(failure);
    return;
  }
  if (atStart === phase && phase.name === "recovering") phase = { name: "up" };
  if (isPut) {
    counts.acknowledged += 1;
    acknowledgedKeys.push(key);
  }
}

/**
 * The Service hides which pod serves a connection. An idle connection directly to the pod shows
 * when its process ends, and the requests in flight on it are reset at the same time.
 */
async function watchPod(address: string): Promise<void> {
  const socket = connect(7480, address).resume();
  await once(socket, "connect");
  socket.on("error", () => {}).on("close", () => (killedAt = performance.now()));
}

/** Reads every acknowledged key while the load continues. */
async function report(): Promise<LoadReport> {
  await Promise.all(inFlight);
  const lost: string[] = [];
  const keys = acknowledgedKeys.values();
  const verify = async (): Promise<void> => {
    for (const key of keys) {
      const failure = await send("GET", key, pool);
      if (failure !== undefined) lost.push(failure.message);
    }
  };
  await Promise.all(Array.from({ length: VERIFIERS }, verify));
  const failures = counts.failures
    .filter(({ resetAt = Infinity }) => Math.abs(resetAt - killedAt) > KILL_TOLERANCE_MS)
    .map(({ message }) => message);
  const excused = counts.excused + counts.failures.length - failures.length;
  const result = { ...counts, excused, failures, lost };
  counts = { requests: 0, acknowledged: 0, excused: 0, failures: [] };
  return result;
}

/** A cache counts the TTL of a record down, and the authoritative source does not. */
async function describeDns(): Promise<string> {
  const ttls: number[] = [];
  for (let sample = 0; sample < 4; sample++, await sleep(1_000)) {
    const [record] = await resolve4("kubernetes.default.svc.cluster.local", { ttl: true });
    ttls.push(record!.ttl);
  }
  return `${new Set(ttls).size > 1 ? "on" : "off"} (TTLs ${ttls.join(", ")})`;
}

async function execute(command: LoadCommand): Promise<unknown> {
  if (command === "report") return report();
  if (command === "dns") return describeDns().catch((error) => `unknown (${String(error)})`);
  if (command === "start-outage") phase = { name: "down" };
  else if (command === "end-outage") phase = { name: "recovering" };
  else await watchPod(command.slice("watch ".length));
  return null;
}

setInterval(() => {
  const request: Promise<void> = sendNext().finally(() => inFlight.delete(request));
  inFlight.add(request);
}, INTERVAL_MS);
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await execute(line as LoadCommand)));
}
process.exit(0);
