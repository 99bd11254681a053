/**
 * `gramme layout`: shows the cluster's members and their partitions, and changes them while the
 * cluster serves requests.
 */
import { Argument, Option, type Command } from "commander";
import { STRATEGIES } from "../../core/model/ring/placement/strategies.ts";
import { withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, integerIn, type AdminFlags } from "../shared/flags.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import {
  applyLayout,
  pauseLayout,
  resumeLayout,
  revertLayout,
  setMaintenance,
} from "./layout-apply.ts";
import {
  parseAddedMembers,
  nodeValueParser,
  parseIds,
  parseReplacement,
  type ApplyFlags,
  type PlanFlags,
  type RevertFlags,
  type WaitFlags,
} from "./layout-flags.ts";
import { printLayout } from "./layout-view.ts";
import { planLayoutChange } from "./layout-plan.ts";

const EXTRA_HELP = `
The layout lists the members of a cluster and the partitions that each of them owns. The cluster
keeps serving reads and writes while the layout changes.`;

const WAIT_HELP = `
Ctrl-C stops waiting; the change continues in the background.`;

const APPLY_HELP = `
Start a new node with gramme start --join. A removed node hands off its data and then exits. Its
name can be added again later. ${WAIT_HELP}

A change waits if most replicas of a partition are down. If they are gone for good, name them in
--accept-data-loss. Writes that only they stored are lost: values may be older, deleted keys may
reappear, and two clients may hold the same lock. Such a change cannot be reverted.

Exit codes: 0 success or nothing to change, 2 usage error, invalid change or --epoch mismatch, 3
too few nodes are reachable, or the change was reverted or superseded, 4 it is unknown whether
the change was committed.`;

export function defineLayout(command: Command): void {
  defineShow(addDefaultSubcommand(command, "show", "Show the members and any change in progress"));
  definePlan(addSubcommand(command, "plan", "Preview the data movement and risks of a change"));
  defineApply(addSubcommand(command, "apply", "Apply a change and wait for it to finish"));
  defineRevert(addSubcommand(command, "revert", "Revert the change in progress"));
  definePause(addSubcommand(command, "pause", "Pause the change in progress"));
  defineResume(addSubcommand(command, "resume", "Resume a paused change"));
  defineMaintenance(addSubcommand(command, "maintenance", "Suspend the replacement of dead nodes"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme layout", ""],
    ["gramme layout plan --add n3=db3:7400", "preview adding a node"],
    ["gramme layout apply --add n3=db3:7400", "add it"],
  ]);
}

function defineShow(command: Command): void {
  addExamples(adminFlags(command), [["gramme layout show --json", ""]]);
  command.action((flags: AdminFlags) =>
    withCluster(flags, (client) => printLayout(client, flags.json === true, flags.timeout)),
  );
}

function definePlan(command: Command): void {
  addExamples(changeFlags(command), [
    ["gramme layout plan --add n3=db3:7400", ""],
    ["gramme layout plan --replicas 5 --json", ""],
  ]);
  command.action((flags: PlanFlags) =>
    withCluster(flags, (client) => planLayoutChange(client, flags, flags.timeout)),
  );
}

function defineApply(command: Command): void {
  changeFlags(command)
    .option(
      "--epoch <number>",
      "apply only if the layout is still at this epoch",
      integerIn(1, 2 ** 48),
    )
    .option(
      "--accept-data-loss <id,...>",
      "continue from the last copy, without these leaving members",
      parseIds,
    );
  waitFlag(command).addHelpText("after", APPLY_HELP);
  addExamples(command, [
    ["gramme layout apply --add n3=db3:7400", ""],
    ["gramme layout apply --remove n1", ""],
    ["gramme layout apply --replace n1=n4=db4:7400", "works even if n1 is down"],
    ["gramme layout apply --remove n1,n2 --accept-data-loss n1,n2", "both are gone for good"],
    ["gramme layout apply --add n3=db3:7400@rack-b*2", "in zone rack-b, with weight 2"],
    ["gramme layout apply --add n3=db3:7400@eu/rack-b", "in region eu; @eu/ has no zone"],
    ["gramme layout apply --add n3=db3:7400/4", "a node that has --processes 4"],
  ]);
  command.action((flags: ApplyFlags) =>
    withCluster(flags, (client) => applyLayout(client, flags, flags.timeout)),
  );
}

function defineRevert(command: Command): void {
  command.option(
    "--change <id>",
    "revert only the change with this ID, as shown by gramme layout",
    integerIn(0, 2 ** 32 - 1),
  );
  waitFlag(adminFlags(command)).addHelpText("after", WAIT_HELP);
  addExamples(command, [["gramme layout revert", ""]]);
  command.action((flags: RevertFlags) =>
    withCluster(flags, (client) => revertLayout(client, flags, flags.timeout)),
  );
}

function definePause(command: Command): void {
  addExamples(adminFlags(command), [["gramme layout pause", "stop moving data at peak load"]]);
  command.action((flags: AdminFlags) =>
    withCluster(flags, (client) => pauseLayout(client, flags, flags.timeout)),
  );
}

function defineResume(command: Command): void {
  waitFlag(adminFlags(command)).addHelpText("after", WAIT_HELP);
  addExamples(command, [["gramme layout resume --no-wait", ""]]);
  command.action((flags: WaitFlags) =>
    withCluster(flags, (client) => resumeLayout(client, flags, flags.timeout)),
  );
}

function defineMaintenance(command: Command): void {
  const state = new Argument("<state>", "on suspends it, and off resumes it");
  addExamples(adminFlags(command.addArgument(state.choices(["on", "off"]))), [
    ["gramme layout maintenance on", "before a node stays down for long"],
    ["gramme layout maintenance off", ""],
  ]);
  command.action((value: string, flags: AdminFlags) =>
    withCluster(flags, (client) => setMaintenance(client, value === "on", flags)),
  );
}

/** The flags that describe a change, shared by `plan` and `apply`. */
function changeFlags(command: Command): Command {
  const placement = new Option("--placement <name>", "set the partition placement strategy");
  return adminFlags(command)
    .option("--add <id=host:port,...>", "add members", parseAddedMembers)
    .option("--remove <id,...>", "remove members", parseIds)
    .option("--replace <old=new=host:port>", "replace a member with a new one", parseReplacement)
    .option(
      "--weight <id=number,...>",
      "set the relative capacity of members",
      nodeValueParser(/^[0-9]{1,7}$/, "Expected id=number."),
    )
    .option(
      "--zone <id=name,...>",
      "set the failure zone of members",
      nodeValueParser(
        /^[A-Za-z0-9._-]{0,64}$/,
        "Expected id=name, where name uses A-Z a-z 0-9 . _ -",
      ),
    )
    .option("--region <name>", "name the region of all members, before a second region is added")
    .option("--replicas <count>", "set the number of replicas per key and region", integerIn(1, 16))
    .option(
      "--region-replicas <region=count,...>",
      "give regions their own number of replicas",
      nodeValueParser(/^(?:[0-9]{1,2}|default)$/, "Expected region=count or region=default."),
    )
    .addOption(placement.choices(STRATEGIES))
    .option(
      "--virtual-nodes <count>",
      "set the virtual nodes per member, for ring and xor placement",
      integerIn(1, 4_096),
    )
    .option("--force", "allow too few replicas per key, or too many in one zone");
}

function waitFlag(command: Command): Command {
  return command.option("--no-wait", "return without waiting for the change to finish");
}
