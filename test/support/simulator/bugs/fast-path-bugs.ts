/** Injected bugs in fast requests: their cumulative acknowledgment, and their promotion. */
import { Node } from "#src/core/node/node.ts";
import { ackBatch } from "#src/core/protocol/messages.ts";
import { CoordinatorFastPath } from "#src/core/dynamo/fast-path.ts";
import { type RunOptions, withBatching } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { briefOutages, onStaleReplicas, targetedRun } from "./targeted-run.ts";

export const FAST_PATH_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "ack-covers-earlier-ids",
    {
      description: "a batched acknowledgment also covers the writes before its first ID",
      checker: "ack-durability",
      apply: coverEarlierIds,
      provoke: (base) => withBatching(onStaleReplicas(base, { workload: { clients: 16 } })),
    },
  ],
  [
    "promoted-put-counts-sent",
    {
      description: "a put that leaves the fast path counts the replicas that it still awaits",
      checker: "ack-durability",
      apply: () => countAwaited(true),
      provoke: onLossySlowDisks,
    },
  ],
  [
    "promoted-get-counts-sent",
    {
      description: "a get that leaves the fast path counts the replicas that it still awaits",
      checker: "sessions",
      apply: () => countAwaited(false),
      provoke: onSlowGets,
    },
  ],
]);

const EARLIER_IDS = 8;

/** A put of three replicas is promoted while its coordinator's disk has yet to store it. */
function onLossySlowDisks(base: RunOptions): RunOptions {
  const simulation = {
    nodes: 3,
    replicas: 3,
    network: { lossRate: 0.2 },
    disk: { syncMsMean: 150 },
  };
  return withBatching(targetedRun(base, { simulation, workload: { keys: 60 } }));
}

/** A coordinator that has missed writes waits long for the other replicas of a get. */
function onSlowGets(base: RunOptions): RunOptions {
  const simulation = { network: { delayMsMean: 10 } };
  const workload = { clients: 10, keys: 3, deletes: 0, gets: 6 };
  return withBatching(
    onStaleReplicas(base, { simulation, workload, nemesis: briefOutages("stop") }),
  );
}

function coverEarlierIds(): Undo {
  return patchMethod(Node.prototype, "receive", (original) => {
    return function (this: Node, now, from, message) {
      if (message.kind !== "ack-batch" || message.written.length === 0) {
        return original.call(this, now, from, message);
      }
      const { written, matched } = message;
      const earlier = Array.from({ length: EARLIER_IDS }, (_, index) => written[0]! - index - 1);
      return original.call(this, now, from, ackBatch([...earlier, ...written], matched));
    };
  });
}

function countAwaited(isWrite: boolean): Undo {
  return patchMethod(CoordinatorFastPath.prototype, "promote", (original) => {
    return function (this: CoordinatorFastPath, now, fast) {
      if (fast.isWrite === isWrite) fast.acked |= fast.awaited;
      return original.call(this, now, fast);
    };
  });
}
