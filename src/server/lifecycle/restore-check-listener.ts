/**
 * The door of a node whose rows were put back, while it finds out what they are worth: it says how
 * it is, and nothing else. For the other members it is away, and a client is told to ask them.
 */
import type { LayoutCommandResult, LayoutCommand } from "../../core/cluster/rebalance/admin.ts";
import {
  EMPTY_CAS_RECOVERY_REPORT,
  type CasRecoveryReport,
} from "../../core/consensus/cas/admin.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { emptyRepairReport, type RepairReport } from "../../core/replication/anti-entropy/admin.ts";
import type { HintReport } from "../../core/replication/handoff/admin.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { HandshakeMessage } from "../../core/wire/handshake.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import type { FrameSocket } from "../../net/tcp/frame-socket.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host, Requester } from "../runtime/host.ts";
import { ClientConnection, type ClientConnectionDelegate } from "../transport/client-connection.ts";
import type { ListenerDelegate } from "../transport/listener.ts";
import { nodeHandshake } from "../transport/tcp-transport.ts";

/** The code of a node that does not take part yet. */
const UNSETTLED = "UNSETTLED";

export interface RestoreCheckListenerDeps {
  readonly host: Host;
  readonly address: string;
  readonly limits: ServerLimits;
  readonly requestTimeoutMs: number;
  /** A JSON document. */
  readonly status: () => string;
  /** A member was here, and said where it is. */
  readonly onPeerSeen: (id: string, address: string) => void;
}

export class RestoreCheckListener implements ListenerDelegate, ClientConnectionDelegate {
  readonly limits: ServerLimits;
  readonly requestTimeoutMs: number;
  readonly #deps: RestoreCheckListenerDeps;
  readonly #clients: Set<ClientConnection> = new Set();
  #isClosed = false;

  constructor(deps: RestoreCheckListenerDeps) {
    this.#deps = deps;
    this.limits = deps.limits;
    this.requestTimeoutMs = deps.requestTimeoutMs;
  }

  /** Whoever is here comes back, and meets the node itself, or nobody. */
  close(reason: string): void {
    this.#isClosed = true;
    for (const { frames } of this.#clients) frames.end(reason);
  }

  localHandshake(): HandshakeMessage {
    return nodeHandshake(this.#deps.host, this.#deps.address);
  }

  validatePeer({ nodeId, address }: HandshakeMessage): ConnectionRejection | undefined {
    const { clientConnectionsMax } = this.limits;
    this.#deps.onPeerSeen(nodeId, address);
    if (nodeId !== "") return { code: UNSETTLED, message: this.#rejectionMessage };
    if (this.#clients.size < clientConnectionsMax) return undefined;
    return { code: "BUSY", message: `it has its ${clientConnectionsMax} clients` };
  }

  onNode(frames: FrameSocket): void {
    frames.destroy(this.#rejectionMessage);
  }

  onProbe(frames: FrameSocket): void {
    frames.destroy(this.#rejectionMessage);
  }

  onClient(frames: FrameSocket): void {
    if (this.#isClosed) return frames.destroy(this.#rejectionMessage);
    frames.reader.limit = this.limits.frameBytesMax;
    this.#clients.add(new ClientConnection(frames, this));
  }

  onClientClosed(connection: ClientConnection, reason: string): void {
    this.#clients.delete(connection);
    this.emit({ kind: "client-closed", remote: connection.frames.remote, reason });
  }

  emit(event: NodeEvent): void {
    this.#deps.host.emit(event);
  }

  handleRequest(_request: ClientRequest, requester: Requester, requestId: number): void {
    requester.onOutcome(
      requestId,
      failed("QUORUM_NOT_MET", this.#rejectionMessage, { needed: 1, got: 0 }),
    );
  }

  handleBulkRequest({ id }: BulkRequest, requester: BulkRequester): void {
    const { epoch } = this.layout();
    requester.respond({ kind: "bulk-rejected", id, reason: "busy", epoch });
  }

  hints(): HintReport {
    return { isCounted: false, targets: [] };
  }

  casRecovery(): CasRecoveryReport {
    return EMPTY_CAS_RECOVERY_REPORT;
  }

  repair(): RepairReport {
    return emptyRepairReport(this.#deps.host.generation);
  }

  executeLayoutCommand(
    _command: LayoutCommand,
    respond: (response: LayoutCommandResult) => void,
  ): void {
    respond({ kind: "refused", problem: this.#rejectionMessage });
  }

  layout(): Layout {
    return this.#deps.host.layout();
  }

  status(): string {
    return this.#deps.status();
  }

  get #rejectionMessage(): string {
    return `${this.#deps.host.id} was put back, and asks the other members whether its rows count`;
  }
}
