/** Implements the admin methods (`net/admin-methods.ts`) for the native protocol and gateways. */
import { setTimeout as sleep } from "node:timers/promises";
import {
  emptyReport,
  type LayoutChangeRequest,
  type LayoutCommandResult,
  type LayoutRejection,
  type LayoutReport,
} from "../../core/cluster/rebalance/admin.ts";
import { neededToForce } from "../../core/cluster/rebalance/forced-election.ts";
import type { LayoutAgreement } from "../../core/cluster/rebalance/layout-agreement.ts";
import {
  type LogRecoveryReport,
  EMPTY_LOG_RECOVERY_REPORT,
  type LogRecoveryCommand,
} from "../../core/commit-log/admin.ts";
import { bucketsMovingWith } from "../../core/model/ring/changes/bucket-move.ts";
import {
  revertChange,
  withBucketSettings,
  withKeyspaceEvents,
  withMaintenance,
  withPause,
} from "../../core/model/ring/changes/change-steps.ts";
import { bucketOf, keyspace } from "../../core/model/keys/key.ts";
import {
  hasTargetOf,
  stepTowards,
  withIsolation,
} from "../../core/model/ring/placement/desired-layout.ts";
import { survivorsOf } from "../../core/model/ring/changes/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeName, type NodeId, nodeOf } from "../../core/model/node-id.ts";
import type { MemberTopReport } from "../../core/node/reports/top-report.ts";
import { LOCAL_CLIENT } from "../../core/protocol/request-client.ts";
import { emptyRepairReport, type RepairReport } from "../../core/repair/anti-entropy/admin.ts";
import type { HintReport } from "../../core/dynamo/handoff/admin.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import type {
  AdminHandlers,
  AdminParams,
  AdminResult,
  KeyCounts,
} from "../../net/admin-methods.ts";
import { EVENTS_MAX, PROBLEM_LENGTH_MAX, RESULT_ITEMS_MAX } from "../../net/admin-rules.ts";
import { clientFields } from "../../net/auth/access-events.ts";
import type { Host } from "../runtime/host.ts";
import { reportSizes } from "../runtime/node-status.ts";
import { withAudit } from "./audited-handlers.ts";
import { awaitFinishes } from "./held-rows.ts";

/**
 * Limits the retries of a pause, resume, revert or change of bucket settings. Every step of a
 * running layout change creates a new epoch, so a proposal is often outdated before it is agreed.
 */
const CONTROL_RETRIES_MAX = 50;
const CONTROL_RETRY_MS = 50;
/** An agreed layout is adopted after one disk write, unless the node is cut off. */
const ADOPTION_WAIT_MS = 800;
const ADOPTION_POLL_MS = 2;
/** A connection that has a token responds to `access.read` by itself. */
const WITHOUT_TOKEN = () => ({ isAllowed: true });
const VOTERS_WAIT_MS = 1_500;
/** A new single node waits this much longer, because only its first disk write is missing. */
const OWN_VOTE_WAIT_MS = 6_000;
const NO_TOP_REPORT: MemberTopReport = {
  hotKeys: [],
  largeKeys: [],
  surveyedShare: 0,
  surveyAgeMs: 0,
  slowRequests: [],
  slowRequestCount: 0,
};

const NO_CLIENTS = { count: 0, lines: [], next: 0 };
/** The node cannot take part in a vote now, but another node may. */
const NO_VOTER = { kind: "unavailable", needed: 1, got: 0 } as const;

export function createAdminHandlers(host: Host): AdminHandlers {
  return withAudit(createHandlers(host), (event) => host.emit(event));
}

