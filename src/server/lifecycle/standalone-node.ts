/**
 * A single-node cluster inside the current process, with no network port. It stores its rows in
 * memory (for tests, caches and prototypes) or in a data directory.
 *
 * It uses the same node and host as a networked cluster. Its contexts are authenticated with the
 * cluster id alone. An in-memory node gets a random cluster id on every start, so it rejects
 * contexts from earlier runs. With a data directory, the node and the cluster have the default ids
 * of `gramme start`, so that the store can become a server.
 */
import { randomUUID } from "node:crypto";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { formatAddress, LOCAL_ADDRESS } from "../../net/tcp/address.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { loadTelemetry } from "../../net/telemetry.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import {
  type NodeSettings,
  type ResolvedSettings,
  resolveSettings,
  SINGLE_NODE_ID,
} from "../config/node-settings.ts";
import type { ReplicationOptions } from "../config/replication-settings.ts";
import { DirectoryError } from "../disk/directory/directory-error.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host } from "../runtime/host.ts";
import { NodeLog } from "../runtime/node-log.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { StandaloneTransport } from "../transport/standalone-transport.ts";
import { closeAtExit } from "./close-at-exit.ts";
import { createHost, emitStorageOpened, openStorage } from "./create-node.ts";

export interface StandaloneNode {
  readonly host: Host;
  readonly transport: StandaloneTransport;
  readonly valueBytesMax: number;
  layout(): Layout;
  /** Serves scans and other bulk requests. */
  handleBulkRequest(request: BulkRequest, requester: BulkRequester): void;
  readonly admin: AdminHandlers;
  status(): NodeStatus;
}

export interface StandaloneSettings
  extends ReplicationOptions, Pick<NodeSettings, "dataDir" | "storage" | "maxMemory"> {
  readonly onEvent?: (event: NodeEvent) => void;
  /** See `Host.onFatal`. */
  readonly onFatal?: (error: unknown) => void;
}

const ADDRESS = formatAddress(LOCAL_ADDRESS);

/** Throws a SettingsError for the first invalid setting. */
export function resolveStandaloneSettings(options: StandaloneSettings): ResolvedSettings {
  const ids =
    options.dataDir === undefined
      ? { id: "solo", clusterId: `solo-${randomUUID()}` }
      : { id: SINGLE_NODE_ID };
  return resolveSettings({ ...options, ...ids, listen: ADDRESS });
}

export async function startStandaloneNode({
  onEvent,
  onFatal,
  ...options
}: StandaloneSettings = {}): Promise<StandaloneNode> {
  const settings = resolveStandaloneSettings(options);
  await loadTelemetry();
  const opened = await openStorage(settings, onEvent);
  if (opened !== undefined) await rejectClusterMember(opened);
  const env = { tick: new Tick(), log: new NodeLog(settings.id) };
  const { host } = createHost(settings, env, 0, opened);
  const status = (): NodeStatus => buildNodeStatus(host, ADDRESS, [], opened);
  const transport = new StandaloneTransport(host, env.tick, settings, status);
  host.attach(transport);
  if (onFatal !== undefined) host.onFatal(onFatal);
  // No restore check is needed, because no other member could have collected tombstones.
  if (opened?.isVerified === false) await opened.markVerified();
  await host.awaitReservedTime();
  host.start();
  if (opened !== undefined) closeAtExit(host, opened.settings.dir);
  if (onEvent !== undefined) host.onEveryEvent(onEvent);
  if (opened !== undefined) emitStorageOpened(host, opened);
  return {
    host,
    transport,
    valueBytesMax: settings.config.valueBytesMax,
    layout: () => host.layout(),
    handleBulkRequest: (request, requester) => transport.handleBulkRequest(request, requester),
    admin: transport.admin,
    status,
  };
}

/** One member by itself would serve stale data, and its writes would never reach the others. */
async function rejectClusterMember(storage: NodeStorage): Promise<void> {
  const members = storage.persistedLayout?.nodes ?? [];
  if (members.every(({ id }) => id === SINGLE_NODE_ID)) return;
  await storage.close(true);
  throw new DirectoryError(
    storage.settings.dir,
    `it belongs to a cluster with the members ${members.map(({ id }) => id).join(", ")}`,
    "run it with gramme start, and connect with open({ cluster }) or --node",
  );
}
