/**
 * `gramme overlay`: nodes that know a few of the others and find the rest. Its orders: start, put,
 * get, delete, status.
 */
import type { Command } from "commander";
import type { OverlayStatus } from "../../overlay/overlay-host.ts";
import { STATUS_QUERY } from "../../server/transport/one-shot-request.ts";
import { addExamples } from "../shared/flags.ts";
import { print, printJson, formatDuration } from "../shared/output.ts";
import { defineOverlayDelete, defineOverlayGet, defineOverlayPut } from "./overlay-keys.ts";
import { queryOverlayNode, type OverlayNodeFlags, overlayNodeFlags } from "./overlay-node.ts";
import { defineOverlayStart } from "./overlay-start.ts";

const EXTRA_HELP = `
Nobody has to know all nodes, and none has to be told when others come or go: the three that are
closest to a key hold its record, in memory, for a day after its last write. That is weaker than a
cluster; docs/internals/kademlia.md says how much.

Exit codes: 0 done, 1 not found, 2 wrong usage, 3 no node answered or too few hold the key, 4 nobody
knows whether the write happened, 5 a directory cannot be used.`;

export function defineOverlay(command: Command): void {
  defineOverlayStart(command.command("start").description("One node, in the foreground."));
  defineOverlayPut(command.command("put").description("Store a value."));
  defineOverlayGet(command.command("get").description("Read a value, with its siblings."));
  defineOverlayDelete(command.command("delete").description("Delete a key."));
  defineOverlayStatus(command.command("status").description("How one node is."));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme overlay start", "the first node, at 127.0.0.1:7500"],
    ["gramme overlay start --listen 127.0.0.1:7501 --seeds 127.0.0.1:7500", "a second"],
    ["gramme overlay put greeting hello", "by way of the first"],
    ["gramme overlay get greeting --node 127.0.0.1:7501", "by way of the second"],
  ]);
}

function defineOverlayStatus(command: Command): void {
  overlayNodeFlags(command);
  addExamples(command, [["gramme overlay status --node 127.0.0.1:7501", ""]]);
  command.action(async (flags: OverlayNodeFlags) => {
    const status = JSON.parse(await queryOverlayNode(flags, STATUS_QUERY)) as OverlayStatus;
    if (flags.json) return printJson(status);
    const { name, id, address, contacts, records, uptimeMs } = status;
    print(`overlay ${name}: ${id} at ${address}`);
    print(`knows ${contacts} nodes, holds ${records} records, up ${formatDuration(uptimeMs)}`);
  });
}