function createHandlers(host: Host): AdminHandlers {
  /** Counts a command that has run. The layout commands need no count, as they change the epoch. */
  const counted = <Result>(result: Result): Result => {
    host.adminCommandCount++;
    return result;
  };
  const queueChange = createChangeQueue(host);
  return {
    "work.status": () => reportWork(host),
    "disk.probe": () => host.probeDisk().then(() => ({})),
    "events.list": ({ limit = EVENTS_MAX, ...filter }) => host.log.list(limit, filter),
    "history.list": ({ span }) => ({ readings: host.history.list(span) }),
    "top.report": async ({ keys, slowRequests }) => ({
      ...(keys === 0 ? NO_TOP_REPORT : await host.keySurveys.largeKeys(keys)),
      hotKeys: keys === 0 ? [] : host.hotKeys.list(performance.now(), keys),
      slowRequests: host.slowRequests.list(slowRequests),
      slowRequestCount: host.slowRequests.count,
    }),
    "slow-requests.reset": () => {
      host.slowRequests.reset();
      return counted({});
    },
    "keys.count": async ({ keyspaces, partitions }) => {
      if (!hasAllRows(host, partitions)) return { counts: null };
      const counts = await countKeys(host, keyspaces, partitions);
      const isDurable = await new Promise<boolean>((done) => host.awaitDirectCommits(done));
      return { counts: isDurable ? counts : null };
    },
    "hints.list": () => truncateHints(host.hints({ kind: "list" })),
    "hints.deliver": ({ target }) => counted(commandHints(host, "deliver", target)),
    "hints.drop": ({ target }) => counted(commandHints(host, "drop", target)),
    "repair.status": ({ partition }) => host.repair({ kind: "status", partition, from: 0 }),
    "repair.compare": ({ partition }) =>
      counted(host.repair({ kind: "compare", partition, from: 0 })),
    "repair.list": ({ partition, from }) => host.repair({ kind: "list", partition, from }),
    "repair.discard": ({ partition, keyHash }) =>
      counted({
        isDiscarded:
          host.input((node, now) => node.discardDamaged(now, partition, keyHash)) ?? false,
      }),
    "commit-log-recovery.list": () => recoverLogs(host, "list"),
    "commit-log-recovery.force": () => counted(recoverLogs(host, "force")),
    "layout.status": () => truncateLayoutReport(host.layoutReport()),
    "layout.change": (request) => changeLayout(host, request),
    "layout.revert": ({ changeId }) => controlChange(host, "revert", changeId),
    "layout.pause": () => controlChange(host, "pause"),
    "layout.resume": () => controlChange(host, "resume"),
    "layout.maintenance": ({ isOn }) => queueChange((layout) => withMaintenance(layout, isOn)),
    "layout.isolate": ({ group, isOn }) =>
      queueChange((layout) => withIsolation(layout, group, isOn)),
    "layout.standby": (standby) => {
      host.input((node, now) => node.subsystems.layouts.onStandby(now, standby));
      return {};
    },
    "layout.await": async ({ epoch }) => ({ epoch: await awaitEpoch(host, epoch) }),
    "access.read": WITHOUT_TOKEN,
    "bucket.change": (params) => changeBucket(host, queueChange, params),
    "bucket.await": ({ bucket, epoch }) => awaitMove(host, bucket, epoch),
    "keyspace-events.change": ({ flags }) =>
      queueChange((layout) => withKeyspaceEvents(layout, flags)),
    "subscribers.report": (report) => ({ isApplied: host.subscribers.apply(report) }),
    "clients.command": (params) => host.redisClients?.(params) ?? NO_CLIENTS,
    "audit.report": (report, client = LOCAL_CLIENT) => {
      host.emit({ kind: "admin-operation", ...clientFields(client), ...report });
      return {};
    },
    "upgrade.finalize": () => counted(finalizeUpgrade(host)),
    "kademlia.rpc": (params) =>
      host.overlay?.respond(params, host.layout().partitionCount) ?? { kind: "no-overlay" },
    "kademlia.table": () =>
      host.overlay?.routingTable() ?? rejection("the node was started without --kademlia"),
  };
}

