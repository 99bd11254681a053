/**
 * Checker `monotonic-identity`: a node's identity only moves forward.
 *
 *     boots    each boot of an actor has a higher generation, and no lower lease end or boot floor
 *     epochs   each allocated epoch is higher than all earlier ones, and below the end of the lease
 *              that is durable at that moment
 *
 * The first rule exists to support the second: an epoch that is allocated twice produces duplicate
 * dots. An epoch beyond the durable lease is reused only if the machine crashes at exactly the
 * wrong moment, which is too rare to wait for, so the lease is checked directly.
 *
 * Applies to nodes with identity files. The lease check is skipped if corruption has made all of
 * the files unreadable.
 *
 * Epochs here are actor epochs. The lease is the range of them that a node has reserved on disk.
 * The boot floor is the end of the lease at the last unclean stop; no epoch up to it is used again.
 */
import { formatActor } from "#src/core/model/causality/actor.ts";
import type { NodeIdentity } from "#src/core/cluster/identity/identity.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

interface Progress {
  readonly identity: NodeIdentity;
  /** The highest epoch allocated so far. */
  readonly epoch: number;
}

export function monotonicIdentity(run: RunView): Checker {
  return new MonotonicIdentityChecker(run);
}

class MonotonicIdentityChecker extends BaseChecker {
  readonly id = "monotonic-identity";
  readonly rule =
    "generations, leases and boot floors never decrease, and no epoch is allocated twice";
  readonly #progress: Map<string, Progress> = new Map();
  readonly #actors: Map<NodeId, string> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onBoot: (node, identity) => this.#onBoot(node, identity),
      onEvent: (node, event) => {
        if (event.kind === "epoch-allocated") this.#onEpoch(node, event.epoch);
      },
    });
  }

  #onBoot(node: NodeId, identity: NodeIdentity): void {
    const { generation, leaseEnd, bootFloor } = identity;
    const name = formatActor({ ...identity.actor, epoch: 0 });
    const before = this.#progress.get(name);
    this.checked++;
    this.#actors.set(node, name);
    this.#progress.set(name, { identity, epoch: before?.epoch ?? 0 });
    if (before === undefined) return;
    const last = before.identity;
    const isForward =
      generation > last.generation && leaseEnd >= last.leaseEnd && bootFloor >= last.bootFloor;
    if (isForward && last.nodeId === node) return;
    this.violations.push(
      `${node} booted as ${name} with generation ${generation}, lease end ${leaseEnd} and floor` +
        ` ${bootFloor}, after ${last.nodeId} with ${last.generation}, ${last.leaseEnd} and` +
        ` ${last.bootFloor}`,
    );
  }

  #onEpoch(node: NodeId, epoch: number): void {
    const name = this.#actors.get(node);
    const progress = name === undefined ? undefined : this.#progress.get(name);
    if (name === undefined || progress === undefined) return;
    this.checked++;
    if (epoch <= progress.epoch) {
      this.violations.push(`${node} allocated epoch ${epoch} of ${name} after ${progress.epoch}`);
    }
    this.#progress.set(name, { ...progress, epoch: Math.max(epoch, progress.epoch) });
    const stored = this.run.storedIdentity(node);
    if (stored?.kind !== "found" || stored.identity.leaseEnd > epoch) return;
    this.violations.push(
      `${node} allocated epoch ${epoch} of ${name}, but its durable lease ends at ` +
        `${stored.identity.leaseEnd}`,
    );
  }
}
