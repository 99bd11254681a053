/**
 * Tracks the bulk or admin calls on one connection until each gets a response, is abandoned, or
 * loses the connection. Calls made during the handshake are sent when it completes.
 */
import type { ByteWriter } from "../../core/base/bytes.ts";
import type { ForbiddenResponse } from "../../core/wire/auth-codec.ts";

/** Undefined means that the connection was lost. */
export type CallResponse<Response> = Response | ForbiddenResponse | undefined;

/** Encodes the requests and decodes the responses of one kind of call. */
export interface CallCodec<Request, Response> {
  readonly encode: (writer: ByteWriter, id: number, request: Request) => void;
  /** Returns undefined if the frame is not a response of this kind. */
  readonly decode: (
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ) => Response | undefined;
}

interface PendingCall<Request, Response> {
  readonly request: Request;
  readonly onResponse: (response: CallResponse<Response>) => void;
}

export class CallTable<Request, Response extends { readonly id: number }> {
  readonly #codec: CallCodec<Request, Response>;
  readonly #calls: Map<number, PendingCall<Request, Response>> = new Map();
  #lastId = 0;

  constructor(codec: CallCodec<Request, Response>) {
    this.#codec = codec;
  }

  /**
   * Registers a call and returns its ID for `abandon`. Without a writer, the call waits for
   * `sendAll`. `onResponse` receives undefined if the connection is lost first.
   */
  send(
    request: Request,
    writer: ByteWriter | undefined,
    onResponse: (response: CallResponse<Response>) => void,
  ): number {
    const id = ++this.#lastId;
    this.#calls.set(id, { request, onResponse });
    if (writer !== undefined) this.#codec.encode(writer, id, request);
    return id;
  }

  abandon(id: number): void {
    this.#calls.delete(id);
  }

  sendAll(writer: ByteWriter): void {
    for (const [id, { request }] of this.#calls) this.#codec.encode(writer, id, request);
  }

  /** Returns false if the frame is not a response of this kind. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const response = this.#codec.decode(kind, bytes, start, end);
    if (response === undefined) return false;
    this.settle(response);
    return true;
  }

  settle(response: Response | ForbiddenResponse): void {
    const call = this.#calls.get(response.id);
    this.#calls.delete(response.id);
    call?.onResponse(response);
  }

  onLost(): void {
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    for (const { onResponse } of calls) onResponse(undefined);
  }
}