/** Handlers for a node that has not started. They change nothing, and reject commands. */
export function createSuspendedAdminHandlers(generation: number, problem: string): AdminHandlers {
  const hints = (): HintReport => ({ isCounted: false, targets: [] });
  const repair = (): RepairReport => emptyRepairReport(generation);
  const logRecovery = (): LogRecoveryReport => EMPTY_LOG_RECOVERY_REPORT;
  const layout = (): LayoutRejection => rejection(problem);
  return {
    "work.status": () => ({
      hints: hints(),
      repair: repair(),
      layout: emptyReport(0),
      verified: [],
      sizes: [],
      incomingBytesPerSecond: 0,
      bucketMoves: [],
      groupUses: [],
    }),
    "events.list": () => ({ events: [], kinds: [] }),
    "history.list": () => ({ readings: [] }),
    "top.report": () => NO_TOP_REPORT,
    "slow-requests.reset": () => ({}),
    "keys.count": () => ({ counts: null }),
    "hints.list": hints,
    "disk.probe": () => ({}),
    "hints.deliver": hints,
    "hints.drop": hints,
    "repair.status": repair,
    "repair.compare": repair,
    "repair.list": repair,
    "repair.discard": () => ({ isDiscarded: false }),
    "commit-log-recovery.list": logRecovery,
    "commit-log-recovery.force": logRecovery,
    "layout.status": layout,
    "layout.change": layout,
    "layout.revert": layout,
    "layout.pause": layout,
    "layout.resume": layout,
    "layout.maintenance": layout,
    "layout.isolate": layout,
    "layout.standby": () => ({}),
    "layout.await": () => ({ epoch: 0 }),
    "access.read": WITHOUT_TOKEN,
    "bucket.change": () => NO_VOTER,
    "bucket.await": layout,
    "keyspace-events.change": layout,
    "subscribers.report": () => ({ isApplied: false }),
    "clients.command": () => NO_CLIENTS,
    "audit.report": () => ({}),
    "upgrade.finalize": layout,
    "kademlia.rpc": layout,
    "kademlia.table": layout,
  };
}

function reportWork(host: Host): AdminResult<"work.status"> {
  return {
    hints: truncateHints(host.hints({ kind: "list" })),
    repair: host.repair({ kind: "status", partition: undefined, from: 0 }),
    layout: truncateLayoutReport(host.layoutReport()),
    verified: host.node.verifiedPartitions(performance.now()),
    ...reportSizes(host),
    groupUses: host.groupUses.list(performance.now()),
  };
}

/** The count of a bucket is an estimate while a transaction that writes it does not finish. */
async function countKeys(
  host: Host,
  keyspaces: readonly string[] | undefined,
  partitions: readonly number[],
): Promise<readonly KeyCounts[]> {
  const wanted = keyspaces?.map(bucketOf);
  const watched = host.subsystems.logs.watchHolds((bucket) => wanted?.includes(bucket) ?? true);
  const held = await awaitFinishes(() => {
    return watched().filter(({ partition }) => partitions.includes(partition));
  });
  const unknown = [...new Set(held.map(({ bucket }) => keyspace(bucket, "plain")))].map((name) => {
    return { keyspace: name, keys: 0, isExact: false, expiring: 0, ttlMs: 0 };
  });
  const counts = await host.keySurveys.count(keyspaces, partitions);
  return [...counts, ...unknown].slice(0, RESULT_ITEMS_MAX);
}

function hasAllRows(host: Host, partitions: readonly number[]): boolean {
  const layout = host.layout();
  return partitions.every((partition) => {
    if (host.rows === undefined || partition >= layout.partitionCount) return false;
    return (
      layout.owners(partition).includes(host.id) && !host.subsystems.layouts.isRefilling(partition)
    );
  });
}

/** A command for a node applies to the hints for each of its processes. */
function commandHints(host: Host, kind: "deliver" | "drop", node: NodeId | undefined): HintReport {
  if (node === undefined) return truncateHints(host.hints({ kind: "deliver", target: undefined }));
  const stored = host.hints({ kind: "list" }).targets.map(({ target }) => target);
  for (const target of new Set([...stored, ...host.layout().nodes.map(({ id }) => id)])) {
    if (target !== node && nodeOf(target) === node) host.hints({ kind, target });
  }
  return truncateHints(host.hints({ kind, target: node }));
}

/** Keeps the targets with the most keys. */
function truncateHints(report: HintReport): HintReport {
  if (report.targets.length <= RESULT_ITEMS_MAX) return report;
  const largest = report.targets.toSorted((one, other) => other.keys - one.keys);
  return { ...report, targets: largest.slice(0, RESULT_ITEMS_MAX) };
}

