/**
 * `gramme layout apply`, `revert`, `pause` and `resume`: submit or control a layout change and wait
 * for it.
 *
 *     fetch ─▶ already applied: done
 *           ─▶ already in progress: watch
 *           ─▶ submit ─▶ committed: watch
 *                     ─▶ another change won: fetch again, or fail if --epoch was set
 *
 * The nodes carry out the change, so interrupting the command does not stop it.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { nodeName } from "../../core/model/node-id.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import {
  hasTargetOf,
  matchesTarget,
  stepTowards,
} from "../../core/model/ring/placement/desired-layout.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeLayoutOf } from "../../core/model/ring/node-layout.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import type { AdminFlags } from "../shared/flags.ts";
import { print, printJson, printStderr, formatCount, formatDuration } from "../shared/output.ts";
import { ProgressLine } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import {
  type ApplyFlags,
  type RevertFlags,
  type WaitFlags,
  desiredLayoutFrom,
  addressMismatches,
  memberIdOf,
} from "./layout-flags.ts";
import { formatChange, formatCopied, ClusterLayoutView, layoutDocument } from "./layout-view.ts";
import { planOrThrow } from "./layout-plan.ts";

const POLL_INTERVAL_MS = 250;
const FAST_POLL_INTERVAL_MS = 20;
/** Voters have five seconds to agree, and a revert may need a second attempt. */
const COMMAND_TIMEOUT_MS = 10_000;
const ATTEMPTS_MAX = 5;
const RETRY_DELAY_MS = 500;
/** Each declaration of a bucket starts an epoch, so applications can outdate many plans. */
const REPLAN_MS = 60_000;
/** Long enough for restarting nodes to return. */
const NO_RESPONSE_TIMEOUT_MS = 10_000;
/** No change has this ID, so the node rejects it even if one has started meanwhile. */
const NO_CHANGE_ID = 0;

export async function applyLayout(
  client: RemoteClient,
  flags: ApplyFlags,
  timeoutMs: number,
): Promise<void> {
  const replansUntil = performance.now() + REPLAN_MS;
  for (let attempts = 1, failures = 0; ; attempts++) {
    const view = await ClusterLayoutView.fetch(client, timeoutMs);
    const { layout } = view;
    const { clusterId, epoch: baseEpoch } = layout;
    const desired = desiredLayoutFrom(layout, flags);
    if (attempts === 1) {
      for (const problem of addressMismatches(layout, flags)) printStderr(problem);
    }
    const isApplied = (later: Layout): boolean =>
      matchesTarget(later, desiredLayoutFrom(later, flags));
    const lost = (flags.acceptDataLoss ?? []).map((name) => memberIdOf(layout, name));
    const step = stepTowards(layout, desired, lost);
    if (step === layout) {
      if (layout.change !== undefined) {
        return watchChange(client, flags, baseEpoch, timeoutMs, isApplied);
      }
      if (flags.json) return printJson({ ...layoutDocument(view), changed: false });
      return print(
        `nothing to change: cluster ${clusterId} already has this layout at epoch ${baseEpoch}`,
      );
    }
    if (flags.epoch !== undefined && !hasTargetOf(layout, flags.epoch)) {
      throw staleEpochError(flags.epoch, baseEpoch);
    }
    // Reject an invalid change locally, without submitting it.
    const next = planOrThrow(step);
    // The node that receives the change may be cut off from members that this client reaches.
    const alive = lost.find((id) => view.reports.has(id));
    if (alive !== undefined) {
      throw new CommandError(EXIT.usage, `${alive} is running, so it cannot be declared lost`);
    }
    const change = { baseEpoch, target: desired, lost };
    const response = await client.admin(undefined, "layout.change", change, COMMAND_TIMEOUT_MS);
    if (response.kind === "agreed") {
      if (lost.length > 0) printStderr(formatLoss(layout, next));
      return watchChange(client, flags, response.epoch, timeoutMs, isApplied);
    }
    // A cluster that has just started needs a moment before it can commit a change.
    if (response.kind === "unavailable" && ++failures < ATTEMPTS_MAX) {
      await sleep(RETRY_DELAY_MS);
      continue;
    }
    if (response.kind !== "outdated") throw failureOf(response, view);
    if (flags.epoch !== undefined || performance.now() >= replansUntil) {
      throw staleEpochError(baseEpoch, response.epoch);
    }
  }
}

