/**
 * All commands by their names.
 */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import type { RedisCommand } from "./command.ts";
import type { CommandLookup } from "../session/session.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { ErrorReply } from "../resp/reply.ts";
import { textOf } from "../resp/arguments.ts";
import { unsupportedError } from "./unsupported-commands.ts";

const NAME_LENGTH_MAX = 64;
const SHOWN_LENGTH_MAX = 128;

export interface CommandGroup {
  readonly name: string;
  readonly commands: readonly RedisCommand[];
}

export class CommandTable implements CommandLookup {
  readonly groups: readonly CommandGroup[];
  /** In small and in capital letters, as nearly everybody writes them. */
  readonly #evalSha: Map<string, RedisCommand> = new Map();
  /** Names whose second word says what to do, and what they do without one. */
  readonly #containers: Map<string, RedisCommand | undefined> = new Map();

  constructor(groups: readonly CommandGroup[]) {
    this.groups = groups;
    const commands = groups.flatMap((group) => group.commands);
    for (const { name } of commands) {
      const [container = "", subcommand] = name.split("|");
      if (subcommand !== undefined) this.#containers.set(container, undefined);
    }
    for (const command of commands) {
      const { name } = command;
      if (this.#containers.has(name)) this.#containers.set(name, command);
      else this.#evalSha.set(name, command).set(name.toUpperCase(), command);
    }
  }

  /** By its full name, in letters of any size. */
  named(name: string): RedisCommand | undefined {
    const lowercase = name.toLowerCase();
    return this.#evalSha.get(lowercase) ?? this.#containers.get(lowercase);
  }

  /** What these words ask for, if there are as many as it takes. */
  find(args: CommandArgs): RedisCommand | ErrorReply {
    const name = commandName(args[0]!);
    const command = this.#evalSha.get(name) ?? this.#other(name.toLowerCase(), args);
    if (command === undefined) return unsupportedError(name.toLowerCase()) ?? unknownCommand(args);
    if (command instanceof ErrorReply) return command;
    const { arity } = command;
    if (arity > 0 ? args.length === arity : args.length >= -arity) return command;
    return new ErrorReply(`ERR wrong number of arguments for '${command.name}' command`);
  }

  /** Written in mixed letters, or with its second word. */
  #other(name: string, args: CommandArgs): RedisCommand | ErrorReply | undefined {
    if (!this.#containers.has(name)) return this.#evalSha.get(name);
    if (args.length > 1) {
      const full = `${name}|${commandName(args[1]!).toLowerCase()}`;
      const command = this.#evalSha.get(full) ?? unsupportedError(full);
      return command ?? new ErrorReply(`ERR unknown subcommand '${truncate(args[1]!)}'.`);
    }
    const bare = this.#containers.get(name);
    return bare ?? new ErrorReply(`ERR wrong number of arguments for '${name}' command`);
  }
}

function commandName(arg: Uint8Array): string {
  return arg.length > NAME_LENGTH_MAX ? "" : decodeBinaryString(arg, 0, arg.length);
}

/** Clients look for these very words to find out what a server can. */
function unknownCommand([name, ...others]: CommandArgs): ErrorReply {
  let beginning = "";
  for (const arg of others) {
    if (beginning.length > SHOWN_LENGTH_MAX) break;
    beginning += `'${truncate(arg)}' `;
  }
  return new ErrorReply(
    `ERR unknown command '${truncate(name!)}', with args beginning with: ${beginning}`,
  );
}

function truncate(arg: Uint8Array): string {
  return textOf(arg.subarray(0, SHOWN_LENGTH_MAX));
}
