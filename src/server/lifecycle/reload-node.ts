/** Passes changed settings, certificates and tokens to a running node. */
import { workerOf } from "../../core/model/ring/node-id.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import { settingsOfWorker } from "../config/worker-settings.ts";
import type { Host } from "../runtime/host.ts";
import { coreSettingsOf } from "./create-node.ts";

interface ReloadedNode {
  readonly host: Host;
  readonly settings: ResolvedSettings;
  readonly socketEnv: SocketEnv;
}

const ACCESS_FILES_INTERVAL_MS = 1_000;

/** See `RunningNode.reload`. */
export function reloadNode(
  { host, settings, socketEnv }: ReloadedNode,
  next: ResolvedSettings,
): void {
  const { config, limits, maxMemory } = settingsOfWorker(next, workerOf(host.id));
  // The transport and the gateways hold these objects, and read them on each use.
  Object.assign(settings.config, config);
  Object.assign(settings.limits, limits);
  Object.assign(settings, { maxMemory });
  host.reconfigure({ ...coreSettingsOf(settings), drainMs: limits.drainMs, maxMemory });
  checkAccessFiles(socketEnv);
}

/** Connections check the files too. The timer reports a change even if there is no connection. */
export function watchAccessFiles(host: Host, socketEnv: SocketEnv): void {
  if (socketEnv.security === undefined && socketEnv.auth?.tokens === undefined) return;
  const timer = setInterval(() => {
    if (host.state === "running") checkAccessFiles(socketEnv);
    else clearInterval(timer);
  }, ACCESS_FILES_INTERVAL_MS).unref();
}

function checkAccessFiles({ security, auth }: SocketEnv): void {
  security?.checkFiles();
  auth?.tokens?.check();
}
