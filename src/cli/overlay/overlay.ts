/**
 * `gramme overlay`: nodes that know a few of the others and find the rest. Its orders: start, put,
 * get, delete, status.
 */
import type { Command } from "commander";
import { STATUS } from "../../server/transport/node-question.ts";
import type { OverlayStatus } from "../../overlay/overlay-status.ts";
import { examples } from "../shared/flags.ts";
import { print, printJson, showDuration } from "../shared/output.ts";
import { describeOverlayDelete, describeOverlayGet, describeOverlayPut } from "./overlay-keys.ts";
import { askOverlayNode, type OverlayNodeFlags, overlayNodeFlags } from "./overlay-node.ts";
import { describeOverlayStart } from "./overlay-start.ts";

const MORE_HELP = `
Nobody has to know all nodes, and none has to be told when others come or go: the three that are
closest to a key hold its record, in memory, for a day after its last write. That is weaker than a
cluster; docs/kademlia.md says how much.

Exit codes: 0 done, 1 not found, 2 wrong usage, 3 no node answered or too few hold the key, 4 nobody
knows whether the write happened, 5 a directory cannot be used.`;

export function describeOverlay(command: Command): void {
  describeOverlayStart(command.command("start").description("One node, in the foreground."));
  describeOverlayPut(command.command("put").description("Store a value."));
  describeOverlayGet(command.command("get").description("Read a value, with its siblings."));
  describeOverlayDelete(command.command("delete").description("Delete a key."));
  describeOverlayStatus(command.command("status").description("How one node is."));
  command.addHelpText("after", MORE_HELP);
  examples(command, [
    ["gramme overlay start", "the first node, at 127.0.0.1:7500"],
    ["gramme overlay start --listen 127.0.0.1:7501 --seeds 127.0.0.1:7500", "a second"],
    ["gramme overlay put greeting hello", "by way of the first"],
    ["gramme overlay get greeting --node 127.0.0.1:7501", "by way of the second"],
  ]);
}

function describeOverlayStatus(command: Command): void {
  overlayNodeFlags(command);
  examples(command, [["gramme overlay status --node 127.0.0.1:7501", ""]]);
  command.action(async (flags: OverlayNodeFlags) => {
    const status = JSON.parse(await askOverlayNode(flags, STATUS)) as OverlayStatus;
    if (flags.json) return printJson(status);
    const { name, id, address, contacts, records, uptimeMs } = status;
    print(`overlay ${name}: ${id} at ${address}`);
    print(`knows ${contacts} nodes, holds ${records} records, up ${showDuration(uptimeMs)}`);
  });
}
