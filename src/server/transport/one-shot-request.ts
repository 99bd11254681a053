/**
 * Sends one request to a node over a new client connection. This works for nodes that are not
 * peers, and is used to fetch a status or a layout and to request a join.
 *
 *     local ── handshake (client) ──▶ remote
 *           ◀─────────── handshake ──
 *           ── request ─────────────▶
 *           ◀──────────── response ──   then the connection closes
 */
import type { ByteWriter } from "../../core/base/bytes.ts";
import { utf8Decode } from "../../core/base/utf8.ts";
import { LAYOUT_REQUEST } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import {
  decodeAdmin,
  decodeStatusResponse,
  encodeAdmin,
  encodeStatusRequest,
  STATUS_BYTES_MAX,
} from "../../core/wire/admin.ts";
import { decodeAuth } from "../../core/wire/auth-codec.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import { FRAME_KIND, FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { type HandshakeMessage, checkFormat, clientHandshake } from "../../core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { decodeRejection, type ConnectionRejection } from "../../core/wire/rejection.ts";
import {
  type AdminMethod,
  type AdminParams,
  type AdminResult,
  parseAdminResult,
} from "../../net/admin-methods.ts";
import type { Address } from "../../net/tcp/address.ts";
import { type DialDelegate, dialNode } from "../../net/tcp/dialer.ts";
import type { FrameHandler, FrameSocket, SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, type HandshakeFailure } from "../../net/tcp/handshake.ts";
import { formatHandshakeFailure } from "./peer.ts";

/** Encodes a request and decodes its response. `decode` returns undefined for any other frame. */
export interface NodeQuery<Response> {
  readonly encode: (writer: ByteWriter) => void;
  readonly decode: (
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ) => Response | undefined;
}

/** The response, or the reason that there is none. `code` is set for a rejection. */
export type QueryResult<Response> =
  | { readonly response: Response }
  | { readonly problem: string; readonly code?: string };

/** Fetches the node's status as JSON. */
export const STATUS_QUERY: NodeQuery<string> = {
  encode: encodeStatusRequest,
  decode: (kind, bytes, start, end) => {
    const response =
      kind === FRAME_KIND.statusResponse ? decodeStatusResponse(bytes, start, end) : undefined;
    return response === undefined ? undefined : utf8Decode(response);
  },
};

export const LAYOUT_QUERY: NodeQuery<Layout> = {
  encode: (writer) => encodeMessage(writer, LAYOUT_REQUEST),
  decode: (kind, bytes, start, end) => {
    const message = decodeMessage(kind, bytes, start, end);
    return message?.kind === "layout-response" ? message.layout : undefined;
  },
};

export function adminQuery<Method extends AdminMethod>(
  method: Method,
  params: AdminParams<Method>,
): NodeQuery<AdminResult<Method>> {
  const request = { id: 1, method, json: JSON.stringify(params) };
  return {
    encode: (writer) => encodeAdmin(writer, "adminRequest", request),
    decode: (kind, bytes, start, end) => {
      if (kind !== FRAME_KIND.adminResponse) return undefined;
      const response = decodeAdmin("adminResponse", bytes, start, end);
      return response && parseAdminResult(method, response);
    },
  };
}

export interface OneShotOptions {
  readonly socketEnv: SocketEnv;
  /** A node of another cluster rejects the connection. */
  readonly clusterId: string;
  /** The expected node. If omitted, any node at the address is accepted. */
  readonly node?: NodeId;
  /** The address that the node must advertise. If omitted, any address is accepted. */
  readonly advertised?: string;
  /** Covers connecting, the handshake and the response. */
  readonly timeoutMs: number;
  /** Receives the format version of the node, before its response. */
  readonly onFormatVersion?: (version: number) => void;
}

export class OneShotRequest<Response> implements DialDelegate, FrameHandler {
  readonly result: Promise<QueryResult<Response>>;
  readonly #query: NodeQuery<Response>;
  readonly #options: OneShotOptions;
  readonly #frames: FrameSocket;
  readonly #timer: NodeJS.Timeout;
  #resolve: (result: QueryResult<Response>) => void = () => {};

  constructor(query: NodeQuery<Response>, address: Address, options: OneShotOptions) {
    const { socketEnv, timeoutMs } = options;
    this.#query = query;
    this.#options = options;
    this.result = new Promise((resolve) => {
      this.#resolve = resolve;
    });
    this.#frames = dialNode(socketEnv, address, this, timeoutMs);
    this.#timer = setTimeout(() => this.cancel(`no response within ${timeoutMs} ms`), timeoutMs);
  }

  /** Closes the connection and resolves `result` with this problem. */
  cancel(problem: string): void {
    this.#finish({ problem });
    this.#frames.destroy(problem);
  }

  localHandshake(): HandshakeMessage {
    return clientHandshake(this.#options.clusterId);
  }

  validatePeer(remote: HandshakeMessage): ConnectionRejection | undefined {
    const { node = remote.nodeId, advertised = remote.address } = this.#options;
    if (remote.nodeId !== node) {
      return { code: "WRONG_NODE", message: `expected ${node}, found ${remote.nodeId}` };
    }
    if (remote.address !== advertised) {
      return { code: "WRONG_NODE", message: `expected ${advertised}, found ${remote.address}` };
    }
    // An older node must not add itself to a cluster whose members would then reject it.
    return checkFormat(remote.formatVersion, "this node", FORMAT_MAX);
  }

  onHandshakeComplete(frames: FrameSocket, remote: HandshakeMessage): void {
    this.#options.onFormatVersion?.(remote.formatVersion);
    frames.handler = this;
    frames.reader.limit = STATUS_BYTES_MAX + FRAME_OVERHEAD_BYTES;
    this.#query.encode(frames.writer);
  }

  onFailed(_frames: FrameSocket, failure: HandshakeFailure): void {
    const problem = formatHandshakeFailure(failure);
    this.#finish(
      failure.kind === "ended" ? { problem } : { problem, code: failure.rejection.code },
    );
  }

  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    // Both sides send their handshake at once, so a rejection can arrive after the handshake.
    const rejection =
      kind === FRAME_KIND.rejection ? decodeRejection(bytes, start, end) : undefined;
    if (rejection !== undefined) {
      this.onFailed(this.#frames, { kind: "refused", by: "them", rejection });
    }
    const denial = decodeAuth(kind, bytes, start, end);
    if (denial?.kind === "forbidden") {
      const code = denial.isRateLimited ? "OVERLOADED" : "FORBIDDEN";
      this.#finish({ problem: denial.message, code });
    }
    const response = this.#query.decode(kind, bytes, start, end);
    // A node may send its layout to a client at any time.
    if (response === undefined && LAYOUT_QUERY.decode(kind, bytes, start, end)) return true;
    this.#finish(
      response === undefined ? { problem: `unexpected frame of kind ${kind}` } : { response },
    );
    this.#frames.handler = DISCARD_HANDLER;
    this.#frames.end("answered");
    return false;
  }

  onWritten(): void {}

  onClose(reason: string): void {
    this.#finish({ problem: reason });
  }

  #finish(result: QueryResult<Response>): void {
    clearTimeout(this.#timer);
    this.#resolve(result);
  }
}
