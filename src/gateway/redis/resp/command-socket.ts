/**
 * A TCP connection of a Redis client: what arrives is cut into commands, what leaves is gathered
 * (`socket/turn-socket.ts`).
 */
import type { Socket } from "node:net";
import { type Plant, type SocketHandler, TurnSocket } from "../../../net/tcp/turn-socket.ts";
import { type CommandLimits, CommandReader } from "./command-reader.ts";

export interface CommandHandler extends SocketHandler {
  /** There may be whole commands to be read. */
  onCommands(): void;
}

export class CommandSocket extends TurnSocket<CommandHandler> {
  readonly reader: CommandReader;

  constructor(socket: Socket, handler: CommandHandler, plant: Plant, limits: CommandLimits) {
    super(socket, handler, plant);
    this.reader = new CommandReader(limits);
  }

  protected take(chunk: Uint8Array): void {
    this.reader.push(chunk);
    this.handler.onCommands();
  }
}
