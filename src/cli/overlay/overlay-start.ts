/**
 * `gramme overlay start`: runs one overlay node in the foreground.
 *
 * On a stop signal, the node hands its records to other nodes and exits with code 0.
 */
import type { Command } from "commander";
import { OVERLAY_RECORD_BYTES_MAX } from "../../core/kademlia/messages.ts";
import type { OverlayEvent } from "../../overlay/overlay-host.ts";
import { OverlayMetrics } from "../../overlay/overlay-metrics.ts";
import { startOverlay } from "../../overlay/start-overlay.ts";
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { Gateways, listenFailure, reportUnencryptedTokens } from "../node/gateways.ts";
import {
  beginStopping,
  exitAfterFailure,
  logFailure,
  notifySystemd,
  startLog,
} from "../node/process-log.ts";
import { addExamples } from "../shared/flags.ts";
import { formatCount } from "../shared/output.ts";
import { waitForParentExit, waitForStopSignal } from "../shared/stop-signal.ts";
import {
  addOverlayStartFlags,
  type OverlayStartConfig,
  readOverlayStartConfig,
} from "./overlay-config.ts";

/** Names the node in its log, because the gateways open before its id is loaded. */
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
  command.action(async () => {
    const config = await readOverlayStartConfig(command);
    const log = startLog(LABEL);
    await run(config, log).catch((error: unknown) => logFailure(log, error));
  });
}

async function run(
  { configured, node, process: settings }: OverlayStartConfig,
  log: NodeLog,
): Promise<void> {
  const stop = Promise.race([waitForStopSignal(), waitForParentExit()]);
  void stop.then(() => beginStopping(log, settings.shutdownTimeoutMs));
  if (node.dataDir !== undefined && !configured.has("dataDir")) {
    log.onEvent({ kind: "default-directory-used", path: node.dataDir });
  }
  reportUnencryptedTokens(log, settings, { allowInsecure: node.allowInsecure === true });
  const gateways = new Gateways(log);
  const metrics = settings.http.listen === undefined ? undefined : new OverlayMetrics();
  const onEvent = (event: OverlayEvent): void => {
    metrics?.onEvent(event);
    // Nodes come and go all the time. Only a rejection by another node needs an operator.
    if (event.kind === "connection-rejected" && event.by === "them") log.onEvent(event);
  };
  const onFatal = (error: unknown): void => exitAfterFailure(log, error);
  try {
    await gateways.open(settings, OVERLAY_RECORD_BYTES_MAX, { overlayMetrics: metrics });
    const host = await startOverlay(node, onEvent, onFatal).catch((error: unknown) => {
      throw listenFailure(error, "--listen", node.listen);
    });
    gateways.serveOverlay(host);
    const { id, address, contacts, notReady, storage } = host.status();
    if (storage?.findings) {
      log.onEvent({ kind: "overlay-data-checked", findings: storage.findings });
    }
    const peers = `knows ${formatCount(contacts, "node")}`;
    log.onEvent({ kind: "ready", address, peers, overlayId: id });
    notifySystemd(log, "READY=1");
    for (const reason of notReady) log.onEvent({ kind: "not-ready", reason });
    await stop;
    await gateways.close();
    await host.close();
    log.onEvent({ kind: "stopped" });
  } finally {
    await gateways.close();
    // Listening for the IPC channel to close keeps the process alive.
    if (process.connected) process.disconnect();
  }
}
