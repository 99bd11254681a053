/**
 * Runs with two or three regions, for `npm run sim -- --regions`.
 *
 *     drawn from the seed   the regions, the delay between them, the nodes' default level, and
 *                           everything that is not overridden
 *     overridden            the number of nodes; regional levels in addition to the drawn ones
 *     in addition           a region is cut off or crashes; the run ends with `region-outage.ts`
 */
import { Random } from "#src/core/base/random.ts";
import type { Level } from "#src/core/protocol/requests.ts";
import { minWriteQuorum, type RunOptions } from "./swarm.ts";

const NAMES = ["eu", "us", "ap"];
const REPLICAS_MAX = 3;

export function withRegions(drawn: RunOptions): RunOptions {
  const { simulation, workload, nemesis } = drawn;
  const draws = new Random(simulation.seed).fork("regions");
  const replicas = Math.min(simulation.replicas ?? 3, REPLICAS_MAX);
  const count = replicas === 2 ? draws.pick([2, 3]) : 2;
  const members = count * replicas + draws.integer(count + 1);
  const nodes = members + (nemesis.changes === undefined ? 0 : count);
  const level = draws.pick(["quorum", "local-quorum", "local-quorum", "each-quorum"] as const);
  const regionDelayMs = draws.pick([5, 40, 100]);
  // A forwarded request with two phases needs three round trips.
  const requestTimeoutMs = Math.max(
    simulation.config?.requestTimeoutMs ?? 1_000,
    10 * regionDelayMs,
  );
  // A region has 10 s to catch up after a cut, so its hints must not wait for all of that time.
  const { hintDeliveryDelayMs: delayMs } = simulation.config ?? {};
  const hints = delayMs === undefined ? {} : { hintDeliveryDelayMs: Math.min(delayMs, 3_000) };
  const isLinearizable = workload.buckets.includes("linearizable");
  const [r, w] = [workload.r.flatMap(regionalLevels), workload.w.flatMap(regionalLevels)];
  return {
    ...drawn,
    simulation: {
      ...simulation,
      nodes,
      members,
      replicas,
      regions: Array.from({ length: nodes }, (_, index) => NAMES[index % count]!),
      regionDelayMs,
      config: { ...simulation.config, ...hints, r: level, w: level, requestTimeoutMs },
    },
    workload: { ...workload, r, w },
    nemesis: {
      ...nemesis,
      dataLossNodes: isLinearizable
        ? nemesis.dataLossNodes
        : Math.min(nemesis.dataLossNodes, minWriteQuorum({ w }, replicas) - 1),
      regionFaults: {
        intervalMsMean: draws.pick([5_000, 15_000]),
        durationMsMax: draws.pick([500, 3_000, 12_000]),
      },
    },
  };
}

function regionalLevels(level: Level): readonly Level[] {
  if (level === "one") return ["one", "local-one"];
  if (level === "default") return [level, level];
  return [level, "local-quorum", "local-quorum", "each-quorum"];
}
