/**
 * Measures the overhead of each gateway with the `gramme bench` load: half puts and half gets of
 * 100 B, in memory.
 *
 *     http, grpc    one node, compared with a server that has no store (`echo.ts`)
 *     redis         three nodes, compared with the native client; one connection per node
 *
 * CPU time covers only the servers. The load generator shares the cores with them.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { grpcTarget } from "#src/cli/bench/grpc-target.ts";
import { preload, runLoad } from "#src/cli/bench/load.ts";
import {
  nativeTarget,
  type Workload,
  type BenchTarget,
  type ConnectionOptions,
} from "#src/cli/bench/target.ts";
import { httpTarget, redisTarget } from "#src/cli/bench/text-targets.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { freePorts, NodeProcess, redisPortsOf, startNodes } from "./nodes.ts";
import { columns, type Measured, measuredOf } from "./record.ts";

interface Plan {
  readonly rounds: number;
  readonly seconds: number;
}

export interface GatewayCell {
  readonly name: string;
  readonly perSecond: Measured;
  readonly microseconds: Measured;
  /** Ratio to the baseline, computed per round. */
  readonly rateRatio: Measured;
  readonly timeRatio: Measured;
}

type Side = readonly [target: BenchTarget, cpuMs: () => Promise<number>];

const REQUEST: Workload = {
  keys: 10_000,
  value: Buffer.alloc(100, "g"),
  r: "default",
  w: "default",
};
const LOAD = { operation: "mixed", inFlight: 50, keys: REQUEST.keys, warmUpSeconds: 0 } as const;
const WARM_UP_SECONDS = 3;

export async function benchGateways(plan: Plan): Promise<readonly GatewayCell[]> {
  return [...(await againstEchoes(plan)), await againstNative(plan)];
}

export function formatGateways(cells: readonly GatewayCell[]): string {
  const rows = cells.map(({ name, perSecond, rateRatio, microseconds, timeRatio }) => [
    name,
    ...[perSecond, rateRatio, microseconds, timeRatio].map(({ median }, at) =>
      median.toFixed(at % 2 === 0 ? 0 : 2),
    ),
  ]);
  return columns([["", "ops/s", "ratio", "CPU µs", "ratio"], ...rows]);
}

async function againstEchoes(plan: Plan): Promise<readonly GatewayCell[]> {
  const [port, http = 0, grpc = 0, httpEcho = 0, grpcEcho = 0] = await freePorts(5);
  const listeners = ["--http", `127.0.0.1:${http}`, "--grpc", `127.0.0.1:${grpc}`];
  const node = new NodeProcess("n0", ["--memory", "--listen", `127.0.0.1:${port}`, ...listeners]);
  const echo = fork(
    new URL("./echo.js", import.meta.url),
    [httpEcho, grpcEcho, REQUEST.value.length].map(String),
  );
  await Promise.all([node.start(), once(echo, "message")]);
  const client = await RemoteClient.connect([`127.0.0.1:${port}`]);
  const ofEcho = async (): Promise<number> => {
    echo.send(0);
    return Number((await once(echo, "message"))[0]);
  };
  try {
    return [
      await compared("http vs node:http", plan, [
        [httpTarget(endpointOf([http], 50), REQUEST), () => cpuMsOf(client)],
        [httpTarget(endpointOf([httpEcho], 50), REQUEST), ofEcho],
      ]),
      await compared("grpc vs grpc-js", plan, [
        [grpcTarget(endpointOf([grpc], 2), REQUEST), () => cpuMsOf(client)],
        [grpcTarget(endpointOf([grpcEcho], 2), REQUEST), ofEcho],
      ]),
    ];
  } finally {
    echo.kill();
    await Promise.all([client.close(), node.stop()]);
  }
}

async function againstNative(plan: Plan): Promise<GatewayCell> {
  const nodes = await startNodes(undefined, ["--redis", "127.0.0.1:0"]);
  try {
    const client = await RemoteClient.connect(nodes.addresses);
    return await compared("redis vs native", plan, [
      [redisTarget(endpointOf(redisPortsOf(nodes), 3), REQUEST), () => cpuMsOf(client)],
      [nativeTarget(client, REQUEST), () => cpuMsOf(client)],
    ]);
  } finally {
    await nodes.stop();
  }
}

async function compared(
  name: string,
  plan: Plan,
  sides: readonly [Side, Side],
): Promise<GatewayCell> {
  for (const side of sides) {
    await preload(side[0], { ...LOAD, seconds: 0 });
    await measured(side, WARM_UP_SECONDS);
  }
  const rounds: (readonly number[])[] = [];
  for (let round = 0; round < plan.rounds; round++) {
    const [rate, time] = await measured(sides[0], plan.seconds);
    const [otherRate, otherTime] = await measured(sides[1], plan.seconds);
    rounds.push([rate, time, rate / otherRate, time / otherTime]);
  }
  for (const [target] of sides) target.close();
  const of = (at: number): Measured => measuredOf(rounds.map((round) => round[at]!));
  return { name, perSecond: of(0), microseconds: of(1), rateRatio: of(2), timeRatio: of(3) };
}

async function measured(
  [target, cpuMs]: Side,
  seconds: number,
): Promise<[perSecond: number, microseconds: number]> {
  const before = await cpuMs();
  const { operationsPerSecond, latency, failures } = await runLoad(target, { ...LOAD, seconds });
  if (Object.keys(failures).length > 0) throw new Error(`failed: ${JSON.stringify(failures)}`);
  return [operationsPerSecond, (((await cpuMs()) - before) * 1_000) / latency.count];
}

async function cpuMsOf(client: RemoteClient): Promise<number> {
  const statuses = await Promise.all(client.layout().nodes.map(({ id }) => client.status(id)));
  return statuses.reduce((sum, status) => sum + ("cpuMs" in status ? status.cpuMs : Number.NaN), 0);
}

function endpointOf(ports: readonly number[], connections: number): ConnectionOptions {
  const addresses = ports.map((port) => ({ host: "127.0.0.1", port }));
  return { addresses, connections, timeoutMs: 60_000 };
}
