/**
 * Decides the next step of each bucket move from the reports of the members, for the leader of
 * layout changes. A step needs every member, unless all others report that the bucket is empty.
 * A move that cannot go on is canceled, so a bucket stays fenced only while most voters are down.
 */
import type { Instant } from "../../../base/instant.ts";
import {
  bucketsMovingWith,
  type CallFences,
  shardsGroup,
  survivesChange,
  withMoveCanceled,
  withMoveStage,
  withMoveStarted,
  withMoveSwitched,
} from "../../../model/ring/changes/bucket-move.ts";
import type { BucketMove, MoveFailure } from "../../../model/buckets/catalogue.ts";
import { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/node-id.ts";
import { CLOSED_MS_MAX, STALL_MS } from "./bucket-mover.ts";
import type { MoveReport } from "../messages.ts";
import type { RebalanceDeps } from "../rebalance-deps.ts";

export interface BucketMoveLeaderDeps extends Pick<RebalanceDeps, "isUp" | "downtime"> {
  /** See `BucketMover.isSilent`. */
  readonly isSilent: (member: NodeId, forMs?: number) => boolean;
}

/** A closed bucket waits this long for a silent member, so that a short pause cancels no move. */
const SILENT_MS_MAX = 2_000;
/**
 * A declaration waits this long for a member that is down or full, while its bucket stays open. Its
 * clients repeat it meanwhile, and each repetition of a canceled move would cost two layouts.
 */
const DECLARATION_WAIT_MS = 10_000;

export class BucketMoveLeader {
  readonly #deps: BucketMoveLeaderDeps;
  /** By `startedAt`, which is distinct for each move. Only a member's latest stage is kept. */
  readonly #reports: Map<number, Map<NodeId, MoveReport>> = new Map();
  /** Both are by `startedAt`. */
  #knownSince: ReadonlyMap<number, Instant> = new Map();
  #closedSince: ReadonlyMap<number, Instant> = new Map();

  constructor(deps: BucketMoveLeaderDeps) {
    this.#deps = deps;
  }

  onLayout(now: Instant, { catalogue, epoch }: Layout): void {
    const moves = [...catalogue.moves.values()];
    const all = moves.map(({ startedAt }) => startedAt);
    this.#knownSince = new Map(all.map((at) => [at, this.#knownSince.get(at) ?? now]));
    const closed = moves.filter(({ stage }) => stage !== "copying").map((each) => each.startedAt);
    this.#closedSince = new Map(closed.map((at) => [at, this.#closedSince.get(at) ?? now]));
    for (const at of this.#reports.keys()) {
      if (at <= epoch && !all.includes(at)) this.#reports.delete(at);
    }
  }

  onReport(from: NodeId, report: MoveReport): void {
    const reports = this.#reports.get(report.startedAt) ?? new Map<NodeId, MoveReport>();
    if (report.stageAt < (reports.get(from)?.stageAt ?? 0)) return;
    this.#reports.set(report.startedAt, reports.set(from, report));
  }

  /** Closed buckets go first, because their writes are waiting. */
  next(now: Instant, layout: Layout): Layout | undefined {
    const moves = [...layout.catalogue.moves];
    const closed = moves.filter(([, { stage }]) => stage !== "copying");
    const stepped = new Set<string>();
    for (const [bucket, move] of new Set([...closed, ...moves])) {
      if (layout.change !== undefined && !survivesChange(layout.catalogue, bucket, move.ifEmpty)) {
        return withMoveCanceled(layout, bucket);
      }
      if (stepped.has(bucket)) continue;
      const together = bucketsMovingWith(layout.catalogue, bucket);
      for (const each of together) if (shardsGroup(layout.catalogue, each)) stepped.add(each);
      const next = this.#step(now, layout, bucket, together);
      if (next !== undefined) return next;
    }
    return undefined;
  }

  /** The buckets of a group that is being sharded wait for each other, and then step together. */
  #step(
    now: Instant,
    layout: Layout,
    first: string,
    buckets: readonly string[],
  ): Layout | undefined {
    const { catalogue } = layout;
    const ready: MoveReport[] = [];
    let isReady = true;
    for (const bucket of buckets) {
      const move = catalogue.moves.get(bucket);
      if (move === undefined) return this.#startSharding(layout, first, bucket);
      // Any other move of the bucket has to end first.
      const isOwn = bucket === first || shardsGroup(catalogue, bucket);
      const reports = isOwn ? this.#readyReports(now, layout, bucket, move) : undefined;
      if (reports instanceof Layout) return reports;
      if (reports === undefined) isReady = false;
      else ready.push(...reports);
    }
    if (!isReady) {
      // Members that are ready may wait for a bucket that has begun to move into the group.
      const closedSince = this.#closedSince.get(catalogue.moves.get(first)!.startedAt) ?? Infinity;
      return now >= closedSince + CLOSED_MS_MAX ? withMoveCanceled(layout, first) : undefined;
    }
    const stages = buckets.map((bucket) => catalogue.moves.get(bucket)!.stage);
    const copying = buckets.filter((_, at) => stages[at] === "copying");
    if (copying.length > 0) return withMoveStage(layout, copying, "closed");
    if (stages.includes("closed") || ready.some(({ state }) => state === "needs-fence")) {
      return withMoveStage(layout, buckets, "fenced");
    }
    const all: readonly CallFences[] = [
      ...buckets.map((each) => catalogue.placementOf(each)),
      ...ready,
    ];
    // Rule M19: The new logs have neither the replies nor the fencing tokens of the former ones.
    const logFenceMs = all.reduce((latest, each) => Math.max(latest, each.logFenceMs), 0);
    return withMoveSwitched(layout, buckets, { logFenceMs });
  }

  /** Each move starts in a layout of its own, because that epoch identifies it. */
  #startSharding(layout: Layout, first: string, bucket: string): Layout {
    const wanted = layout.catalogue.with(bucket, { sharded: true });
    const next = "problem" in wanted ? wanted : withMoveStarted(layout, bucket, wanted, false);
    return "problem" in next ? withMoveCanceled(layout, first) : next;
  }

  /** Returns the reports once all members are ready, or the layout that cancels the move. */
  #readyReports(
    now: Instant,
    layout: Layout,
    bucket: string,
    move: BucketMove,
  ): readonly MoveReport[] | Layout | undefined {
    const ready: MoveReport[] = [];
    const absent = this.#absentOf(layout, bucket, move);
    const waitsUntil = this.#knownSince.get(move.startedAt)! + DECLARATION_WAIT_MS;
    const mayWait = move.ifEmpty && move.stage === "copying" && now < waitsUntil;
    for (const { id: node } of layout.nodes) {
      if (absent.includes(node)) continue;
      const report = this.#reportOf(move, node);
      const reason = this.#failureOf(now, move, node, report);
      if (mayWait && (reason === "down" || reason === "full")) continue;
      if (reason !== undefined) return withMoveCanceled(layout, bucket, { node, reason });
      const isReady = report?.state === "ready" || report?.state === "needs-fence";
      if (isReady && this.#deps.isUp(node)) ready.push(report);
    }
    // Rule M8: Any member may have a write that it has not sent, or one that is not in the rows.
    return ready.length + absent.length < layout.nodes.length ? undefined : ready;
  }

  /** A report on a fence counts as `working` while another member reports from a different boot. */
  #reportOf({ startedAt, stage, stageAt }: BucketMove, member: NodeId): MoveReport | undefined {
    const onStage = (node: NodeId): MoveReport | undefined => {
      const latest = this.#reports.get(startedAt)?.get(node);
      return latest?.stageAt === stageAt ? latest : undefined;
    };
    const report = onStage(member);
    if (stage !== "fenced" || report?.state !== "ready") return report;
    // Rule M13: The member may have sent its rows to a disk that has been lost since.
    const isOutdated = report.boots.some(({ node, generation }) => {
      const own = onStage(node)?.boots.find((each) => each.node === node);
      return own !== undefined && own.generation !== generation;
    });
    return isOutdated ? { ...report, state: "working" } : report;
  }

  /** Returns the members that are down, and that no report so far needs. */
  #absentOf(layout: Layout, bucket: string, move: BucketMove): NodeId[] {
    const { isUp, isSilent } = this.#deps;
    if (!layout.catalogue.rules(bucket).isLinearizable) return [];
    const ids = layout.nodes.map(({ id }) => id);
    const reportOf = (id: NodeId): MoveReport | undefined =>
      isUp(id) ? this.#reportOf(move, id) : undefined;
    return ids.filter((id) => {
      const isDown = !isUp(id) || isSilent(id);
      return isDown && ids.every((by) => by === id || reportOf(by)?.absent.includes(id) !== false);
    });
  }

  #failureOf(
    now: Instant,
    { startedAt }: BucketMove,
    node: NodeId,
    report: MoveReport | undefined,
  ): MoveFailure["reason"] | undefined {
    const { isUp, isSilent, downtime } = this.#deps;
    const closedSince = this.#closedSince.get(startedAt);
    const isDown =
      closedSince === undefined
        ? downtime.isLongDown(now, node)
        : !isUp(node) || isSilent(node, SILENT_MS_MAX);
    if (isDown) return "down";
    const state = report?.state ?? "working";
    if (state === "ready") return undefined;
    if (state !== "working" && state !== "needs-fence") return state;
    const isLate =
      closedSince === undefined
        ? report === undefined && now >= this.#knownSince.get(startedAt)! + STALL_MS
        : now >= closedSince + CLOSED_MS_MAX;
    return isLate ? "slow" : undefined;
  }
}
