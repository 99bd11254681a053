/**
 * Measures how long one client can keep a node from answering. Each action gets three new nodes
 * with default settings and tokens, while a second tenant reads a key through each of them.
 */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, tokenName } from "#src/net/auth/token.ts";
import { CLI } from "../../test/support/clusters/cli.ts";
import { type ProcessCluster, startCluster } from "../../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../../test/support/ports.ts";
import { duration, measuredOf, table } from "../report.ts";
import { cpuMicroseconds } from "../stores/processes.ts";
import type { RespClient } from "../stores/resp-client.ts";
import { NODE_COUNT } from "../stores/store.ts";
import { ACTIONS, logIn } from "./actions.ts";

export interface TurnsResult {
  readonly name: string;
  /** The error with which the action has failed. */
  readonly problem: string | undefined;
  readonly elapsedMs: number;
  /** The longest turn of each node, in CPU time. */
  readonly turnsMs: readonly number[];
  /** The CPU time of all nodes together. */
  readonly cpuMs: number;
  /** The latencies of the second tenant, and how many of its reads have failed. */
  readonly getsMs: readonly number[];
  readonly failedGets: number;
  /** Undefined for a build that does not count them. */
  readonly suspicions: number | undefined;
  readonly isDown: boolean;
}

const PROBE = new URL("probe.js", import.meta.url).href;
const GET_EVERY_MS = 50;
/** The nodes get this time to finish the preparation, and later the work that follows a reply. */
const SETTLE_MS = 1_000;

/** `checkout` is the root of another built checkout, whose nodes run instead of these. */
export async function benchTurns(
  name: string,
  checkout?: string,
  profileDir?: string,
): Promise<TurnsResult> {
  const cleanups: (() => unknown)[] = [];
  const defer = (close: () => unknown): void => void cleanups.unshift(close);
  try {
    const dir = mkdtempSync(join(tmpdir(), "gramme-turns-"));
    defer(() => rmSync(dir, { recursive: true }));
    const [token, otherToken] = [generateToken("heavy"), generateToken("light")];
    const tokens = join(dir, "tokens.json");
    writeTokenFile(tokens, [token, otherToken]);
    const ports = await freePorts(3 * NODE_COUNT);
    const portsOf = (index: number): Record<"redis" | "http" | "grpc", number> => {
      return { redis: ports[3 * index]!, http: ports[3 * index + 1]!, grpc: ports[3 * index + 2]! };
    };
    const profiler = ["--cpu-prof", `--cpu-prof-dir=${resolve(profileDir ?? "", name)}`];
    const nodes = await startCluster({
      args: ["--tokens", tokens],
      env: { GRAMME_SECRET: generateToken("cluster") },
      ownArgs: (index) =>
        Object.entries(portsOf(index)).flatMap(([flag, port]) => [`--${flag}`, at(port)]),
      programOf: () => [
        ...[process.execPath, "--import", PROBE, ...(profileDir === undefined ? [] : profiler)],
        checkout === undefined ? CLI : resolve(checkout, "dist/bin/gramme.js"),
      ],
    });
    defer(() => nodes.end());
    // A node writes its profile only if it exits by itself.
    if (profileDir !== undefined) defer(() => Promise.all(nodes.indices.map((n) => nodes.stop(n))));
    const readers = await Promise.all(
      nodes.indices.map((index) => logIn({ ...portsOf(index), token: otherToken, defer })),
    );
    await readers[0]!.put("light");
    const run = await ACTIONS[name]!({ ...portsOf(0), native: nodes.ports[0]!, token, defer });
    const httpPorts = nodes.indices.map((index) => portsOf(index).http);
    const before = await countSuspicions(httpPorts, token);
    const measured = await measure(nodes, readers, run);
    const after = await countSuspicions(httpPorts, token);
    return { name, ...measured, suspicions: after && after - before! };
  } finally {
    for (const close of cleanups) await close();
  }
}

export function formatTurns(results: readonly TurnsResult[]): string {
  const rows = results.map((result) => {
    const { median, highest } = measuredOf(result.getsMs);
    const failed = result.failedGets > 0 ? `, ${result.failedGets} failed` : "";
    return [
      result.name,
      result.problem?.replaceAll(/\s+/g, " ").slice(0, 100) ?? "Succeeded",
      duration(result.elapsedMs),
      result.turnsMs.map((ms) => ms.toFixed(0)).join(", "),
      duration(result.cpuMs),
      `${duration(median)}, ${duration(highest)}${failed}`,
      `${result.suspicions ?? "Unknown"}`,
      result.isDown ? "Yes" : "No",
    ];
  });
  const costs = ["Duration", "Longest turns, ms", "CPU time", "Other GETs: median, longest"];
  return table(["Action", "Result", ...costs, "Suspicions", "Node down"], rows);
}

async function measure(
  nodes: ProcessCluster,
  readers: readonly RespClient[],
  run: () => Promise<unknown>,
): Promise<Omit<TurnsResult, "name" | "suspicions">> {
  await Promise.all(readers.map((reader) => reader.get("light")));
  await sleep(SETTLE_MS);
  await takeLongestTurns(nodes);
  const logged = nodes.indices.map((index) => nodes.running(index).entries.length);
  const [startedAt, cpuBefore] = [performance.now(), cpuMicroseconds(nodes.pids)];
  const getsMs: number[] = [];
  let failedGets = 0;
  const ended = new AbortController();
  const reading = readers.map(async (reader) => {
    while (!ended.signal.aborted) {
      const sentAt = performance.now();
      await reader.get("light").catch(() => failedGets++);
      getsMs.push(performance.now() - sentAt);
      await sleep(GET_EVERY_MS);
    }
  });
  const problem = await run().then(
    () => undefined,
    (error: Error) => error.message,
  );
  const elapsedMs = performance.now() - startedAt;
  ended.abort();
  await Promise.all([...reading, sleep(SETTLE_MS)]);
  const turnsMs = await takeLongestTurns(nodes);
  const cpuMs = (cpuMicroseconds(nodes.pids) - cpuBefore) / 1_000;
  const isDown = nodes.indices
    .flatMap((index) => nodes.running(index).entries.slice(logged[index]))
    .some(({ kind, code }) => kind === "peer-lost" || code === "node-down");
  return { problem, elapsedMs, turnsMs, cpuMs, getsMs, failedGets, isDown };
}

function takeLongestTurns(nodes: ProcessCluster): Promise<number[]> {
  return Promise.all(
    nodes.indices.map(async (index) => {
      const { stdin, stdout } = nodes.running(index).process;
      stdin!.write("\n");
      return Number(await once(stdout!, "data"));
    }),
  );
}

async function countSuspicions(
  httpPorts: readonly number[],
  token: string,
): Promise<number | undefined> {
  let total = 0;
  for (const port of httpPorts) {
    const headers = { authorization: `Bearer ${token}` };
    const metrics = await (await fetch(`http://${at(port)}/metrics`, { headers })).text();
    const count = /^gramme_suspicions_total\S* (\d+)/m.exec(metrics)?.[1];
    if (count === undefined) return undefined;
    total += Number(count);
  }
  return total;
}

function writeTokenFile(path: string, secrets: readonly string[]): void {
  const permissions = ["read", "write", "monitor"] as const;
  const grants = permissions.map((permission) => ({ permission, prefix: "" }));
  writeTokens(
    path,
    secrets.map((secret) => {
      return { name: tokenName(secret)!, hash: hashToken(secret), grants, expiresMs: undefined };
    }),
  );
}
