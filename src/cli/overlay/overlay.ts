/** `gramme overlay`: runs and uses a Kademlia overlay, whose nodes discover each other. */
import type { Command } from "commander";
import type { OverlayStatus } from "../../overlay/overlay-host.ts";
import { STATUS_QUERY } from "../../server/transport/one-shot-request.ts";
import { addExamples } from "../shared/flags.ts";
import { formatCount, print, printJson, formatDuration } from "../shared/output.ts";
import { addSubcommand } from "../shared/subcommands.ts";
import { defineOverlayConfig } from "./overlay-config.ts";
import { defineOverlayDelete, defineOverlayGet, defineOverlayPut } from "./overlay-keys.ts";
import { queryOverlayNode, type OverlayNodeFlags, overlayNodeFlags } from "./overlay-node.ts";
import { defineOverlayStart } from "./overlay-start.ts";

const EXTRA_HELP = `
An overlay has no fixed membership: nodes join and leave freely, and each knows only some of the
others. By default the three nodes closest to a key store it for a day after its last write.
The guarantees are weaker than those of a cluster; see docs/internals/kademlia.md.

Exit codes: 0 success, 1 not found, 2 usage error, 3 unavailable, 4 outcome unknown, 5 storage
error.`;

export function defineOverlay(command: Command): void {
  defineOverlayStart(addSubcommand(command, "start", "Run one overlay node in the foreground"));
  defineOverlayPut(addSubcommand(command, "put", "Store a value"));
  defineOverlayGet(addSubcommand(command, "get", "Read a value and its siblings"));
  defineOverlayDelete(addSubcommand(command, "delete", "Delete a key"));
  defineOverlayStatus(addSubcommand(command, "status", "Show the status of one overlay node"));
  defineOverlayConfig(addSubcommand(command, "config", "Check, print or explain the settings"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme overlay start", "the first node, at 127.0.0.1:7500"],
    ["gramme overlay start --listen 127.0.0.1:7501 --seeds 127.0.0.1:7500", "a second node"],
    ["gramme overlay put user:1 alice", "write through the first"],
    ["gramme overlay get user:1 --node 127.0.0.1:7501", "read through the second"],
  ]);
}

function defineOverlayStatus(command: Command): void {
  overlayNodeFlags(command);
  addExamples(command, [["gramme overlay status --node 127.0.0.1:7501", ""]]);
  command.action(async (flags: OverlayNodeFlags) => {
    const status = JSON.parse(await queryOverlayNode(flags, STATUS_QUERY)) as OverlayStatus;
    if (flags.json) return printJson(status);
    const { name, id, address, contacts, records, uptimeMs, notReady, storage } = status;
    print(`overlay ${name}: ${id} at ${address}`);
    print(
      `knows ${formatCount(contacts, "node")}, holds ${formatCount(records, "record")}, ` +
        `up ${formatDuration(uptimeMs)}`,
    );
    print(storage === null ? "data in memory only" : `data in ${storage.dir} (${storage.engine})`);
    for (const reason of notReady) print(`not ready: ${reason}`);
  });
}
