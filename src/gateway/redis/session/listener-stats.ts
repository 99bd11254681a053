/** The counters of one Redis listener, which `INFO` reports and `CONFIG RESETSTAT` resets. */
import type { Socket } from "node:net";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import { ErrorReply, type RespReply } from "../../../core/commands/reply.ts";
import type { CommandSpec } from "./command-spec.ts";

/** A script can return errors with any code. Redis has the same limit. */
const ERROR_CODES_MAX = 128;
const ERROR_CODE = /^[A-Za-z_]{1,32}(?= |$)/;

/** A command with one of these errors has not run. */
const REJECTIONS: ReadonlySet<string> = new Set(["NOAUTH", "NOPERM", "MOVED"]);

export interface CommandStats {
  calls: number;
  /** The time from the start of the commands until their replies were written. */
  ms: number;
  rejected: number;
  failed: number;
}

export class ListenerStats {
  connectionCount = 0;
  rejectedConnections = 0;
  commandCount = 0;
  errorCount = 0;
  hits = 0;
  misses = 0;
  readonly commands: Map<CommandSpec, CommandStats> = new Map();
  readonly errors: Map<string, number> = new Map();
  readonly #sockets: Set<Socket> = new Set();
  /** The bytes of the closed sockets, minus all bytes before the last reset. */
  #baseBytes = { input: 0, output: 0 };

  get bytes(): { readonly input: number; readonly output: number } {
    let { input, output } = this.#baseBytes;
    for (const { bytesRead, bytesWritten } of this.#sockets) {
      input += bytesRead;
      output += bytesWritten;
    }
    return { input, output };
  }

  onConnection(socket: Socket): void {
    this.connectionCount++;
    this.#sockets.add(socket);
    socket.once("close", () => {
      this.#sockets.delete(socket);
      this.#baseBytes.input += socket.bytesRead;
      this.#baseBytes.output += socket.bytesWritten;
    });
  }

  onOutcome(done: SuccessOutcome, { operation }: ClientRequest): void {
    if (!isReadOnly(operation)) return;
    const isMiss = done.kind === "reply" ? !done.existed : done.kind === "not-found";
    if (isMiss) this.misses++;
    else this.hits++;
  }

  /** `command` is undefined if the input was not a valid command. */
  onReply(command: CommandSpec | undefined, reply: RespReply, ms: number): void {
    const code = reply instanceof ErrorReply ? this.#countError(reply) : undefined;
    if (command === undefined) return;
    let stats = this.commands.get(command);
    if (stats === undefined) {
      this.commands.set(command, (stats = { calls: 0, ms: 0, rejected: 0, failed: 0 }));
    }
    if (code !== undefined && REJECTIONS.has(code)) {
      stats.rejected++;
      return;
    }
    stats.calls++;
    stats.ms += ms;
    if (code !== undefined) stats.failed++;
  }

  reset(): void {
    this.connectionCount = this.rejectedConnections = this.commandCount = 0;
    this.errorCount = this.hits = this.misses = 0;
    this.commands.clear();
    this.errors.clear();
    const { input, output } = this.bytes;
    this.#baseBytes.input -= input;
    this.#baseBytes.output -= output;
  }

  #countError({ text }: ErrorReply): string {
    const code = ERROR_CODE.exec(text)?.[0] ?? "ERR";
    const count = this.errors.get(code) ?? 0;
    if (count > 0 || this.errors.size < ERROR_CODES_MAX) this.errors.set(code, count + 1);
    this.errorCount++;
    return code;
  }
}
