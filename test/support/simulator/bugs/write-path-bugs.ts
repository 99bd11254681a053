/** Injected bugs in the phases of a write. Each makes a coordinator trust its own row. */
import { keyExpiryOf } from "#src/core/model/causality/register.ts";
import { Coordinator } from "#src/core/replication/coordinator/coordinator.ts";
import { CommandPlan } from "#src/core/replication/coordinator/plans/command-plan.ts";
import { NO_READS } from "#src/core/replication/coordinator/plans/prepare.ts";
import { Replica } from "#src/core/replication/replica/replica.ts";
import { Handover } from "#src/core/replication/handover/handover.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { withCommands, withOutages, withPlannedOperations } from "../runner/command-run.ts";
import { NO_FAULTS } from "../runner/nemesis.ts";
import { type RunOptions, withModel } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";
import { commandOf } from "#src/core/commands/table.ts";

export const WRITE_PATH_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "skipped-prepare",
    {
      description: "a mutation that only adds data does not wait for a read quorum",
      checker: "sequences",
      apply: () =>
        patchMethod(CommandPlan.prototype, "reads", (original) => {
          return function (this: CommandPlan, now, write) {
            const reads = original.call(this, now, write);
            const { key } = write.admitted.rowId;
            const isSmall = write.keys.collection(now, key) === undefined;
            const row = write.keys.row(key);
            const hasNoTtl = row !== DAMAGED && keyExpiryOf(row.record) === Infinity;
            const { operation, body } = write.admitted.request;
            const onlyAdds = operation === "mutate" && commandOf(body).onlyAdds?.(body.input);
            return onlyAdds === true && isSmall && hasNoTtl ? NO_READS : reads;
          };
        }),
      provoke: onLaggingCoordinators,
    },
  ],
  [
    "forwarder-always-matches",
    {
      description: "the replica that forwards a request counts toward R whatever its digest is",
      checker: "sequences",
      apply: () =>
        patchMethod(Coordinator.prototype, "request", (original) => {
          return function (this: Coordinator, now, request, forwarder, digest) {
            const partition = this.layout().partitioner.of(request.key);
            const own = digest && this.localReplica.digest(partition, request.key);
            const forged = digest && own !== DAMAGED ? { ...digest, ...own } : digest;
            original.call(this, now, request, forwarder, forged);
          };
        }),
      provoke: onLaggingCoordinators,
    },
  ],
  [
    "skipped-validation",
    {
      description: "a replica accepts an overwrite that leaves other values beside its own",
      checker: "sequences",
      apply: () =>
        patchMethod(Replica.prototype, "receive", (original) => {
          return function (this: Replica, rowId, delta, waiter) {
            return original.call(this, rowId, delta, waiter, false);
          };
        }),
      provoke: onLaggingCoordinators,
    },
  ],
  [
    "handover-skipped",
    {
      description: "a node that returns coordinates its keys while another node still does",
      checker: "sequences",
      apply: () => patchMethod(Handover.prototype, "holds", () => () => true),
      provoke: (base) => {
        const busy = { teams: [8], thinkMsMean: 5, expiryRate: 0, shapes: ["tuples"] } as const;
        const run = withCommands(withPlannedOperations(withModel(base)), busy);
        const network = { ...run.simulation.network, delayMs: 5, delayMsMean: 5 };
        const outages = { intervalMsMean: 50, durationMsMax: 100, kinds: ["drain"] } as const;
        // At the default level, writes have call IDs, and the replicas refuse most conflicts.
        const config = { ...run.simulation.config, w: "local-quorum" } as const;
        const simulation = { ...run.simulation, nodes: 3, members: 3, network, config };
        return { ...run, simulation, nemesis: { ...NO_FAULTS, outages } };
      },
    },
  ],
]);

/** Nodes often return after they have missed writes, which neither hints nor reads repair. */
export function onLaggingCoordinators(base: RunOptions): RunOptions {
  const commands = { teams: [1, 1, 1, 1, 1, 1], thinkMsMean: 100, commandsMax: 500, expiryRate: 0 };
  const { simulation, nemesis, ...others } = withCommands(withOutages(withModel(base)), commands);
  const config = { ...simulation.config, readRepair: false, hintDeliveryDelayMs: 30_000 };
  const outages = { intervalMsMean: 200, durationMsMax: 500, kinds: ["drain"] } as const;
  return {
    ...others,
    safetyMs: 5_000,
    simulation: { ...simulation, nodes: 3, config, network: {}, connections: {}, disk: {} },
    nemesis: { ...nemesis, outages },
  };
}

/** For a bug that needs no fault, because every command then succeeds and is checked. */
export function onHealthyCluster(base: RunOptions): RunOptions {
  return { ...onLaggingCoordinators(base), nemesis: NO_FAULTS };
}
