/**
 * `gramme overlay start`: runs one overlay node in the foreground.
 *
 *     ready 3f0c… at 127.0.0.1:7500, knows 12 nodes
 *
 * On a stop signal, the node hands its records to other nodes and exits with code 0.
 */
import { Option, type Command } from "commander";
import type { OverlayConfig } from "../../core/kademlia/overlay-config.ts";
import type { GrpcGateway } from "../../gateway/grpc/grpc-gateway.ts";
import type { OverlayEvent } from "../../overlay/overlay-host.ts";
import type { OverlaySettings } from "../../overlay/overlay-settings.ts";
import { startOverlay } from "../../overlay/start-overlay.ts";
import { ttlOption } from "../kv/request-flags.ts";
import { PROCESS_SETTINGS, type ProcessSettings } from "../../server/config/process-settings.ts";
import { listenFailure, openGrpc } from "../node/gateways.ts";
import { addSettingFlags, readSettings, toProcessSettings } from "../node/resolved-config.ts";
import { parseAddresses, addExamples, integerIn, omitUndefined } from "../shared/flags.ts";
import { formatCount, print, printStderr } from "../shared/output.ts";
import { waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import { nameFlag, OVERLAY_NODE_DEFAULT } from "./overlay-node.ts";

interface OverlayStartFlags {
  readonly name: string;
  readonly listen: string;
  readonly allowInsecure?: true;
  readonly advertise?: string;
  readonly seeds?: readonly string[];
  readonly dataDir?: string;
  readonly replicas?: number;
  /** In milliseconds. */
  readonly ttl?: number;
}

const GRPC_SETTINGS = PROCESS_SETTINGS.filter(({ name }) => /^(grpc\.|tokens$)/.test(name));

export function defineOverlayStart(command: Command): void {
  nameFlag(command)
    .addOption(
      new Option("--listen <host:port>", "address to listen on for nodes and clients")
        .env("GRAMME_OVERLAY_LISTEN")
        .default(OVERLAY_NODE_DEFAULT),
    )
    .option("--allow-insecure", "allow unauthenticated connections from other machines")
    .option("--advertise <host:port>", "address that other nodes use (default: --listen)")
    .option(
      "--seeds <host:port,...>",
      "existing nodes to join; omit for the first node",
      parseAddresses,
    )
    .option("--data-dir <path>", "directory that keeps the node id across restarts")
    .option("--replicas <count>", "nodes that store each record (default: 3)", integerIn(1, 16))
    .addOption(ttlOption("record lifetime after a write (default: 24h)"));
  addSettingFlags(command, GRPC_SETTINGS);
  addExamples(command, [
    ["gramme overlay start", "the first node"],
    ["gramme overlay start --listen 127.0.0.1:7501 --seeds 127.0.0.1:7500", "a second node"],
    ["gramme overlay start --allow-insecure --listen db1:7500 --seeds db0:7500", "on a network"],
  ]);
  command.action(async (flags: OverlayStartFlags) => {
    const { name, listen, advertise, seeds, dataDir, replicas, ttl: recordTtlMs } = flags;
    const config = omitUndefined<Partial<OverlayConfig>>({ replicas, recordTtlMs });
    const settings = omitUndefined<OverlaySettings>({
      name,
      listen,
      allowInsecure: flags.allowInsecure,
      advertise,
      seeds,
      dataDir,
      config,
    });
    await run(settings, listen, toProcessSettings(await readSettings(command, GRPC_SETTINGS)));
  });
}

async function run(
  settings: OverlaySettings,
  listen: string,
  gateways: ProcessSettings,
): Promise<void> {
  const stop = Promise.race([waitForStopSignal(), waitForParentExit()]);
  let grpc: GrpcGateway | undefined;
  try {
    grpc = await openGrpc("overlay", gateways.grpc, gateways);
    const host = await startOverlay(settings, warnOnRejection).catch((error: unknown) => {
      throw listenFailure(error, "--listen", listen);
    });
    grpc?.serveOverlay(host);
    const { id, address, contacts } = host.status();
    print(`ready ${id} at ${address}, knows ${formatCount(contacts, "node")}`);
    if (contacts === 0 && settings.seeds !== undefined) {
      printStderr(
        `no seed has responded yet: ${settings.seeds.join(" ")}. Retrying in the background.`,
      );
    }
    await stop;
    await grpc?.close();
    await host.close();
    print(`stopped ${id}`);
  } finally {
    await grpc?.close();
    // Listening for the IPC channel to close keeps the process alive.
    if (process.connected) process.disconnect();
  }
}

/**
 * Warns when another node rejects this one, which needs an operator. Normal churn is not logged.
 */
function warnOnRejection(event: OverlayEvent): void {
  if (event.kind !== "connection-rejected" || event.by !== "them") return;
  printStderr(`rejected by ${event.remote}: ${event.code}: ${event.message}`);
}
