/**
 * Tracks the bulk or admin calls on one connection until each gets a response, is abandoned, or
 * loses the connection.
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

export class CallTable<Request, Response extends { readonly id: number }> {
  readonly #codec: CallCodec<Request, Response>;
  readonly #calls: Map<number, (response: CallResponse<Response>) => void> = new Map();
  #lastId = 0;

  constructor(codec: CallCodec<Request, Response>) {
    this.#codec = codec;
  }

  /**
   * Sends a call and returns its ID for `abandon`. `onResponse` receives undefined if the
   * connection is lost first.
   */
  send(
    request: Request,
    writer: ByteWriter,
    onResponse: (response: CallResponse<Response>) => void,
  ): number {
    const id = ++this.#lastId;
    this.#calls.set(id, onResponse);
    this.#codec.encode(writer, id, request);
    return id;
  }

  abandon(id: number): void {
    this.#calls.delete(id);
  }

  /** Returns false if the frame is not a response of this kind. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const response = this.#codec.decode(kind, bytes, start, end);
    if (response === undefined) return false;
    this.settle(response);
    return true;
  }

  settle(response: Response | ForbiddenResponse): void {
    const onResponse = this.#calls.get(response.id);
    this.#calls.delete(response.id);
    onResponse?.(response);
  }

  onLost(): void {
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    for (const onResponse of calls) onResponse(undefined);
  }
}