export async function revertLayout(
  client: RemoteClient,
  flags: RevertFlags,
  timeoutMs: number,
): Promise<void> {
  const { change } = (await ClusterLayoutView.fetch(client, timeoutMs)).nodeLayout;
  const changeId = flags.change ?? (change === undefined ? NO_CHANGE_ID : change.id);
  const epoch = await controlChange(client, "revert", { changeId });
  const joining = change?.joining.map(nodeName).join(", ") ?? "";
  if (joining !== "") printStderr(`${joining} will be removed`);
  await watchChange(client, flags, epoch, timeoutMs);
}

/** Pausing takes effect immediately, so there is no progress to wait for. */
export async function pauseLayout(
  client: RemoteClient,
  flags: AdminFlags,
  timeoutMs: number,
): Promise<void> {
  const epoch = await controlChange(client, "pause");
  await watchChange(client, { ...flags, wait: false }, epoch, timeoutMs);
}

export async function resumeLayout(
  client: RemoteClient,
  flags: WaitFlags,
  timeoutMs: number,
): Promise<void> {
  await watchChange(client, flags, await controlChange(client, "resume"), timeoutMs);
}

export async function setMaintenance(
  client: RemoteClient,
  isOn: boolean,
  { json }: AdminFlags,
): Promise<void> {
  const result = await client.admin(undefined, "layout.maintenance", { isOn }, COMMAND_TIMEOUT_MS);
  const epoch = agreedEpoch(result, "the command");
  if (json === true) return printJson({ epoch, maintenance: isOn });
  print(`The replacement of dead nodes is ${isOn ? "suspended" : "active"} from epoch ${epoch}.`);
}

/** Starts or ends the isolation of a group, and returns the epoch of that layout change. */
export async function isolateGroup(
  client: RemoteClient,
  group: string,
  isOn: boolean,
): Promise<number> {
  const result = await client.admin(
    undefined,
    "layout.isolate",
    { group, isOn },
    COMMAND_TIMEOUT_MS,
  );
  return agreedEpoch(result, "the command");
}

/** Returns the epoch at which the command takes effect. */
async function controlChange(
  client: RemoteClient,
  kind: "revert" | "pause" | "resume",
  params: { readonly changeId?: number } = {},
): Promise<number> {
  const response = await client.admin(undefined, `layout.${kind}`, params, COMMAND_TIMEOUT_MS);
  const hasId = params.changeId !== undefined && params.changeId !== NO_CHANGE_ID;
  const repeat = hasId ? `the command with --change ${params.changeId}` : undefined;
  return agreedEpoch(response, repeat);
}

function agreedEpoch(
  response: LayoutCommandResult | CallFailure,
  repeat: string | undefined,
): number {
  if (response.kind === "agreed") return response.epoch;
  if (response.kind !== "outdated") throw failureOf(response, undefined, repeat);
  const problem = "the layout advanced before the command could be committed";
  throw new CommandError(EXIT.unavailable, problem, "nothing was changed; try again");
}

/**
 * Waits for a change and prints the result. `epoch` is the committed epoch. A node must persist it
 * before it takes effect, so even `--no-wait` waits for that. `isApplied` checks whether the final
 * layout is the requested one.
 */
async function watchChange(
  client: RemoteClient,
  { json, wait }: WaitFlags,
  epoch: number,
  timeoutMs: number,
  isApplied: (layout: Layout) => boolean = () => true,
): Promise<void> {
  const startedAt = performance.now();
  let isStopped = false;
  void waitForStopSignal().then(() => (isStopped = true));
  const view = await awaitChange(
    client,
    epoch,
    timeoutMs,
    (hasEpoch) => isStopped || (hasEpoch && !wait),
  );
  const elapsedMs = Math.round(performance.now() - startedAt);
  const { layout } = view;
  const names = [...layout.processCounts.keys()].map(nodeName).join(" ");
  if (layout.change === undefined && layout.epoch >= epoch && !isApplied(layout)) {
    const problem = "the change was reverted or superseded by another change";
    const now = `cluster ${layout.clusterId} has members ${names} at epoch ${layout.epoch}`;
    throw new CommandError(EXIT.unavailable, `${problem}: ${now}`);
  }
  if (json) return printJson({ ...layoutDocument(view), changed: true, elapsedMs });
  if (layout.change === undefined) {
    const after = formatDuration(elapsedMs);
    return print(
      `done in ${after}: cluster ${layout.clusterId} has members ${names} at epoch ` +
        `${layout.epoch}`,
    );
  }
  print(`cluster ${layout.clusterId} is ${formatChange(layout, view.progress)}`);
  if (layout.change.isPaused) return view.waitReasons.forEach(printStderr);
  printStderr("the change continues in the background; check it with gramme layout");
}

