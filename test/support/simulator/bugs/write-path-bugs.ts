/** Injected bugs in the phases of a write. Each makes a coordinator trust its own row. */
import { keyExpiryOf } from "#src/core/model/causality/register.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import type { Plan } from "#src/core/plans/plan.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import { NO_READS } from "#src/core/plans/prepare.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { withCommands, withOutages, withOverwrites } from "../runner/command-run.ts";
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
          return function (this: CommandPlan, ...args: unknown[]) {
            const [now, write] = args as Parameters<Plan["reads"]>;
            const reads = original.call(this);
            const { key } = write.admitted.rowId;
            const isSmall = write.keys.of(key).collection(now) === undefined;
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
          return function (this: Coordinator, now, request, row, forwarder, digest) {
            const own = digest && this.localReplica.digest(row.partition, row.key);
            const forged = digest && own !== DAMAGED ? { ...digest, ...own } : digest;
            original.call(this, now, request, row, forwarder, forged);
          };
        }),
      provoke: onLaggingCoordinators,
    },
  ],
  [
    "conflict-ack-ignored",
    {
      description: "a put takes an acknowledgment with a conflict for an ordinary one",
      checker: "replaced-values",
      apply: () =>
        patchMethod(Coordinator.prototype, "onConflictAck", () => {
          return function (this: Coordinator, now, from, id) {
            this.onWriteAck(now, from, id);
          };
        }),
      provoke: (base) => withOverwrites(onLaggingCoordinators(base)),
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
