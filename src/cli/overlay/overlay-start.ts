/**
 * `gramme overlay start`: runs one overlay node in the foreground.
 *
 *     ready 3f0c… at 127.0.0.1:7500, knows 12 nodes
 *
 * On a stop signal, the node hands its records to other nodes and exits with code 0.
 */
import type { Command } from "commander";
import { OVERLAY_RECORD_BYTES_MAX } from "../../core/kademlia/messages.ts";
import type { OverlayEvent } from "../../overlay/overlay-host.ts";
import { OverlayMetrics } from "../../overlay/overlay-metrics.ts";
import { startOverlay } from "../../overlay/start-overlay.ts";
import { Gateways, listenFailure } from "../node/gateways.ts";
import { beginStopping, exitAfterFailure, notifySupervisor } from "../node/node-reporter.ts";
import { addExamples } from "../shared/flags.ts";
import { formatCount, print, printStderr } from "../shared/output.ts";
import { waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import {
  addOverlayStartFlags,
  type OverlayStartConfig,
  readOverlayStartConfig,
} from "./overlay-config.ts";

/** Names the node in messages, because the gateways open before its id is loaded. */
const LABEL = "overlay";

export function defineOverlayStart(command: Command): void {
  addOverlayStartFlags(command);
  addExamples(command, [
    ["gramme overlay start", "the first node"],
    ["gramme overlay start --listen 127.0.0.1:7501 --seeds 127.0.0.1:7500", "a second node"],
    ["gramme overlay start --allow-insecure --listen db1:7500 --seeds db0:7500", "on a network"],
    ["gramme overlay start --http 127.0.0.1:7580", "with probes and metrics"],
    ["gramme overlay start --config overlay.yaml", "settings from a file"],
  ]);
  command.action(async () => run(await readOverlayStartConfig(command)));
}

async function run({ configured, node, process: settings }: OverlayStartConfig): Promise<void> {
  const stop = Promise.race([waitForStopSignal(), waitForParentExit()]);
  void stop.then(() => beginStopping(LABEL, settings.shutdownTimeoutMs));
  if (node.dataDir !== undefined && !configured.has("dataDir")) {
    printStderr(`storing data in ${node.dataDir}; choose another directory with --data-dir`);
  }
  const gateways = new Gateways();
  const metrics = settings.http.listen === undefined ? undefined : new OverlayMetrics();
  const onEvent = (event: OverlayEvent): void => {
    metrics?.onEvent(event);
    warnOnRejection(event);
  };
  const onFatal = (error: unknown): void => exitAfterFailure(LABEL, error);
  try {
    await gateways.open(LABEL, settings, OVERLAY_RECORD_BYTES_MAX, { overlayMetrics: metrics });
    const host = await startOverlay(node, onEvent, onFatal).catch((error: unknown) => {
      throw listenFailure(error, "--listen", node.listen);
    });
    gateways.serveOverlay(host);
    const { id, address, contacts, notReady, storage } = host.status();
    if (storage?.findings) printStderr(`found in the data directory: ${storage.findings}`);
    print(`ready ${id} at ${address}, knows ${formatCount(contacts, "node")}`);
    notifySupervisor("READY=1");
    for (const reason of notReady) printStderr(`${reason}. Retrying in the background.`);
    await stop;
    await gateways.close();
    await host.close();
    print(`stopped ${id}`);
  } finally {
    await gateways.close();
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
