/**
 * Delays the restart of a pod while the cluster needs it. A StatefulSet rollout replaces pods from
 * the highest ordinal down, and does not check the pods below the one that it deletes.
 *
 *     no other node responds             stop; the cluster is down in any case
 *     no unhealthy member needs it       stop
 *     another member is waiting too      both stop; a rollout never terminates two pods at once
 *     otherwise                          keep serving, for up to 30 minutes
 *
 * When all pods are deleted, each of them therefore finds that it is safe to stop, that another one
 * is waiting, or that it is the last one. See docs/internals/decisions.md#kubernetes.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import { isOtherNode, nodeName, nodeOf } from "../../core/model/node-id.ts";
import { HEALTHY, type NodeCondition, writeDefectOf } from "../../core/node/condition.ts";
import { checkSafeToStop } from "../../core/node/reports/safe-to-stop.ts";

export interface RestartGateDeps {
  readonly layout: () => Layout;
  /** Returns the condition of this node, followed by those of the other members that respond. */
  readonly fetchMembers: () => Promise<readonly [NodeCondition, ...NodeCondition[]]>;
  readonly now: () => number;
}

export interface RestartGateDelegate {
  /** False once the stop is no longer a restart, which ends the wait. */
  readonly isRestarting: () => boolean;
  /** Resolves to false if the wait must end. */
  readonly sleep: (ms: number) => Promise<boolean>;
  readonly log: (message: string, level?: "warn") => void;
}

/** Half of the chart's grace period. */
const WAIT_MS_MAX = 30 * 60_000;
const POLL_INTERVAL_MS = 500;
/** Long enough for the other waiting members to see that this one is waiting too. */
const JOINT_STOP_DELAY_MS = 3 * POLL_INTERVAL_MS;

export class RestartGate {
  readonly #deps: RestartGateDeps;
  #isWaiting = false;

  constructor(deps: RestartGateDeps) {
    this.#deps = deps;
  }

  /** The other members see this. After a joint stop, it stays set until the exit. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /** Resolves when the node may stop. */
  async wait({ isRestarting, sleep, log }: RestartGateDelegate): Promise<void> {
    const { layout, fetchMembers, now } = this.#deps;
    const giveUpAt = now() + WAIT_MS_MAX;
    const limit = `${WAIT_MS_MAX / 60_000} min`;
    while (isRestarting()) {
      const [own, ...others] = await fetchMembers();
      const isAlone = !others.some(({ id }) => isOtherNode(id, own.id));
      const reasons = isAlone ? [] : temporaryReasons(layout(), own, others);
      if (reasons.length === 0) break;
      const name = nodeName(own.id);
      const waiting = others.find(({ isWaitingToStop }) => isWaitingToStop);
      if (waiting !== undefined) {
        this.#isWaiting = true;
        log(`${name} stops without waiting, because ${nodeName(waiting.id)} is terminating too`);
        await sleep(JOINT_STOP_DELAY_MS);
        return;
      }
      if (now() >= giveUpAt) {
        log(`${name} stops after waiting for ${limit}: ${reasons.join("; ")}`, "warn");
        break;
      }
      if (!this.#isWaiting) {
        log(`${name} waits for up to ${limit} until it is safe to stop: ${reasons.join("; ")}`);
      }
      this.#isWaiting = true;
      if (!(await sleep(POLL_INTERVAL_MS))) break;
    }
    this.#isWaiting = false;
  }
}

/**
 * Returns the reasons against a stop that end when the other members are healthy. Waiting does not
 * help a cluster that always needs every replica, and a layout change continues after a restart.
 * Writes do not depend on a node that is full or has a stalled disk, so the rollout that gives all
 * nodes more space or better disks can go on. A full node still stores deletes, so it waits for a
 * member whose disk is stalled.
 */
function temporaryReasons(
  layout: Layout,
  own: NodeCondition,
  others: readonly NodeCondition[],
): readonly string[] {
  const members = [own, ...others];
  const healthy = layout.nodes.map(({ id }): NodeCondition => {
    const { r, w, usesHints, volatileHints } = members.find((member) => member.id === id) ?? own;
    return { ...HEALTHY, id, r, w, usesHints, volatileHints };
  });
  const lasting = checkSafeToStop(layout, own.id, healthy).reasons;
  const processes = members.filter(({ id }) => nodeOf(id) === nodeOf(own.id));
  const ignored: Partial<NodeCondition> = {
    ...(processes.some((each) => writeDefectOf(each) !== undefined) && { full: null }),
    ...(processes.some((each) => each.stalledWriteMs > 0) && { stalledWriteMs: 0 }),
  };
  const judged = members.map((each) => ({ ...each, ...ignored }));
  const { reasons } = checkSafeToStop(layout, own.id, judged);
  return reasons.filter((reason) => !lasting.includes(reason));
}
