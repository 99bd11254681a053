/**
 * `gramme hints`: what nodes keep for owners that cannot be reached. It lists, lets it be delivered
 * at once, or lets it be forgotten.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Argument, type Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT, CommandError } from "../shared/exit-codes.ts";
import { clusterFlags, addExamples, type ClusterFlags } from "../shared/flags.ts";
import {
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
import { HintsView, resolveTarget, totalsOf, type HintBacklog } from "./hints-view.ts";

interface HintsFlags extends ClusterFlags {
  readonly to?: string;
  readonly yes?: true;
}

const RESPONSE_TIMEOUT_MS = 1_000;

const EXTRA_HELP = `
A write for an owner that cannot be reached is kept by another node: a hint. When the owner is
back it is told by itself, and the hint goes. Nothing here is needed for that.

  list      per node that keeps hints, and per owner they are for
  deliver   begin at once, and watch; Ctrl-C stops the watching, not the delivery
  drop      forget what is kept for one node, which needs --yes

Exit codes: 0 done, 2 wrong usage, an unknown node, or a drop that was not confirmed, 3 no node
could be asked, or something is left: for a node that cannot be reached or takes nothing, or on
one that is down.`;

export function defineHints(command: Command): void {
  clusterFlags(command)
    .addArgument(
      new Argument("[order]", "what to do").choices(["list", "deliver", "drop"]).default("list"),
    )
    .option("--to <node>", "deliver, drop: only what is kept for this node")
    .option("--yes", "drop: yes, forget them")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme hints", ""],
    ["gramme hints --json", "for scripts"],
    ["gramme hints deliver", "now, to all that can be reached"],
    ["gramme hints deliver --to n2", ""],
    ["gramme hints drop --to n2", "says what would be lost, and changes nothing"],
    ["gramme hints drop --to n2 --yes", "for a node that does not come back"],
  ]);
  command.action(async (subcommand: "list" | "deliver" | "drop", flags: HintsFlags) => {
    checkFlags(subcommand, flags);
    const timeoutMs = flags.timeout ?? RESPONSE_TIMEOUT_MS;
    await withCluster({ ...flags, timeout: timeoutMs }, async (client) => {
      if (subcommand === "deliver") return deliverHints(client, flags, timeoutMs);
      if (subcommand === "drop") return dropHints(client, flags, timeoutMs);
      const view = await HintsView.fetch(client, { kind: "list" }, timeoutMs);
      if (flags.json) printJson(view.document);
      else printHints(view);
    });
  });
}

function checkFlags(subcommand: string, { to, yes }: HintsFlags): void {
  if (to !== undefined && subcommand === "list") {
    throw new CommandError(EXIT.usage, "--to belongs to deliver or drop");
  }
  if (yes !== undefined && subcommand !== "drop") {
    throw new CommandError(EXIT.usage, "--yes belongs to drop");
  }
}

function printHints(view: HintsView): void {
  const { clusterId, epoch } = view.layout;
  const { keys, bytes } = totalsOf(view.backlogs);
  const targets = new Set(view.backlogs.map(({ target }) => target)).size;
  const summary =
    keys === 0
      ? "nothing is kept for anybody"
      : `${keys} hints, ${formatBytes(bytes)}, for ${targets} ${targets === 1 ? "node" : "nodes"}`;
  print(`cluster ${colorize("bold", clusterId)}, epoch ${epoch}: ${summary}`);
  if (view.backlogs.length > 0) {
    const right = ["KEYS", "BYTES", "RATE"];
    const head = ["NODE", "FOR", "KEYS", "BYTES", "AWAY", "DELIVERY", "RATE"];
    print("");
    print(formatTable({ head, right, rows: view.backlogs.map(tableRow) }));
  }
  view.warnUnreachable();
}

function tableRow(backlog: HintBacklog): readonly string[] {
  const { holder, target, keys, bytes, downMs, state, rowsPerSecond } = backlog;
  const downtime = downMs === undefined ? "-" : colorize("yellow", formatDuration(downMs));
  return [holder, target, String(keys), formatBytes(bytes), downtime, state, `${rowsPerSecond}/s`];
}

/**
 * `gramme hints drop`: what is kept for a node that will not come back is forgotten.
 *
 * It tells first what would be lost. A hint may be the only copy of a write besides those that its
 * other owners hold, and where a stand-in counted towards the quorum, one of those is it.
 */

interface DropFlags {
  readonly to?: string;
  readonly yes?: true;
  readonly json?: true;
}

