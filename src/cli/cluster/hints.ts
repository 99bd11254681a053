/** `gramme hints`: lists, delivers or drops the hints stored for unavailable replicas. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT, CommandError } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import {
  formatCount,
  print,
  printJson,
  printStderr,
  formatDuration,
  formatBytes,
  colorize,
  formatTable,
} from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import {
  formatTarget,
  HintsView,
  resolveTarget,
  totalsOf,
  type HintBacklog,
} from "./hints-view.ts";

const EXTRA_HELP = `
When a replica is down, another node stores its writes as hints and delivers them automatically
once the replica returns. You do not need these commands for that.`;

const DELIVER_HELP = `
Ctrl-C stops waiting; delivery continues in the background.

Exit codes: 0 success, 2 usage error or unknown node, 3 some hints could not be delivered, or a node
that may store hints is unreachable.`;

const DROP_HELP = `
A dropped write is lost unless another replica has it.

Exit codes: 0 success, 2 usage error, unknown node or missing --yes, 3 a node that may store
hints is unreachable.`;

export function defineHints(command: Command): void {
  defineList(addDefaultSubcommand(command, "list", "List the hints on each node, by target"));
  defineDeliver(addSubcommand(command, "deliver", "Deliver hints now and wait for completion"));
  defineDrop(addSubcommand(command, "drop", "Discard the hints for one node"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme hints", ""],
    ["gramme hints deliver", ""],
    ["gramme hints drop --target n2 --yes", "when n2 will not return"],
  ]);
}

function defineList(command: Command): void {
  addExamples(adminFlags(command), [["gramme hints list --json", ""]]);
  command.action((flags: AdminFlags) =>
    withCluster(flags, async (client) => {
      const view = await HintsView.fetch(client, { kind: "list" }, flags.timeout);
      if (flags.json) printJson(view.document);
      else printHints(view);
    }),
  );
}

function defineDeliver(command: Command): void {
  adminFlags(command)
    .option("--target <id>", "deliver only the hints for this node (default: all nodes)")
    .addHelpText("after", DELIVER_HELP);
  addExamples(command, [
    ["gramme hints deliver", "to every reachable node"],
    ["gramme hints deliver --target n2", ""],
  ]);
  command.action((flags: DeliverFlags) =>
    withCluster(flags, (client) => deliverHints(client, flags, flags.timeout)),
  );
}

function defineDrop(command: Command): void {
  adminFlags(command)
    .requiredOption("--target <id>", "discard the hints for this node")
    .option("--yes", "confirm the drop")
    .addHelpText("after", DROP_HELP);
  addExamples(command, [
    ["gramme hints drop --target n2", "count the hints and change nothing"],
    ["gramme hints drop --target n2 --yes", "discard them"],
  ]);
  command.action((flags: DropFlags) =>
    withCluster(flags, (client) => dropHints(client, flags, flags.timeout)),
  );
}

function printHints(view: HintsView): void {
  const { clusterId, epoch } = view.layout;
  const { keys, bytes } = totalsOf(view.backlogs);
  const targets = new Set(view.backlogs.map(({ target }) => nodeOf(target))).size;
  const summary =
    keys === 0
      ? "no hints"
      : `${formatCount(keys, "hint")}, ${formatBytes(bytes)}, for ${formatCount(targets, "node")}`;
  print(`cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${summary}`);
  if (view.backlogs.length > 0) {
    const right = ["KEYS", "BYTES", "RATE"];
    const head = ["NODE", "TARGET", "KEYS", "BYTES", "DOWNTIME", "DELIVERY", "RATE"];
    print("");
    const rows = view.backlogs.map((backlog) => tableRow(view, backlog));
    print(formatTable({ head, right, rows }));
  }
  view.warnUnreachable();
}

function tableRow(view: HintsView, backlog: HintBacklog): readonly string[] {
  const { holder, target, keys, bytes, downMs, state, rowsPerSecond } = backlog;
  const downtime = downMs === undefined ? "-" : colorize("yellow", formatDuration(downMs));
  const names = [nodeName(holder), formatTarget(view, target)];
  return [...names, String(keys), formatBytes(bytes), downtime, state, `${rowsPerSecond}/s`];
}

/**
 * Flags of `gramme hints drop`, which discards the hints for a node that will not return.
 *
 * Without `--yes`, the command only shows the hints. Dropping them can lose data: if a fallback
 * counted toward a write quorum, its hint is one of the acknowledged copies.
 */

interface DropFlags extends AdminFlags {
  readonly target: string;
  readonly yes?: true;
}

const DROP_POLL_INTERVAL_MS = 100;

async function dropHints(client: RemoteClient, flags: DropFlags, timeoutMs: number): Promise<void> {
  const before = await HintsView.fetch(client, { kind: "list" }, timeoutMs);
  const target = resolveTarget(before, flags.target);
  if (flags.yes !== true) return rejectUnconfirmed(before, target, flags.json === true);
  const first = await HintsView.fetch(client, { kind: "drop", target }, timeoutMs);
  const last = await waitForDrop(client, first, target, timeoutMs);
  printDropResult(first, last, target, flags.json === true);
}

function rejectUnconfirmed(view: HintsView, target: NodeId, isJson: boolean): void {
  const { keys, bytes } = totalsOf(view.forTarget(target));
  if (!isJson) {
    for (const backlog of view.forTarget(target)) {
      const summary = `${formatCount(backlog.keys, "key")}, ${formatBytes(backlog.bytes)}`;
      print(`${backlog.holder} stores hints for ${target}: ${summary}`);
    }
    view.warnUnreachable(target);
  }
  const size = formatBytes(bytes);
  const summary = `this would drop ${formatCount(keys, "hint")} (${size}) for ${target}`;
  throw new CommandError(
    EXIT.usage,
    `${summary}; nothing was changed`,
    "writes that no other replica has will be lost; add --yes to drop the hints",
  );
}

