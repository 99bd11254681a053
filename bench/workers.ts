/**
 * Compares the CPU time per operation of a node with one worker and with two, at one replica per
 * key. The native client sends each request to the worker that has its key. Through the Redis port,
 * half of the requests reach the other worker first.
 */
import { runLoad, preload } from "#src/cli/bench/load.ts";
import { type BenchTarget, nativeTarget } from "#src/cli/bench/target.ts";
import { redisTarget } from "#src/cli/bench/text-targets.ts";
import { areFree } from "#src/cli/node/local-cluster.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { freePorts, NodeProcess } from "./nodes.ts";
import { columns, measuredOf } from "./record.ts";

export interface WorkersCell {
  readonly name: string;
  /** Microseconds of CPU time per operation, summed over the workers. */
  readonly oneUs: number;
  readonly twoUs: number;
  /** The share of the CPU time that the busier of two workers used. */
  readonly busiestShare: number;
}

interface MeasuredNode extends AsyncDisposable {
  readonly targets: Readonly<Record<"native" | "redis", BenchTarget>>;
  cpuMs(): Promise<readonly number[]>;
}

const HOST = "127.0.0.1";
const CONNECTIONS = 64;
const WORKLOAD = { keys: 100_000, value: new Uint8Array(100), r: "default", w: "default" } as const;
const PLAN = { keys: WORKLOAD.keys, inFlight: CONNECTIONS, warmUpSeconds: 0 };

export async function benchWorkers(plan: {
  readonly rounds: number;
  readonly seconds: number;
}): Promise<readonly WorkersCell[]> {
  await using one = await startNode(1);
  await using two = await startNode(2);
  const cells: WorkersCell[] = [];
  for (const protocol of ["native", "redis"] as const) {
    for (const { targets } of [one, two]) {
      await preload(targets[protocol], { ...PLAN, operation: "put", seconds: 0 });
    }
    for (const operation of ["put", "get"] as const) {
      const measure = async (node: MeasuredNode): Promise<readonly number[]> => {
        const before = await node.cpuMs();
        const result = await runLoad(node.targets[protocol], { ...PLAN, ...plan, operation });
        const failures = Object.keys(result.failures).join();
        if (failures !== "") throw new Error(`requests failed with ${failures}`);
        const count = result.operationsPerSecond * result.seconds;
        return (await node.cpuMs()).map((ms, worker) => ((ms - before[worker]!) * 1_000) / count);
      };
      const rounds: (readonly number[])[] = [];
      // The first round is the warm-up.
      for (let round = 0; round <= plan.rounds; round++) {
        const [[single = 0], [first = 0, second = 0]] = [await measure(one), await measure(two)];
        const total = first + second;
        if (round > 0) rounds.push([single, total, Math.max(first, second) / total]);
      }
      const median = (column: number): number =>
        measuredOf(rounds.map((round) => round[column]!)).median;
      const name = `${protocol} ${operation}`;
      cells.push({ name, oneUs: median(0), twoUs: median(1), busiestShare: median(2) });
    }
  }
  return cells;
}

export function formatWorkers(cells: readonly WorkersCell[]): string {
  const rows = cells.map(({ name, oneUs, twoUs, busiestShare }) => [
    name,
    oneUs.toFixed(1),
    twoUs.toFixed(1),
    (twoUs / oneUs).toFixed(2),
    `${Math.round(busiestShare * 100)} %`,
  ]);
  return columns([["", "1 worker, µs", "2 workers, µs", "ratio", "busier worker"], ...rows]);
}

async function startNode(workers: number): Promise<MeasuredNode> {
  let port: number;
  do [port = 0] = await freePorts(1);
  while (!(await areFree([port, port + 1, port + 2])));
  const listeners = `--listen ${HOST}:${port} --redis ${HOST}:${port + 2}`;
  const flags = `--memory --workers ${workers} ${listeners}`;
  const node = new NodeProcess("n0", flags.split(" "));
  await node.start();
  const client = await RemoteClient.connect([`${HOST}:${port}`]);
  const addresses = [{ host: HOST, port: port + 2 }];
  const redis = redisTarget({ addresses, connections: CONNECTIONS, timeoutMs: 10_000 }, WORKLOAD);
  return {
    targets: { native: nativeTarget(client, WORKLOAD), redis },
    cpuMs: () =>
      Promise.all(
        client
          .layout()
          .nodes.map(async ({ id }) => ((await client.status(id)) as NodeStatus).cpuMs),
      ),
    [Symbol.asyncDispose]: async () => {
      redis.close();
      await client.close();
      await node.stop();
    },
  };
}