const DROP_POLL_INTERVAL_MS = 100;

async function dropHints(client: RemoteClient, flags: DropFlags, timeoutMs: number): Promise<void> {
  if (flags.to === undefined) {
    throw new CommandError(EXIT.usage, "drop: for which node?", "name it with --to NODE");
  }
  const before = await HintsView.fetch(client, { kind: "list" }, timeoutMs);
  const target = resolveTarget(before, flags.to);
  if (flags.yes !== true) return rejectUnconfirmed(before, target, flags.json === true);
  const first = await HintsView.fetch(client, { kind: "drop", target }, timeoutMs);
  const last = await waitForDrop(client, first, target, timeoutMs);
  printDropResult(first, last, target, flags.json === true);
}

function rejectUnconfirmed(view: HintsView, target: NodeId, isJson: boolean): void {
  const { keys, bytes } = totalsOf(view.forTarget(target));
  if (!isJson) {
    for (const backlog of view.forTarget(target)) {
      const summary = `${backlog.keys} keys, ${formatBytes(backlog.bytes)}`;
      print(`${backlog.holder} keeps for ${target}: ${summary}`);
    }
    view.warnUnreachable(target);
  }
  const summary = `${keys} keys (${formatBytes(bytes)}) that are kept for ${target} would be forgotten`;
  throw new CommandError(
    EXIT.usage,
    `${summary}: nothing was changed, since it was not confirmed`,
    "what no other owner holds is lost with them; add --yes to drop them",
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
  if (first.unreachable(target).length > 0) process.exitCode = EXIT.unavailable;
  if (isJson) printJson({ target, keys, bytes, remaining, ...last.document });
  else print(`dropped ${keys} keys, ${formatBytes(bytes)}, that were kept for ${target}`);
  first.warnUnreachable(target);
  if (remaining > 0) {
    printStderr(`${remaining} are kept for it: from later writes, or on a disk that is full`);
  }
}

/**
 * `gramme hints deliver`: the nodes begin at once to bring home what they keep, and we watch.
 *
 * They deliver by themselves; this only spares their patience. So to stop watching stops nothing.
 * There is no more to watch when nothing is left but for nodes that cannot be reached, or when
 * those that can be reached take nothing.
 */

interface DeliverFlags {
  readonly to?: string;
  readonly json?: true;
}

const POLL_INTERVAL_MS = 250;
/** Twice as long as a delivery waits for an answer, and rests without one. */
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
  const total = totalsOf(first.deliverable(target)).keys;
  const last = await watchDelivery(client, first, { target, timeoutMs, isStopped });
  const remaining = totalsOf(last.forTarget(target)).keys;
  const pending = totalsOf(last.deliverable(target)).keys;
  const delivered = Math.max(0, total - pending);
  const elapsedMs = Math.round(performance.now() - startedAt);
  if (remaining > 0 && !isStopped()) process.exitCode = EXIT.unavailable;
  if (flags.json) printJson({ ...last.document, delivered, remaining, elapsedMs });
  else print(`delivered ${delivered} hints in ${formatDuration(elapsedMs)}, ${remaining} are left`);
  last.warnUnreachable(target);
  if (pending > 0) {
    const prefix = isStopped() ? "" : `nothing was taken for ${formatDuration(STALLED_MS)}: `;
    return printStderr(`${prefix}the nodes go on by themselves`);
  }
  for (const [node, keys] of pendingByTarget(last, target)) {
    printStderr(
      `${node} cannot be reached: ${keys} hints wait for it, and it is told when it is back`,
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
  return `${rate} a second${isBackingOff ? ", and some rest after a refusal" : ""}`;
}

async function targetOf(
  client: RemoteClient,
  { to }: DeliverFlags,
  timeoutMs: number,
): Promise<NodeId | undefined> {
  if (to === undefined) return undefined;
  return resolveTarget(await HintsView.fetch(client, { kind: "list" }, timeoutMs), to);
}

function pendingByTarget(view: HintsView, target: NodeId | undefined): ReadonlyMap<NodeId, number> {
  const waiting = new Map<NodeId, number>();
  for (const each of view.forTarget(target)) {
    waiting.set(each.target, (waiting.get(each.target) ?? 0) + each.keys);
  }
  return waiting;
}

/** Looked at between two questions, so that an answer that was asked for is still taken. */
function stopSignal(): () => boolean {
  let isStopped = false;
  void waitForStopSignal().then(() => (isStopped = true));
  return () => isStopped;
}