function truncateLayoutReport(report: LayoutReport): LayoutReport {
  const waits = report.waits.slice(0, RESULT_ITEMS_MAX);
  return { ...report, waits, transfers: report.transfers.slice(0, RESULT_ITEMS_MAX) };
}

export function rejection(problem: string): LayoutRejection {
  return { kind: "rejected", problem: problem.slice(0, PROBLEM_LENGTH_MAX) };
}

/** Raises the format version if every member supports the same one. Repeating the call is safe. */
function finalizeUpgrade(host: Host): AdminResult<"upgrade.finalize"> {
  const self = nodeName(host.id);
  if (host.subsystems.layouts.isBehind) {
    return rejection(`${self} is still fetching a later layout`);
  }
  for (const { id } of host.layout().nodes) {
    const formatMax = id === host.id ? FORMAT_MAX : host.formatMaxOf(id);
    if (formatMax === undefined) return rejection(`${self} is not connected to ${nodeName(id)}`);
    if (formatMax === FORMAT_MAX) continue;
    const older = formatMax < FORMAT_MAX ? nodeName(id) : self;
    const [lower, higher] = [Math.min(formatMax, FORMAT_MAX), Math.max(formatMax, FORMAT_MAX)];
    return rejection(`${older} supports format version ${lower}, but not ${higher}: upgrade it`);
  }
  host.raiseFormat(FORMAT_MAX);
  if (host.state === "stopped") return rejection(`${self} has stopped`);
  return { kind: "finalized", formatVersion: FORMAT_MAX };
}

/** Plans the change from this node's layout and proposes it. Repeating the call is safe. */
function changeLayout(
  host: Host,
  { baseEpoch, target, lost = [] }: LayoutChangeRequest,
): Promise<LayoutCommandResult> {
  return proposeBetweenSteps(host, (layout) => {
    const { epoch } = layout;
    const next = stepTowards(layout, target, lost);
    if (next === layout) return { kind: "agreed", epoch };
    if (!hasTargetOf(layout, baseEpoch)) return { kind: "outdated", epoch };
    if ("problem" in next) return rejection(next.problem);
    const alive = lost.find((id) => id === host.id || host.isConnected(id));
    if (alive !== undefined) return rejection(`${alive} is running, so it cannot be declared lost`);
    const problem = checkMinorityVote(host, layout, next);
    return problem === undefined ? next : rejection(problem);
  });
}

/** Plans again whenever another layout, such as a step of a change, has won the vote. */
async function proposeBetweenSteps(
  host: Host,
  plan: (layout: Layout) => Layout | LayoutCommandResult,
): Promise<LayoutCommandResult> {
  for (let retries = 0; ; retries++) {
    const next = plan(host.layout());
    if ("kind" in next) return next;
    const result = await propose(host, next);
    if (result.kind !== "outdated" || retries === CONTROL_RETRIES_MAX) return result;
    const hasAdopted = (): boolean => host.layout().epoch >= result.epoch;
    await adoptionWait(host)(hasAdopted);
    if (!hasAdopted()) return result;
  }
}

/** Returns why a forced election, which the loss of most voters needs, cannot be held. */
function checkMinorityVote(host: Host, layout: Layout, next: Layout): string | undefined {
  const needed = neededToForce(layout, next);
  const hasMajority = layout.voters.every((set) => survivorsOf(set, next.change!.lost) === set);
  if (needed === undefined || hasMajority) return undefined;
  if (host.subsystems.layouts.isBehind) {
    return `${host.id} is still fetching a later layout: try again`;
  }
  const missing = needed.filter((id) => id !== host.id && !host.isConnected(id));
  if (missing.length === 0) return undefined;
  return (
    `most layout voters are lost, and ${host.id} cannot reach ${missing.join(", ")}, which may ` +
    "have a later layout: start or reconnect each of them, or declare it lost too"
  );
}

