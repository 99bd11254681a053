/**
 * Runs the requests of `@upstash/redis`. Each one is a short connection to a Redis gateway without
 * a port, so its commands have the order, the grants and the limits of any other connection.
 *
 *     [["set","a",1],["get","a"]] ─▶ RESP2 ─▶ RespServer ─▶ [{"result":"OK"},{"result":"1"}]
 */
import { ByteWriter } from "../../core/base/bytes.ts";
import type { Token } from "../../net/auth/token.ts";
import { isSliceOver, nextSlice } from "../../net/time-slice.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { GatewayConfig } from "../backend/gateway-settings.ts";
import { COMMANDS } from "./commands/groups.ts";
import { RequestSocket } from "./request-socket.ts";
import { RespServer } from "./resp-server.ts";
import { COMMAND_ARGS_MAX } from "./resp/command-reader.ts";
import { writeReply } from "./resp/reply-writer.ts";

type JsonCommand = readonly unknown[];

export interface UpstashRequest {
  readonly kind: "command" | "pipeline" | "multi-exec";
  readonly commands: readonly JsonCommand[];
  /** Whether the strings in results are encoded as base64. */
  readonly isBase64: boolean;
  /** It is undefined if the gateway has no token file. */
  readonly token: Token | undefined;
  /** The address of the client. */
  readonly remote: string;
  /** Counts memory toward the node's budget. Returns false once the client is disconnected. */
  readonly holdBytes: (bytes: number) => boolean;
}

/** Like the commands with the flag `no_multi`, these concern the state of a connection. */
const NEEDS_CONNECTION =
  /^(?:select|unwatch|wait|client(?:\|.*)?|gramme\.(?:bucket|options|receipt))$/;
const ARGUMENT_TYPES: ReadonlySet<string> = new Set(["string", "number", "boolean"]);
/** The gateway closes a connection if the outcome of its script or block is unknown. */
const NO_REPLY =
  "OUTCOME_UNKNOWN the command got no reply, and may have taken effect; check before you repeat it";
const PAGE_CHARACTERS = 16 * 1024;
const CR = 13;

export class UpstashLayer {
  readonly #server: RespServer;

  constructor(node: RunningNode, config: GatewayConfig) {
    this.#server = RespServer.withoutPort(node, config);
  }

  /** Returns the JSON of the response, or the error of a single command or of a whole block. */
  async run(request: UpstashRequest): Promise<{ json: Uint8Array } | { error: string }> {
    const { kind, commands, token, remote, holdBytes } = request;
    const input = new ByteWriter();
    const refusals: (string | undefined)[] = [];
    if (kind === "multi-exec") writeReply(input, ["multi"], 2);
    for (const command of commands) {
      if (isSliceOver()) await nextSlice();
      const refusal = refusalOf(command);
      refusals.push(refusal);
      if (refusal === undefined) writeReply(input, command.map(String), 2);
      else if (kind !== "pipeline") return { error: refusal };
    }
    if (kind === "multi-exec") writeReply(input, ["exec"], 2);

    const socket = new RequestSocket(input.finish(), holdBytes);
    this.#server.acceptRequest(socket, remote, token);
    const replies = new ReplyConverter(await socket.output, request.isBase64);
    // The replies to `MULTI` and the queued commands precede the array that `EXEC` returns.
    for (let left = kind === "multi-exec" ? commands.length + 2 : 0; left > 0; left--) {
      const error = replies.takeError();
      if (error !== undefined) return { error };
      replies.takeLine();
    }
    const error = kind === "command" ? replies.takeError() : undefined;
    if (error !== undefined) return { error };
    const pieces = kind === "command" ? replies.document() : replies.documents(refusals);
    return { json: await joinInSlices(pieces, holdBytes) };
  }

  close(): Promise<void> {
    return this.#server.close();
  }
}

