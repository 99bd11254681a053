/** Injected bugs in the responses of a replica. */
import { Node } from "#src/core/node/node.ts";
import { Subsystems } from "#src/core/node/subsystems.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";
import { frequentRebalances } from "./rebalance-bugs.ts";
import { onStaleReplicas, targetedRun } from "./targeted-run.ts";

export const REPLICA_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "replica-acks-on-receipt",
    {
      description: "a replica acknowledges a write before its disk has completed it",
      checker: "replica-responses",
      apply: () =>
        patchMethod(Node.prototype, "receive", (original) => {
          return function (this: Node, now, from, message) {
            original.call(this, now, from, message);
            if (message.kind !== "write") return;
            this.subsystems.onStored(now, from, message.id, "durable");
          };
        }),
      provoke: targetedRun,
    },
  ],
  [
    "conflict-not-reported",
    {
      description: "a replica does not report the values that a put has missed",
      checker: "replica-responses",
      apply: () =>
        patchMethod(Subsystems.prototype, "onStored", (original) => {
          return function (this: Subsystems, now, to, id, result) {
            original.call(this, now, to, id, result);
          };
        }),
      provoke: onStaleReplicas,
    },
  ],
  [
    "earlier-epoch-served",
    {
      description: "a replica serves the reads and writes of an earlier epoch of their partition",
      checker: "replica-responses",
      apply: () =>
        patchMethod(Node.prototype, "receive", (original) => {
          return function (this: Node, now, from, message) {
            if (message.kind !== "write" && message.kind !== "read") {
              return original.call(this, now, from, message);
            }
            const own = this.layout.epochOf(this.layout.partitioner.of(message.key));
            original.call(this, now, from, { ...message, epoch: Math.max(own, message.epoch) });
          };
        }),
      provoke: frequentRebalances,
    },
  ],
]);