/** Shows the progress of a change until its end, or until `stops` returns true. */
export async function awaitChange(
  client: RemoteClient,
  epoch: number,
  timeoutMs: number,
  stops: (hasEpoch: boolean) => boolean = () => false,
): Promise<ClusterLayoutView> {
  let respondedAt = performance.now();
  const poll = async (): Promise<ClusterLayoutView> => {
    const next = await ClusterLayoutView.fetch(client, timeoutMs);
    const now = performance.now();
    if (next.reports.size > 0) respondedAt = now;
    if (now < respondedAt + NO_RESPONSE_TIMEOUT_MS) return next;
    const remedy = "the change continues when the nodes return; check it with gramme layout";
    throw new CommandError(
      EXIT.unavailable,
      "all nodes stopped responding after the change was committed",
      remedy,
    );
  };
  let view = await poll();
  while (view.layout.epoch < epoch && !stops(false)) {
    await sleep(FAST_POLL_INTERVAL_MS);
    view = await poll();
  }
  const progress = new ProgressLine();
  while (view.progress !== undefined && !stops(true)) {
    const { copied, total } = view.progress;
    const checked = view.transfers.reduce((sum, { checkedRows }) => sum + checkedRows, 0);
    const parts = [formatCopied(view.progress)];
    if (checked > 0) parts.push(`checked ${formatCount(checked, "row")}`);
    if (view.isBlocked) parts.push("blocked");
    const line = [...parts, ...view.waitReasons].join("; ");
    progress.show(copied.bytes / Math.max(1, total.bytes), () => line);
    await sleep(POLL_INTERVAL_MS);
    view = await poll();
  }
  progress.end();
  return view;
}

/** Describes the writes that are lost in the step from `before` to `after`. */
function formatLoss(before: Layout, after: Layout): string {
  const lost = nodeLayoutOf(after).change!.lost.map(nodeName).join(", ");
  const affected = before.epochs.filter((_, partition) => {
    return after.hasShrunk(partition) && after.epochOf(partition) === after.epoch;
  }).length;
  const emptied = before.epochs.filter((_, partition) => {
    return before.owners(partition).every((id) => after.change!.lost.includes(id));
  }).length;
  const empty = emptied === 0 ? "" : `, and ${emptied} without any`;
  if (affected + emptied === 0) return `declared ${lost} lost; no partition has lost its majority`;
  return (
    `warning: declared ${lost} lost, so ${formatCount(affected, "partition")} of ` +
    `${before.partitionCount} continue from a minority of their replicas${empty}. Writes that ` +
    `only ${lost} stored are lost: values may be older, deleted keys may reappear, and two ` +
    "clients may hold the same lock. A key whose surviving copy is damaged is lost too, and its " +
    "new replicas log key-lost"
  );
}

function staleEpochError(expected: number, epoch: number): CommandError {
  const problem = `the change is for epoch ${expected}, but the layout is now at epoch ${epoch}`;
  return new CommandError(
    EXIT.usage,
    `${problem}; nothing was changed`,
    "run gramme layout plan again",
  );
}

function failureOf(
  response: Exclude<LayoutCommandResult, { kind: "agreed" }> | CallFailure,
  view?: ClusterLayoutView,
  command = "the command",
): CommandError {
  const remedy =
    "once all voters are reachable, wait 15 seconds and run gramme layout to see the result; " +
    `repeating ${command} is safe`;
  switch (response.kind) {
    case "rejected":
      return new CommandError(EXIT.usage, response.problem);
    case "unavailable": {
      // A proposal fails as soon as a majority is impossible, so `got` may omit running voters.
      const problem = `a layout change needs ${response.needed} voters, but too few responded`;
      const down =
        view?.downVoters.map(nodeName).join(", ") || "the members that gramme status shows as down";
      return new CommandError(
        EXIT.unavailable,
        `${problem}; nothing was changed`,
        `start ${down}, then run the command again${view ? `; ${view.removalRemedy}` : ""}`,
      );
    }
    case "failed":
      return new CommandError(
        EXIT.unknownOutcome,
        `${response.detail}; the change may have been committed`,
        remedy,
      );
    default:
      return new CommandError(
        EXIT.unknownOutcome,
        "it is unknown whether the change was committed",
        remedy,
      );
  }
}