/** Repeating any of these actions is safe. */
function controlChange(
  host: Host,
  action: "revert" | "pause" | "resume",
  changeId?: number,
): Promise<LayoutCommandResult> {
  return proposeBetweenSteps(host, (layout) => {
    const { change, epoch } = layout;
    if (change === undefined) return rejection(`no layout change is in progress at epoch ${epoch}`);
    if (changeId !== undefined && changeId !== change.id) {
      return rejection("the change has been reverted or replaced; review the one in progress");
    }
    const isPause = action === "pause";
    if (action !== "revert") {
      return change.isPaused === isPause ? { kind: "agreed", epoch } : withPause(layout, isPause);
    }
    const next = revertChange(layout);
    if ("problem" in next) return rejection(next.problem);
    const receivers = [...next.change!.stages.keys()].flatMap((partition) => {
      return next.nextOwners(partition).filter((id) => !next.isOwner(id, partition));
    });
    const down = receivers.find((id) => id !== host.id && !host.isConnected(id));
    if (down === undefined) return next;
    return rejection(
      `reverting would move data to ${nodeName(down)}, which is down: start it, or choose other ` +
        "members with gramme layout apply",
    );
  });
}

async function changeBucket(
  host: Host,
  queueChange: ChangeQueue,
  { bucket, change, ifEmpty = false, baseEpoch }: AdminParams<"bucket.change">,
): Promise<AdminResult<"bucket.change">> {
  // A node that is cut off would judge the change by settings that the caller knows to be outdated.
  if (baseEpoch !== undefined && (await awaitEpoch(host, baseEpoch)) < baseEpoch) return NO_VOTER;
  let kind: "agreed" | "moving" | "unchanged" | "outdated" = "agreed";
  let refusedAt = 0;
  const result = await queueChange((layout) => {
    // A move has found keys since the caller asked, so a further one would only cost two layouts.
    const { failure, endedAt } = layout.catalogue.placementOf(bucket);
    const isRefused =
      ifEmpty && failure?.reason === "has-keys" && !layout.catalogue.satisfies(bucket, change);
    refusedAt = isRefused && endedAt > (baseEpoch ?? Infinity) ? endedAt : 0;
    if (refusedAt > 0) return undefined;
    const next = withBucketSettings(layout, bucket, change, ifEmpty);
    // The caller may have finished through another node, and then made a later change.
    const isOvertaken =
      host.subsystems.layouts.settings.changedAt(bucket) > (baseEpoch ?? Infinity);
    if (isOvertaken && !ifEmpty && next !== layout) {
      kind = "outdated";
      return undefined;
    }
    if ("problem" in next) return next;
    // Many clients declare a bucket at once, and their ballots would delay the steps of its move.
    const needsVote = !ifEmpty || next !== layout;
    const isMoving = next.catalogue.moves.has(bucket) && !next.catalogue.satisfies(bucket, change);
    kind = isMoving ? "moving" : needsVote ? "agreed" : "unchanged";
    return needsVote ? next : undefined;
  });
  if (result.kind !== "agreed") return result;
  // The caller learns the reason from `bucket.await`, like those that have waited for that move.
  return refusedAt > 0 ? { ...result, kind: "moving", epoch: refusedAt - 1 } : { ...result, kind };
}

/** Waits a bounded time for the end of the move that was in progress at this epoch. */
async function awaitMove(
  host: Host,
  bucket: string,
  epoch: number,
): Promise<AdminResult<"bucket.await">> {
  const hasEnded = (): boolean => host.layout().catalogue.placementOf(bucket).endedAt > epoch;
  await adoptionWait(host)(hasEnded);
  if (host.state !== "running") return rejection("it has stopped");
  if (host.layout().epoch < epoch) return rejection("it has an old layout");
  if (!hasEnded()) return { kind: "moving", share: movedShareOf(host, bucket) };
  const { movedAt, failure } = host.layout().catalogue.placementOf(bucket);
  return movedAt > epoch ? { kind: "moved", epoch: movedAt } : { kind: "canceled", failure };
}

/** While a group is sharded, the share is that of the rows of all its buckets. */
function movedShareOf(host: Host, bucket: string): number {
  const buckets = bucketsMovingWith(host.layout().catalogue, bucket);
  const moves = reportSizes(host).bucketMoves.filter((each) => buckets.includes(each.bucket));
  const all = moves.reduce((sum, { keys }) => sum + keys, 0);
  return all === 0 ? 1 : moves.reduce((sum, { keys, share }) => sum + keys * share, 0) / all;
}

