/**
 * `gramme layout apply` and `back`: the cluster goes over to another layout, and we watch; `pause`
 * and `resume`: not now.
 *
 *     look ─▶ so already: done
 *          ─▶ on its way there already: watch
 *          ─▶ order ─▶ agreed: watch
 *                   ─▶ somebody else was faster: look again, or end when an epoch was demanded
 *
 * The nodes do it by themselves: to stop watching stops nothing.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { DoorFailed } from "../../core/retry/door-outcome.ts";
import type { LayoutAnswer, LayoutOrder } from "../../core/cluster/rebalance/admin.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isReached } from "../../core/model/ring/planned-change.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import type { LayoutFlags } from "./layout-flags.ts";
import { goalWith, misplaced } from "./layout-goal.ts";
import { changeText, LayoutLook } from "./layout-look.ts";
import { plannedFor } from "./layout-plan.ts";
import { layoutDocument } from "./layout-show.ts";
import { print, printJson, remark, showDuration } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { toldToStop } from "../shared/stop-signal.ts";

const LOOK_EVERY_MS = 250;
const SOON_MS = 20;
/** Voters have five seconds to agree, and one who turns back may have to try again. */
const ORDER_TIMEOUT_MS = 10_000;
const TRIES_MAX = 5;
const AGAIN_MS = 500;
/** Nodes that are started again are back before. */
const SILENCE_MS = 10_000;

export async function applyLayout(
  client: RemoteClient,
  flags: LayoutFlags,
  timeoutMs: number,
): Promise<void> {
  for (let tries = 1; ; tries++) {
    const look = await LayoutLook.ask(client, timeoutMs);
    const { layout } = look;
    const { clusterId, epoch: baseEpoch } = layout;
    const goal = goalWith(layout, flags);
    if (tries === 1) for (const problem of misplaced(layout, flags)) remark(problem);
    const isSo = (later: Layout): boolean => isReached(later, goalWith(later, flags));
    if (isReached(layout, goal)) {
      if (layout.change !== undefined) return follow(client, flags, baseEpoch, timeoutMs, isSo);
      if (flags.json) return printJson({ ...layoutDocument(look), changed: false });
      return print(`cluster ${clusterId} is so already, at epoch ${baseEpoch}`);
    }
    if (flags.epoch !== undefined && flags.epoch !== baseEpoch) {
      throw outdated(flags.epoch, baseEpoch);
    }
    // What is impossible is said without asking for it.
    plannedFor(layout, goal);
    const answer = await order(client, { kind: "change", baseEpoch, goal });
    if (answer.kind === "agreed") return follow(client, flags, answer.epoch, timeoutMs, isSo);
    // A cluster that has just begun needs a moment until it can agree on anything.
    if (answer.kind === "unavailable" && tries < TRIES_MAX) {
      await sleep(AGAIN_MS);
      continue;
    }
    if (answer.kind !== "outdated") throw failureOf(answer);
    if (flags.epoch !== undefined || tries >= TRIES_MAX) throw outdated(baseEpoch, answer.epoch);
  }
}

export async function turnLayoutBack(
  client: RemoteClient,
  flags: LayoutFlags,
  timeoutMs: number,
): Promise<void> {
  const { change } = (await LayoutLook.ask(client, timeoutMs)).layout;
  const epoch = await steered(client, "back");
  const lost = change?.coming.join(", ") ?? "";
  if (lost !== "") remark(`${lost} will leave, and an id is used once: add it under another one`);
  await follow(client, flags, epoch, timeoutMs);
}

/** It stays as it is at once, and there is nothing to watch. */
export async function pauseLayout(
  client: RemoteClient,
  flags: LayoutFlags,
  timeoutMs: number,
): Promise<void> {
  const epoch = await steered(client, "pause");
  await follow(client, { ...flags, wait: false }, epoch, timeoutMs);
}

export async function resumeLayout(
  client: RemoteClient,
  flags: LayoutFlags,
  timeoutMs: number,
): Promise<void> {
  await follow(client, flags, await steered(client, "resume"), timeoutMs);
}

