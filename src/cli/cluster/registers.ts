/**
 * `gramme registers`: votes on registers of `cas` buckets that nodes have lost with their disks. It
 * shows for whom they wait, and gives up what no owner has any more.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Argument, type Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { VoteWait } from "../../core/consensus/cas/admin.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { clusterFlags, examples, type ClusterFlags } from "../shared/flags.ts";
import { paint, print, printJson, remark, table } from "../shared/output.ts";
import { RegistersView, type VotesDocument } from "./registers-view.ts";

interface RegistersFlags extends ClusterFlags {
  readonly yes?: true;
}

const ANSWER_TIMEOUT_MS = 1_000;
const LOOK_EVERY_MS = 250;
/** When nothing was learned for so long, somebody is waited for. */
const PATIENCE_MS = 10_000;

const MORE_HELP = `
An owner that lost its disk learns from the other owners what it had voted for, by itself. Where
most owners of a key have lost theirs, that is not enough, and it waits.

  list      which nodes have lost votes, and for whom they wait
  give-up   go on with what the owners that are left have, which needs --yes

Nothing is given up that an owner still has: while one of them is away, or has a part of it, it is
waited for. One that is gone for good has to say so itself: start it again, with an empty disk.

Exit codes: 0 done, 2 wrong usage, or not confirmed, 3 no node could be asked, or something is
still waited for.`;

export function describeRegisters(command: Command): void {
  clusterFlags(command)
    .addArgument(new Argument("[order]", "what to do").choices(["list", "give-up"]).default("list"))
    .option("--yes", "give-up: yes, what no owner has any more is lost")
    .addHelpText("after", MORE_HELP);
  examples(command, [
    ["gramme registers", ""],
    ["gramme registers --json", "for scripts"],
    ["gramme registers give-up", "says what may be lost, and changes nothing"],
    ["gramme registers give-up --yes", "when the disks of most owners are gone for good"],
  ]);
  command.action(async (order: "list" | "give-up", flags: RegistersFlags) => {
    if (flags.yes !== undefined && order === "list") {
      throw new CommandError(EXIT.usage, "--yes belongs to give-up");
    }
    const timeoutMs = flags.timeout ?? ANSWER_TIMEOUT_MS;
    await withCluster({ ...flags, timeout: timeoutMs }, async (client) => {
      const view = await RegistersView.ask(client, "list", timeoutMs);
      if (order === "give-up" && view.losers.length > 0) {
        if (flags.yes !== true) return refuse(view, flags.json === true);
        return giveUp(client, flags, timeoutMs, new Set(view.losers.map(({ id }) => id)));
      }
      if (flags.json) printJson(view.document);
      else show(view);
    });
  });
}

function show(view: RegistersView): void {
  const { clusterId, epoch } = view.layout;
  const { losers } = view;
  const what =
    losers.length === 0
      ? "no node has lost votes on registers"
      : `${losers.length} of ${view.nodes.length} nodes have lost votes on registers`;
  print(`cluster ${paint("bold", clusterId)}, epoch ${epoch}: ${what}`);
  if (losers.length > 0) {
    print("");
    const head = ["NODE", "PARTITIONS", "GIVEN UP", "WAITS FOR"];
    print(table({ head, right: ["PARTITIONS", "GIVEN UP"], rows: losers.map(rowOf) }));
  }
  for (const { id, reason } of view.down) remark(`${id} does not answer: ${reason}`);
}

function rowOf({ id, partitions, givenUp, waits }: VotesDocument): readonly string[] {
  // Before the voters on layouts have begun an epoch for it, it cannot say of which partitions.
  if (partitions === 0) return [id, "-", "-", "the voters on layouts"];
  return [id, String(partitions), String(givenUp), waits.map(textOf).join(", ") || "-"];
}

function textOf({ node, reason, partitions }: VoteWait): string {
  const what = { away: "is away", some: "has lost a part", none: "has lost all" }[reason];
  return `${node} (${what} of ${partitions})`;
}

function refuse(view: RegistersView, isJson: boolean): void {
  if (!isJson) show(view);
  throw new CommandError(
    EXIT.usage,
    `${view.partitions} partitions would go on with what the owners that are left have of their ` +
      "registers: nothing was changed, since it was not confirmed",
    "what only lost disks had is gone then: values may be older, deleted keys may be back, and " +
      "two may have the same lock; add --yes to give it up",
  );
}

async function giveUp(
  client: RemoteClient,
  flags: RegistersFlags,
  timeoutMs: number,
  losers: ReadonlySet<string>,
): Promise<void> {
  let view = await RegistersView.ask(client, "give-up", timeoutMs);
  const { partitions } = view;
  let least = partitions;
  let leastAt = performance.now();
  while (!view.areWhole(losers) && performance.now() - leastAt < PATIENCE_MS) {
    await sleep(LOOK_EVERY_MS);
    view = await RegistersView.ask(client, "list", timeoutMs);
    if (view.partitions >= least) continue;
    least = view.partitions;
    leastAt = performance.now();
  }
  const isOver = view.areWhole(losers);
  if (!isOver) process.exitCode = EXIT.unavailable;
  if (flags.json) return printJson({ ...view.document, left: view.partitions });
  if (isOver) return print(`all nodes vote again on the registers of ${partitions} partitions`);
  show(view);
  remark("who is away or has a part is waited for: what it has is not given up");
}