/** Returns undefined if nothing changes, and the voters need not confirm that. */
type CataloguePlan = (layout: Layout) => Layout | { readonly problem: string } | undefined;
type ChangeQueue = (plan: CataloguePlan) => Promise<LayoutCommandResult>;

/**
 * Runs the catalogue changes of one node in turn, because only one proposal can win each epoch. If
 * the voters are unavailable, the changes that have waited long enough all fail with the first one.
 */
function createChangeQueue(host: Host): ChangeQueue {
  let last: Promise<LayoutCommandResult | undefined> = Promise.resolve(undefined);
  return (plan) => {
    const waitsForVotersUntil = performance.now() + VOTERS_WAIT_MS;
    const result = last.then((before) => {
      const isHopeless = before?.kind === "unavailable" && performance.now() >= waitsForVotersUntil;
      return isHopeless ? before : changeCatalogue(host, plan, waitsForVotersUntil);
    });
    last = result.catch(() => undefined);
    return result;
  };
}

/** Each attempt applies the change to the latest settings, so concurrent changes are not lost. */
async function changeCatalogue(
  host: Host,
  plan: CataloguePlan,
  waitsForVotersUntil: number,
): Promise<LayoutCommandResult> {
  if (host.subsystems.layouts.isBehind) await awaitEpoch(host, host.layout().epoch + 1);
  for (let retries = 0; ; retries++) {
    const layout = host.layout();
    const next = plan(layout);
    if (next === undefined) return { kind: "agreed", epoch: layout.epoch };
    if ("problem" in next) return rejection(next.problem);
    const isOwnVotePending = layout.nodes.length === 1 && !host.subsystems.layouts.report().hasVote;
    // The voters also confirm a change without effect, because this node's layout may be outdated.
    const result = await propose(host, next);
    // The voters of a node or cluster that has just started need a moment before they can vote.
    const waitsUntil = waitsForVotersUntil + (isOwnVotePending ? OWN_VOTE_WAIT_MS : 0);
    if (result.kind === "unavailable" && performance.now() < waitsUntil) {
      await sleep(CONTROL_RETRY_MS);
      continue;
    }
    if (!("epoch" in result)) return result;
    const isAdopted = (await awaitEpoch(host, result.epoch)) >= result.epoch;
    if (result.kind === "agreed" || !isAdopted || retries >= CONTROL_RETRIES_MAX) return result;
  }
}

/** Returns the node's epoch once it has reached `epoch`, or after a bounded wait. */
async function awaitEpoch(host: Host, epoch: number): Promise<number> {
  await adoptionWait(host)(() => host.layout().epoch >= epoch);
  return host.layout().epoch;
}

/** Returns a function that waits for a condition. All of its calls share one deadline. */
function adoptionWait(host: Host): (isDone: () => boolean) => Promise<void> {
  const endsAt = performance.now() + ADOPTION_WAIT_MS;
  return async (isDone) => {
    while (host.state === "running" && !isDone() && performance.now() < endsAt) {
      await sleep(ADOPTION_POLL_MS);
    }
  };
}

async function propose(host: Host, next: Layout): Promise<LayoutCommandResult> {
  const agreement = await new Promise<LayoutAgreement>((done) => {
    host.input((node, now) => node.changeLayout(now, next, (_at, result) => done(result)));
  });
  switch (agreement.kind) {
    case "agreed":
      // The operator's next command must find the new layout on this node.
      await adoptionWait(host)(() => host.layout().epoch >= agreement.layout.epoch);
      return { kind: agreement.isOurs ? "agreed" : "outdated", epoch: agreement.layout.epoch };
    case "unavailable":
      return { kind: "unavailable", needed: agreement.needed, got: agreement.got };
    case "unknown":
      return { kind: "unknown" };
  }
}

function recoverLogs(host: Host, command: LogRecoveryCommand): LogRecoveryReport {
  const report = host.input((node, now) => node.subsystems.logs.recovery.execute(now, command));
  return report ?? EMPTY_LOG_RECOVERY_REPORT;
}
