/**
 * Collects what `decideReplacement` needs. While a node is silent, the leader surveys the members,
 * and decides once from each set of responses, so no decision rests on an old report.
 *
 *     a node is silent ──▶ survey ──all have responded, or the time is up──▶ decide ──▶ propose
 *                            ▲──────────────────── wait ───────────────────────┘
 */
import type { Instant } from "../../../base/instant.ts";
import { type Layout, LAYOUT_NODES_MAX } from "../../../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../../model/node-id.ts";
import type { NodeSpec } from "../../../model/ring/node-layout.ts";
import type { Standby, StandbyNode } from "../admin.ts";
import type { SurveyReport, SurveyRequest } from "../messages.ts";
import type { RebalanceDeps } from "../rebalance-deps.ts";
import {
  decideReplacement,
  describeReplacement,
  isOutage,
  standbysFor,
  type ReplacementView,
  type ReplacementWait,
} from "./replacement-decision.ts";

/** What the rest of the node contributes. */
export interface ReplacementEnv {
  readonly afterMs: () => number;
  /** The size of the further rows that this member can store. */
  readonly freeBytes: () => number;
  /** Returns a test for the partitions in which this member has lost no row and no commit log. */
  readonly undamaged: () => (partition: number) => boolean;
}

export interface ReplacerDeps extends RebalanceDeps, ReplacementEnv {
  readonly layout: () => Layout;
  readonly isRefilling: (partition: number) => boolean;
  /** See `RefillState.skipped`. */
  readonly skipped: () => readonly NodeId[];
  readonly firstId: number;
}

const NEVER = Number.POSITIVE_INFINITY;
/** A restart of a node takes less time than this, and causes no survey. */
const QUIET_MS_MAX = 60_000;
const SURVEY_EVERY_MS_MAX = 5_000;
/** A standby repeats its offer after each poll, which may wait for the timeout of a dead node. */
const OFFER_LASTS_MS = 15_000;

export class Replacer {
  readonly #deps: ReplacerDeps;
  readonly #standbys: Map<NodeId, Standby & { readonly until: Instant }> = new Map();
  /** By region, the time at which its last outage began to end. */
  readonly #countsFrom: Map<string, Instant> = new Map();
  /** The results of the last survey. */
  readonly #waits: Map<NodeId, ReplacementWait> = new Map();
  /** The responses to the open survey. */
  #reports: Map<NodeId, SurveyReport> | undefined = undefined;
  #id: number;
  #surveyedAt: Instant = 0;
  #at: Instant = NEVER;

  constructor(deps: ReplacerDeps) {
    this.#deps = deps;
    this.#id = deps.firstId;
  }

  get nextDeadline(): Instant {
    return this.#at;
  }

