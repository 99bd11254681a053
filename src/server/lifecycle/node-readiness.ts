/**
 * Decides when a started node is ready. The probes, the `ready` line and `open` all use this.
 *
 *     all peers are connected, and the node can vote     immediately
 *     enough peers for a quorum are connected            3 s later, so that the others can connect
 *     otherwise                                          30 s after the start
 *
 * With regions, a quorum of the own region is enough. These waits are bounded and happen once, so
 * that a cluster can start and an outage does not cascade. The waits for the layout and for a
 * refill have no bound, because the node lacks its settings or its data until then.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { formatCount } from "../../core/base/format-count.ts";
import { nodeName } from "../../core/model/node-id.ts";
import { refillMarkOf, type RefillReport } from "../../core/cluster/rebalance/transfers/refill.ts";
import { lacksQuorum, partitionsWhere, type QuorumRule } from "../../core/node/quorums.ts";
import type { PeerStatus } from "../../core/node/reports/status.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { Host } from "../runtime/host.ts";
import type { NodeQueries, SubsystemQueries } from "../runtime/node-queries.ts";

export interface NodeReadinessDeps {
  readonly host: Pick<Host, "id" | "state" | "layout"> & {
    readonly node: Pick<NodeQueries, "layoutWaitReason">;
    readonly subsystems: {
      readonly logs: Pick<SubsystemQueries["logs"], "recovery">;
      readonly layouts: Pick<SubsystemQueries["layouts"], "refillReport"> & {
        report(): { readonly hasVote: boolean };
      };
    };
  };
  readonly config: Pick<NodeConfig, "r" | "w">;
  readonly peers: () => readonly Pick<PeerStatus, "id" | "state" | "problem">[];
  readonly now: () => number;
  /** Set if the node has several processes. It is ready when all of them are. */
  readonly place?: { readonly index: number; notReady(): readonly string[] } | undefined;
}

const GRACE_MS = 3_000;
const WAIT_MS_MAX = 30_000;
const POLL_INTERVAL_MS = 10;

export class NodeReadiness {
  readonly #deps: NodeReadinessDeps;
  readonly #startedAt: number;
  #quorumAt: number | undefined = undefined;
  #hasWaited = false;

  constructor(deps: NodeReadinessDeps) {
    this.#deps = deps;
    this.#startedAt = deps.now();
  }

  /** The reasons that the node is not ready. Empty when it is ready. */
  get reasons(): readonly string[] {
    const { place } = this.#deps;
    if (place === undefined) return this.ownReasons;
    const own = this.ownReasons.map((reason) => `process ${place.index}: ${reason}`);
    return [...own, ...place.notReady()];
  }

  /** The reasons that apply to this process, without those of the others. */
  get ownReasons(): readonly string[] {
    const waitReason = this.#hasWaited ? undefined : this.#waitReason();
    this.#hasWaited = waitReason === undefined;
    const refill = this.#deps.host.subsystems.layouts.refillReport();
    const reasons = waitReason === undefined ? [] : [waitReason];
    if (refill.remaining > 0) return [...reasons, formatRefill(refill)];
    const { layoutWaitReason } = this.#deps.host.node;
    return reasons.length > 0 || layoutWaitReason === undefined ? reasons : [layoutWaitReason];
  }

  /**
   * Resolves to true when the node is ready, or to false if it stops or the signal is aborted. It
   * also gives up after `timeoutMs`, but not while a refill is making progress.
   */
  async wait(timeoutMs: number, signal?: AbortSignal): Promise<boolean> {
    const { host, now } = this.#deps;
    const endsAt = now() + timeoutMs;
    let progress = { mark: 0, at: now() };
    while (host.state === "running" && signal?.aborted !== true) {
      if (this.reasons.length === 0) return true;
      const refill = host.subsystems.layouts.refillReport();
      const mark = refillMarkOf(refill);
      if (mark !== progress.mark) progress = { mark, at: now() };
      const isRefilling = refill.remaining > 0 && refill.waitsFor.length === 0;
      if (now() >= endsAt && !(isRefilling && now() < progress.at + WAIT_MS_MAX)) break;
      await sleep(POLL_INTERVAL_MS);
    }
    return false;
  }

  #waitReason(): string | undefined {
    const { host, peers } = this.#deps;
    const now = this.#deps.now();
    if (now >= this.#startedAt + WAIT_MS_MAX) return undefined;
    const layout = host.layout();
    const missing = peers().filter(({ id, state }) => {
      return state !== "connected" && layout.nodes.some((member) => member.id === id);
    });
    if (missing.length === 0) {
      if (!host.subsystems.layouts.report().hasVote) return "waiting to become a layout voter";
      return host.subsystems.logs.recovery.hasAllVotes
        ? undefined
        : "waiting to vote on commit logs";
    }
    const byNode = new Map(missing.map((peer) => [nodeName(peer.id), peer.problem]));
    const hasQuorum = this.#hasQuorumWithout(missing.map(({ id }) => id));
    this.#quorumAt = hasQuorum ? (this.#quorumAt ?? now) : undefined;
    if (this.#quorumAt !== undefined && now >= this.#quorumAt + GRACE_MS) return undefined;
    const names = [...byNode].map(([name, problem]) =>
      problem === "" ? name : `${name} (${problem})`,
    );
    return `waiting for ${names.join(", ")}`;
  }

  #hasQuorumWithout(missing: readonly string[]): boolean {
    const { host, config } = this.#deps;
    const layout = host.layout();
    const counts = (id: string): boolean => !missing.includes(id);
    const rules: readonly QuorumRule[] =
      layout.regions.length < 2
        ? [config.r, config.w].map((level) => ({ level, counts }))
        : [{ level: "quorum", region: layout.regionOf(host.id), counts }];
    return rules.every((rule) => {
      return partitionsWhere(layout, (each) => lacksQuorum(layout, each, rule)).length === 0;
    });
  }
}

function formatRefill(refill: RefillReport): string {
  const { rows, checkedRows, waitsFor, damagedAt } = refill;
  const checked = checkedRows === 0 ? "" : `, ${checkedRows} checked`;
  const progress = `refilling: ${formatCount(rows, "key")} received${checked}`;
  if (waitsFor.length > 0) return `${progress}, waiting for ${waitsFor.map(nodeName).join(", ")}`;
  if (damagedAt.length > 0) {
    const problem = `the only copy of a key is damaged on ${damagedAt.map(nodeName).join(", ")}`;
    const remedy = "write the key again, or restart this node with --trust-restored-data";
    // The key is omitted, because these reasons are logged and served without a token.
    return `${progress}, but ${problem}; ${remedy} to accept the loss; see gramme status`;
  }
  return progress;
}
