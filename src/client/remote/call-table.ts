/**
 * Questions on one connection, each until it is answered, given up, or the connection ends. What
 * was asked before the other side has greeted is sent once it has.
 */
import type { ByteWriter } from "../../core/base/bytes.ts";

/** How the questions of a kind are written, and their answers read. */
export interface CallCodec<Request, Response> {
  readonly encode: (writer: ByteWriter, id: number, request: Request) => void;
  /** Undefined when the frame is none of these answers. */
  readonly decode: (
    kind: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ) => Response | undefined;
}

interface PendingCall<Request, Response> {
  readonly request: Request;
  readonly onResponse: (response: Response | undefined) => void;
}

export class CallTable<Request, Response extends { readonly id: number }> {
  readonly #codec: CallCodec<Request, Response>;
  readonly #calls: Map<number, PendingCall<Request, Response>> = new Map();
  #lastId = 0;

  constructor(codec: CallCodec<Request, Response>) {
    this.#codec = codec;
  }

  /**
   * Answers the number, to give it up by. Nothing is sent without a writer. The answer is undefined
   * when the connection ended first.
   */
  send(
    request: Request,
    writer: ByteWriter | undefined,
    onResponse: (response: Response | undefined) => void,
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

  /** False when the frame is none of these answers. */
  onFrame(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const response = this.#codec.decode(kind, bytes, start, end);
    if (response === undefined) return false;
    const call = this.#calls.get(response.id);
    this.#calls.delete(response.id);
    call?.onResponse(response);
    return true;
  }

  onLost(): void {
    const calls = [...this.#calls.values()];
    this.#calls.clear();
    for (const { onResponse } of calls) onResponse(undefined);
  }
}