  /** Call this whenever a node may have become silent. */
  watch(now: Instant): void {
    if (this.#silentMs(now).size > 0) this.#at = Math.min(this.#at, now + this.#quietMs);
  }

  /**
   * Call this before the peer's downtime is reset. The nodes of a long outage return one after
   * another, so the last of them get the whole replacement time again.
   */
  onPeerUp(now: Instant, peer: NodeId): void {
    const { layout, downtime, afterMs } = this.#deps;
    this.#waits.delete(nodeOf(peer));
    if (downtime.lastDownMs(now, peer) < afterMs() / 2) return;
    const [region, silent] = [layout().regionOf(peer), this.#silentMs(now)];
    if (isOutage(layout(), region, (id) => id === nodeOf(peer) || silent.has(id))) {
      this.#countsFrom.set(region, now);
    }
  }

  onStandby(now: Instant, standby: Standby): void {
    for (const [id, { until }] of this.#standbys) if (until <= now) this.#standbys.delete(id);
    if (this.#standbys.size >= LAYOUT_NODES_MAX) return;
    this.#standbys.set(standby.node.id, { ...standby, until: now + OFFER_LASTS_MS });
  }

  /** Returns this member's response to a survey. */
  report(now: Instant, { id }: SurveyRequest): SurveyReport {
    const { self, rows, isRefilling, skipped, freeBytes } = this.#deps;
    const [layout, isUndamaged] = [this.#deps.layout(), this.#deps.undamaged()];
    const intact: SurveyReport["intact"][number][] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isOwner(self, partition)) continue;
      if (isRefilling(partition) || !isUndamaged(partition)) continue;
      let bytes = 0;
      for (const totals of rows.keyspaces(partition).values()) bytes += totals.bytes;
      intact.push({ partition, bytes });
    }
    return {
      kind: "survey-report",
      id,
      freeBytes: Math.floor(Math.min(freeBytes(), Number.MAX_SAFE_INTEGER)),
      silent: [...this.#silentMs(now)].map(([node, ms]) => ({ node, ms: Math.floor(ms) })),
      skipped: skipped(),
      intact,
    };
  }

  onReport(now: Instant, from: NodeId, report: SurveyReport): void {
    const { layout, isUp } = this.#deps;
    const reports = this.#reports;
    if (reports === undefined || report.id !== this.#id) return;
    reports.set(from, report);
    if (layout().nodes.every(({ id }) => reports.has(id) || !isUp(id))) this.#at = now;
  }

  /** Returns the layout that replaces a node, if the leader should propose one now. */
  advance(now: Instant, isLeading: boolean): Layout | undefined {
    if (now < this.#at) return undefined;
    const { layout, config, afterMs, isUp, send } = this.#deps;
    const everyMs = Math.min(Math.max(afterMs() / 10, config.repeatMs), SURVEY_EVERY_MS_MAX);
    // The process may have been frozen since the responses arrived.
    const reports = now - this.#surveyedAt <= 2 * everyMs ? this.#reports : undefined;
    const view = this.#view(now, reports);
    const dead = this.#candidates(view);
    this.#reports = undefined;
    this.#at = dead.length === 0 ? NEVER : now + everyMs;
    if (!isLeading || dead.every((id) => view.silentMs.get(id)! < this.#quietMs)) {
      this.#waits.clear();
      return undefined;
    }
    if (reports !== undefined) return this.#decide(dead, view);
    this.#reports = new Map();
    this.#surveyedAt = now;
    const request = { kind: "survey-request", id: ++this.#id } as const;
    for (const { id } of layout().nodes) if (isUp(id)) send(id, request);
    return undefined;
  }

  /** Says for each silent node when it is replaced or why it is not, and names its standby. */
  describe(now: Instant): readonly (readonly [NodeId, sentence: string, StandbyNode | null])[] {
    const view = this.#view(now);
    return this.#candidates(view).flatMap((id) => {
      const wait = this.#waits.get(id) ?? decideReplacement(this.#deps.layout(), id, view);
      if (wait.kind === "replace") return [];
      const node = standbysFor(this.#deps.layout(), id, view).find(({ node: { id: name } }) => {
        return wait.kind !== "countdown" || name === wait.standby;
      })?.node;
      return [[id, describeReplacement(id, wait), node ? standbyNodeOf(node) : null] as const];
    });
  }

  #decide(dead: readonly NodeId[], view: ReplacementView): Layout | undefined {
    const { layout, effects } = this.#deps;
    this.#waits.clear();
    for (const member of dead) {
      const decision = decideReplacement(layout(), member, view);
      if (decision.kind === "replace") {
        effects.emit({ kind: "replacement-proposed", member, standby: decision.standby });
        return decision.next;
      }
      this.#waits.set(member, decision);
    }
    return undefined;
  }

  get #quietMs(): number {
    return Math.min(this.#deps.afterMs() / 2, QUIET_MS_MAX);
  }

  #view(now: Instant, reports: ReplacementView["reports"] = new Map()): ReplacementView {
    const standbys = [...this.#standbys.values()].filter(({ until }) => now < until);
    const [afterMs, silentMs] = [this.#deps.afterMs(), this.#silentMs(now)];
    return { afterMs, silentMs, reports, standbys };
  }

  #candidates({ silentMs }: ReplacementView): readonly NodeId[] {
    const leaving = this.#deps.layout().change?.leaving ?? [];
    return [...silentMs.keys()].filter((id) => !leaving.includes(id));
  }

  /** A node is silent for as long as all of its processes are. */
  #silentMs(now: Instant): ReadonlyMap<NodeId, number> {
    const { downtime, isUp } = this.#deps;
    const { nodes } = this.#deps.layout();
    const silent = new Map<NodeId, number>();
    for (const { id, region = "" } of nodes) {
      if (isUp(id)) continue;
      const msMax = silent.get(nodeOf(id)) ?? now - (this.#countsFrom.get(region) ?? -NEVER);
      silent.set(nodeOf(id), Math.min(msMax, downtime.downMs(now, id)));
    }
    for (const { id } of silent.size > 0 ? nodes : []) if (isUp(id)) silent.delete(nodeOf(id));
    return silent;
  }
}

function standbyNodeOf({ id, address, zone, processes = 1 }: NodeSpec): StandbyNode {
  return { id, address, zone, processes };
}