async function waitForDrop(
  client: RemoteClient,
  first: HintsView,
  target: NodeId,
  timeoutMs: number,
): Promise<HintsView> {
  let view = first;
  while (view.forTarget(target).some(({ state }) => state === "dropping")) {
    await sleep(DROP_POLL_INTERVAL_MS);
    view = await HintsView.fetch(client, { kind: "list" }, timeoutMs);
  }
  return view;
}

function printDropResult(first: HintsView, last: HintsView, target: NodeId, isJson: boolean): void {
  const { keys, bytes } = totalsOf(first.forTarget(target));
  const remaining = totalsOf(last.forTarget(target)).keys;
  const uncertain = first.unreachable(target).length > 0 ? first : last;
  if (uncertain.unreachable(target).length > 0) process.exitCode = EXIT.unavailable;
  if (isJson) printJson({ ...last.document, target, keys, bytes, remaining });
  else print(`dropped ${formatCount(keys, "hint")} (${formatBytes(bytes)}) for ${target}`);
  uncertain.warnUnreachable(target);
  if (remaining > 0) {
    printStderr(
      `${formatCount(remaining, "hint")} left: later writes added more, or a disk is full`,
    );
  }
}

/**
 * Flags of `gramme hints deliver`, which starts delivery immediately and waits for it.
 *
 * Nodes deliver hints automatically. The command only skips the delay, so interrupting it does not
 * stop delivery. It returns when only hints for unreachable nodes remain, or when delivery stalls.
 */

interface DeliverFlags extends AdminFlags {
  readonly target?: string;
}

const POLL_INTERVAL_MS = 250;
/** Twice the time that a delivery waits for a response and then backs off. */
const STALLED_MS = 30_000;

async function deliverHints(
  client: RemoteClient,
  flags: DeliverFlags,
  timeoutMs: number,
): Promise<void> {
  const startedAt = performance.now();
  const isStopped = stopSignal();
  const target = await targetOf(client, flags, timeoutMs);
  const first = await HintsView.fetch(client, { kind: "deliver", target }, timeoutMs);
  const last = await watchDelivery(client, first, { target, timeoutMs, isStopped });
  const remaining = totalsOf(last.forTarget(target)).keys;
  const pending = totalsOf(last.deliverable(target)).keys;
  const delivered = last.removedSince(first, target);
  const elapsedMs = Math.round(performance.now() - startedAt);
  const isIncomplete = remaining > 0 || last.unreachable(target).length > 0;
  if (isIncomplete && !isStopped()) process.exitCode = EXIT.unavailable;
  if (flags.json) printJson({ ...last.document, delivered, remaining, elapsedMs });
  else {
    print(
      `delivered ${formatCount(delivered, "hint")} in ${formatDuration(elapsedMs)}, ` +
        `${remaining} remaining`,
    );
  }
  last.warnUnreachable(target);
  if (pending > 0) {
    const prefix = isStopped() ? "" : `no progress for ${formatDuration(STALLED_MS)}; `;
    return printStderr(`${prefix}delivery continues in the background`);
  }
  for (const [node, keys] of pendingByTarget(last, target)) {
    printStderr(
      `${node} is unreachable: ${formatCount(keys, "hint")} will be delivered when it returns`,
    );
  }
}

interface DeliveryWatch {
  readonly target: NodeId | undefined;
  readonly timeoutMs: number;
  readonly isStopped: () => boolean;
}

async function watchDelivery(
  client: RemoteClient,
  first: HintsView,
  options: DeliveryWatch,
): Promise<HintsView> {
  const { target, timeoutMs, isStopped } = options;
  const total = totalsOf(first.deliverable(target)).keys;
  const progress = new Progress(total, "hints");
  let view = first;
  let done = 0;
  let remaining = total;
  let progressedAt = performance.now();
  while (!isStopped() && !(view.isCounted && view.deliverable(target).length === 0)) {
    await sleep(POLL_INTERVAL_MS);
    view = await HintsView.fetch(client, { kind: "list" }, timeoutMs);
    const remainingNow = totalsOf(view.deliverable(target)).keys;
    if (remainingNow !== remaining) progressedAt = performance.now();
    remaining = remainingNow;
    for (; done < total - remaining; done++) progress.step(formatRate(view, target));
    if (performance.now() - progressedAt > STALLED_MS) break;
  }
  progress.end();
  return view;
}

function formatRate(view: HintsView, target: NodeId | undefined): string {
  const rate = view.forTarget(target).reduce((sum, { rowsPerSecond }) => sum + rowsPerSecond, 0);
  const isBackingOff = view.deliverable(target).some(({ state }) => state === "backing-off");
  return `${rate}/s${isBackingOff ? ", backing off after a rejection" : ""}`;
}

async function targetOf(
  client: RemoteClient,
  { target }: DeliverFlags,
  timeoutMs: number,
): Promise<NodeId | undefined> {
  if (target === undefined) return undefined;
  return resolveTarget(await HintsView.fetch(client, { kind: "list" }, timeoutMs), target);
}

function pendingByTarget(view: HintsView, target: NodeId | undefined): ReadonlyMap<NodeId, number> {
  const waiting = new Map<NodeId, number>();
  for (const each of view.forTarget(target)) {
    const node = nodeOf(each.target);
    waiting.set(node, (waiting.get(node) ?? 0) + each.keys);
  }
  return waiting;
}

/**
 * Returns a flag that is polled between requests, so that a pending response is still processed.
 */
function stopSignal(): () => boolean {
  let isStopped = false;
  void waitForStopSignal().then(() => (isStopped = true));
  return () => isStopped;
}
