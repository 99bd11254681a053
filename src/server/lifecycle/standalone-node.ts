/**
 * A single-node cluster inside the current process, with no listening socket. It stores its rows in
 * memory (for tests, caches and prototypes) or in a data directory.
 *
 * It uses the same node and host as a networked cluster. Its contexts are authenticated with the
 * cluster id alone. An in-memory node gets a random cluster id on every start, so it rejects
 * contexts from earlier runs. With a data directory, the id is stored there.
 */
import { randomUUID } from "node:crypto";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeStatus } from "../../core/node/status.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { loadTelemetry } from "../../net/telemetry.ts";
import { createAdminHandlers } from "../admin/admin-handlers.ts";
import { BULK_SENDER_ID, BulkDataService, type BulkRequester } from "../admin/bulk-data-service.ts";
import { type NodeSettings, resolveSettings } from "../config/node-settings.ts";
import type { ReplicationOptions } from "../config/replication-settings.ts";
import { NodeStorage } from "../disk/node-storage.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host, Transport } from "../runtime/host.ts";
import { NodeLog } from "../runtime/node-log.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { closeAtExit } from "./close-at-exit.ts";
import { describeLayout, createHost, emitStorageOpened } from "./create-node.ts";

export interface StandaloneNode {
  readonly host: Host;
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

/** A layout requires an address for every node. This one cannot be dialed. */
const ADDRESS = "127.0.0.1:0";
const ID = "solo";

export async function startStandaloneNode({
  onEvent,
  onFatal,
  ...options
}: StandaloneSettings = {}): Promise<StandaloneNode> {
  const input = { ...options, id: ID, listen: ADDRESS };
  const settings = resolveSettings({ ...input, clusterId: `solo-${randomUUID()}` });
  await loadTelemetry();
  const owner = { clusterId: undefined, nodeId: ID, layout: describeLayout(settings) };
  const opened =
    settings.storage === undefined ? undefined : await NodeStorage.open(settings.storage, owner);
  const clusterId = opened?.identity.clusterId ?? settings.clusterId;
  const env = { tick: new Tick(), log: new NodeLog(ID) };
  const { host } = createHost({ ...settings, clusterId }, env, 0, opened);
  const transport = new StandaloneTransport(host);
  host.attach(transport);
  if (onFatal !== undefined) host.onFatal(onFatal);
  // No restore check is needed, because no other member could have collected tombstones.
  if (opened?.isVerified === false) await opened.markVerified();
  host.start();
  if (opened !== undefined) closeAtExit(host);
  if (onEvent !== undefined) host.onEveryEvent(onEvent);
  if (opened !== undefined) emitStorageOpened(host, opened);
  const status = (): NodeStatus => buildNodeStatus(host, ADDRESS, [], opened);
  return {
    host,
    layout: () => host.layout(),
    handleBulkRequest: (request, requester) => transport.bulkData.handle(request, requester),
    admin: createAdminHandlers(host),
    status,
  };
}

/** A transport without peers. It only routes the node's replies to the bulk data service. */

class StandaloneTransport implements Transport {
  readonly bulkData: BulkDataService;

  constructor(host: Host) {
    this.bulkData = new BulkDataService(host);
  }

  send(to: NodeId, message: Message): void {
    if (to === BULK_SENDER_ID) this.bulkData.onReply(message);
  }

  contact(): void {}

  updateLayout(): void {}

  announceFormat(): void {}

  formatMaxOf(): undefined {
    return undefined;
  }

  stopAccepting(): void {}

  async close(): Promise<void> {}

  abort(): void {}
}
