/**
 * `gramme layout`: who the members are and what they own, and how to change that while clients read
 * and write. Its orders: show, plan, apply, back, pause, resume.
 */
import { Argument, Option, type Command } from "commander";
import { STRATEGIES } from "../../core/model/ring/strategies.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { clusterFlags, addExamples, integerIn } from "../shared/flags.ts";
import { applyLayout, pauseLayout, resumeLayout, revertLayout } from "./layout-apply.ts";
import {
  parseAddedMembers,
  nodeValueParser,
  parseIds,
  parseReplacement,
  type LayoutFlags,
} from "./layout-flags.ts";
import { printLayout } from "./layout-view.ts";
import { planLayoutChange } from "./layout-plan.ts";

const SUBCOMMANDS = ["show", "plan", "apply", "back", "pause", "resume"] as const;
type Subcommand = (typeof SUBCOMMANDS)[number];

const RESPONSE_TIMEOUT_MS = 1_000;

const EXTRA_HELP = `
The layout says who the members of a cluster are, and which partitions each of them owns. It is
changed while clients read and write, which notice nothing of it.

  show      members, what they own, and the change that is under way, with what it waits for
  plan      what a change would move, and what the cluster would bear afterwards; changes nothing
  apply     do it, and watch until it is done; Ctrl-C stops the watching, not the change
  back      turn the change back that is under way
  pause     leave it as it is: nothing moves, and clients notice nothing
  resume    let it go on, and watch

A new node is started with gramme start --join; one that is removed gives up what it has, and then
ends by itself. An id that was removed is not used again.

Exit codes: 0 done, it was so already, or it is not watched any more, 2 wrong usage, a change that
cannot be, or another epoch than that of --epoch, 3 too few nodes could be asked, another change is
under way, or it was turned back meanwhile, 4 nobody knows whether it was agreed on.`;

export function defineLayout(command: Command): void {
  const strategy = new Option("--placement <name>", "who owns which partition");
  clusterFlags(command)
    .addArgument(new Argument("[order]", "what to do").choices(SUBCOMMANDS).default("show"))
    .option(
      "--add <id=host:port,...>",
      "new members, as in gramme start --peers",
      parseAddedMembers,
    )
    .option("--remove <id,...>", "members that leave", parseIds)
    .option("--replace <old=new=host:port>", "a new member for an old one", parseReplacement)
    .option(
      "--weight <id=number,...>",
      "capacity beside the others'",
      nodeValueParser(/^[0-9]{1,7}$/, "Write id=number."),
    )
    .option(
      "--zone <id=name,...>",
      "what fails together with it",
      nodeValueParser(/^[A-Za-z0-9._-]{0,64}$/, "Write id=name, of A-Z a-z 0-9 . _ -"),
    )
    .option("--replicas <count>", "owners of each key", integerIn(1, 16))
    .addOption(strategy.choices(STRATEGIES))
    .option(
      "--virtual-nodes <count>",
      "points of a node, strategies ring and xor",
      integerIn(1, 4_096),
    )
    .option("--force", "plan, apply: also where a key gets too few owners, or a zone too many")
    .option("--epoch <number>", "apply: only if this is the layout", integerIn(1, 2 ** 48))
    .option("--no-wait", "apply, back, resume: begin, and do not watch")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme layout", ""],
    ["gramme layout plan --add n3=db3:7400", "what it would mean"],
    ["gramme layout apply --add n3=db3:7400", ""],
    ["gramme layout apply --remove n1", "it gives up what it has, and ends"],
    ["gramme layout apply --replace n1=n4=db4:7400", "also when n1 is dead"],
    ["gramme layout apply --add n3=db3:7400@rack-b*2 --epoch 7", "as it was planned"],
    ["gramme layout back", "it was a mistake"],
    ["gramme layout pause", "not while there is so much to do"],
  ]);
  command.action(async (subcommand: Subcommand, flags: LayoutFlags) => {
    checkFlags(subcommand, flags);
    const timeoutMs = flags.timeout ?? RESPONSE_TIMEOUT_MS;
    await withCluster({ ...flags, timeout: timeoutMs }, (client) => {
      switch (subcommand) {
        case "show":
          return printLayout(client, flags.json === true, timeoutMs);
        case "plan":
          return planLayoutChange(client, flags, timeoutMs);
        case "apply":
          return applyLayout(client, flags, timeoutMs);
        case "back":
          return revertLayout(client, flags, timeoutMs);
        case "pause":
          return pauseLayout(client, flags, timeoutMs);
        case "resume":
          return resumeLayout(client, flags, timeoutMs);
      }
    });
  });
}

/** A flag that would do nothing is a mistake. */
function checkFlags(subcommand: Subcommand, flags: LayoutFlags): void {
  const { add, remove, replace, weight, zone, replicas, placement, virtualNodes } = flags;
  const layoutFlags = { add, remove, replace, weight, zone, replicas, placement, virtualNodes };
  const provided = Object.entries(layoutFlags).find(([, value]) => value !== undefined)?.[0];
  const isPlanning = subcommand === "plan" || subcommand === "apply";
  if (flags.force === true && !isPlanning) {
    throw new CommandError(EXIT.usage, `--force has no effect with ${subcommand}`);
  }
  if (provided !== undefined && !isPlanning) {
    throw new CommandError(
      EXIT.usage,
      `--${provided} has no effect with ${subcommand}`,
      "plan or apply it",
    );
  }
  if (flags.epoch !== undefined && subcommand !== "apply") {
    throw new CommandError(EXIT.usage, `--epoch has no effect with ${subcommand}`);
  }
}