function refusalOf(command: JsonCommand): string | undefined {
  if (command.length === 0 || command.length > COMMAND_ARGS_MAX) {
    return `ERR a command must have from 1 to ${COMMAND_ARGS_MAX} arguments, with its name`;
  }
  if (!command.every((arg) => ARGUMENT_TYPES.has(typeof arg) && String(arg).isWellFormed())) {
    return "ERR an argument must be a finite number, a boolean, or text without lone surrogates";
  }
  const name = String(command[0]).toLowerCase();
  if (!NEEDS_CONNECTION.test(name) && !COMMANDS.named(name)?.flags.includes("no_multi")) {
    return undefined;
  }
  return `ERR '${name.split("|", 1)[0]}' needs a connection; send it to the Redis port`;
}

async function joinInSlices(
  pieces: Iterable<string>,
  holdBytes: UpstashRequest["holdBytes"],
): Promise<Uint8Array> {
  const pages: Buffer[] = [];
  let text = "";
  for (const piece of pieces) {
    if ((text += piece).length < PAGE_CHARACTERS) continue;
    pages.push(Buffer.from(text));
    text = "";
    if (!holdBytes(pages.at(-1)!.length)) return new Uint8Array();
    if (isSliceOver()) await nextSlice();
  }
  const json = Buffer.concat([...pages, Buffer.from(text)]);
  // The HTTP gateway counts the body of a response itself.
  for (const page of pages) holdBytes(-page.length);
  return json;
}

/** Converts a sequence of whole RESP2 replies to pieces of JSON. */
class ReplyConverter {
  readonly #bytes: Buffer;
  readonly #encoding: "base64" | "utf8";
  #at = 0;

  constructor(bytes: Buffer, isBase64: boolean) {
    this.#bytes = bytes;
    this.#encoding = isBase64 ? "base64" : "utf8";
  }

  /** Returns the next line, whose first character is the type of its reply. */
  takeLine(): string {
    const [start, end] = [this.#at, this.#bytes.indexOf(CR, this.#at)];
    this.#at = end + 2;
    return this.#bytes.toString("utf8", start, end);
  }

  /** Takes the next reply only if it is an error. A missing reply counts as one. */
  takeError(): string | undefined {
    if (this.#at === this.#bytes.length) return NO_REPLY;
    return this.#startsWith("-") ? this.takeLine().slice(1) : undefined;
  }

  /** Yields an array with one document per command. A refused command has no reply. */
  *documents(refusals: readonly (string | undefined)[]): Generator<string> {
    yield "[";
    for (const [index, refusal] of refusals.entries()) {
      if (index > 0) yield ",";
      yield* this.document(refusal);
    }
    yield "]";
  }

  *document(refusal?: string): Generator<string> {
    const error = refusal ?? this.takeError();
    if (error !== undefined) return yield JSON.stringify({ error });
    yield '{"result":';
    // The protocol does not encode this status, unless it is an element of an array.
    if (this.#startsWith("+OK\r")) yield JSON.stringify(this.takeLine().slice(1));
    else yield* this.#value();
    yield "}";
  }

  *#value(): Generator<string> {
    const line = this.takeLine();
    const [type, text] = [line[0], line.slice(1)];
    if (type === ":") return yield text;
    if (type === "-") return yield JSON.stringify({ error: text });
    if (type === "+") return yield JSON.stringify(Buffer.from(text).toString(this.#encoding));
    const length = Number(text);
    if (length < 0) return yield "null";
    if (type === "$") {
      const start = this.#at;
      this.#at += length + 2;
      return yield JSON.stringify(this.#bytes.toString(this.#encoding, start, start + length));
    }
    yield "[";
    for (let index = 0; index < length; index++) {
      if (index > 0) yield ",";
      yield* this.#value();
    }
    yield "]";
  }

  #startsWith(text: string): boolean {
    return this.#bytes.toString("latin1", this.#at, this.#at + text.length) === text;
  }
}