/** The epoch from which on the change under way goes on so. */
async function steered(client: RemoteClient, kind: "back" | "pause" | "resume"): Promise<number> {
  const answer = await order(client, { kind });
  if (answer.kind === "agreed") return answer.epoch;
  if (answer.kind !== "outdated") throw failureOf(answer);
  const problem = "the change takes its steps faster than that can be agreed on";
  throw new CommandError(EXIT.unavailable, problem, "nothing was changed: try again");
}

/** Any node plans and proposes as well as any other; one that has just left does not answer. */
async function order(client: RemoteClient, given: LayoutOrder): Promise<LayoutAnswer | DoorFailed> {
  return client.orderLayout(undefined, given, ORDER_TIMEOUT_MS);
}

/**
 * `epoch`: that was agreed on. Nobody may go by it yet: it is kept by a node first, and until then
 * there is nothing to tell, also for who does not wait. `isSo`: the cluster is what it was to be.
 */
async function follow(
  client: RemoteClient,
  { json, wait }: LayoutFlags,
  epoch: number,
  timeoutMs: number,
  isSo: (layout: Layout) => boolean = () => true,
): Promise<void> {
  const startedAt = performance.now();
  let heardAt = startedAt;
  const lookAgain = async (): Promise<LayoutLook> => {
    const next = await LayoutLook.ask(client, timeoutMs);
    const now = performance.now();
    if (next.reports.size > 0) heardAt = now;
    if (now < heardAt + SILENCE_MS) return next;
    const hint = "the change goes on when they are back: gramme layout shows how far it is";
    throw new CommandError(EXIT.unavailable, "no node answers any more", hint);
  };
  let isStopped = false;
  void toldToStop().then(() => (isStopped = true));
  let look = await lookAgain();
  while (look.layout.epoch < epoch && !isStopped) {
    await sleep(SOON_MS);
    look = await lookAgain();
  }
  isStopped ||= !wait;
  const total = look.left;
  const progress = new Progress(total, "partitions");
  let done = 0;
  while (look.layout.change !== undefined && !isStopped) {
    await sleep(LOOK_EVERY_MS);
    look = await lookAgain();
    const why = look.whyItWaits.join("; ");
    for (; done < total - look.left; done++) progress.step(why);
    progress.tell(why);
  }
  progress.end();
  const elapsedMs = Math.round(performance.now() - startedAt);
  const { layout } = look;
  const names = layout.nodes.map(({ id }) => id).join(" ");
  if (layout.change === undefined && layout.epoch >= epoch && !isSo(layout)) {
    const problem = "somebody has turned the change back, or made another one since";
    const now = `cluster ${layout.clusterId} is ${names}, at epoch ${layout.epoch}`;
    throw new CommandError(EXIT.unavailable, `${problem}: ${now}`);
  }
  if (json) return printJson({ ...layoutDocument(look), changed: true, elapsedMs });
  if (layout.change === undefined) {
    const after = showDuration(elapsedMs);
    return print(
      `cluster ${layout.clusterId} is ${names}, at epoch ${layout.epoch}, after ${after}`,
    );
  }
  print(`cluster ${layout.clusterId} is ${changeText(layout)}`);
  if (layout.change.isPaused) return look.whyItWaits.forEach(remark);
  remark("the nodes go on by themselves: gramme layout shows how far they are");
}

function outdated(expected: number, epoch: number): CommandError {
  const problem = `the layout is at epoch ${epoch} by now, and the change is for ${expected}`;
  return new CommandError(EXIT.usage, `${problem}: nothing was changed`, "look at the plan again");
}

function failureOf(answer: Exclude<LayoutAnswer, { kind: "agreed" }> | DoorFailed): CommandError {
  const look =
    "gramme layout shows whether it was, a quarter of a minute after all voters are there; " +
    "the same order can be given again";
  switch (answer.kind) {
    case "refused":
      return new CommandError(EXIT.usage, answer.problem);
    case "unavailable": {
      const { needed, got } = answer;
      const problem = `${needed} voters have to agree, and ${got} can be reached`;
      return new CommandError(EXIT.unavailable, `${problem}: nothing was changed`);
    }
    case "failed":
      return new CommandError(EXIT.unknownOutcome, `${answer.detail}: it may be agreed on`, look);
    default:
      return new CommandError(EXIT.unknownOutcome, "nobody knows whether it was agreed on", look);
  }
}
