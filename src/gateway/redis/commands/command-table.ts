/** Looks up commands and subcommands by name, and checks the number of arguments. */
import { decodeBinaryString } from "../../../core/base/bytes.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import { keylessCommand, type GatewayCommand } from "./command.ts";
import { hasMovableKeys } from "../session/command-spec.ts";
import type { CommandLookup } from "../session/session.ts";
import { COMMAND_ARGS_MAX, type CommandArgs } from "../resp/command-reader.ts";
import { ErrorReply, StatusReply } from "../../../core/commands/reply.ts";
import { textOf } from "../../../core/commands/arguments.ts";
import { unsupportedError } from "./unsupported-commands.ts";

const NAME_LENGTH_MAX = 64;
const SHORT_NAME_LENGTH_MAX = 6;
const NOT_SHORT = 0;
const SHOWN_LENGTH_MAX = 128;
/** For commands without keys or channels, such as `COMMAND INFO`, whose reply can be far larger. */
const KEYLESS_ARGS_MAX = 1_024;

export interface CommandGroup {
  readonly name: string;
  readonly commands: readonly GatewayCommand[];
}

export class CommandTable implements CommandLookup {
  readonly groups: readonly CommandGroup[];
  /** Commands by lowercase and uppercase name, so the common spellings need no case conversion. */
  readonly #byName: Map<string, GatewayCommand> = new Map();
  /** The same by `shortName`, so that most lookups create no string. */
  readonly #byShortName: Map<number, GatewayCommand> = new Map();
  /** Commands that have subcommands, each mapped to the command that runs if none is given. */
  readonly #containers: Map<string, GatewayCommand | undefined> = new Map();

  constructor(groups: readonly CommandGroup[]) {
    this.groups = groups;
    const commands = groups.flatMap((group) => group.commands);
    for (const { name } of commands) {
      const [container = "", subcommand] = name.split("|");
      if (subcommand !== undefined) this.#containers.set(container, undefined);
    }
    const helps = [...this.#containers.keys()].map((name) => helpCommand(name, commands));
    for (const command of [...helps, ...commands]) {
      const { name } = command;
      if (this.#containers.has(name)) this.#containers.set(name, command);
      else this.#byName.set(name, command).set(name.toUpperCase(), command);
    }
    for (const [name, command] of this.#byName) {
      this.#byShortName.set(shortName(binaryToBytes(name)), command);
    }
    this.#byShortName.delete(NOT_SHORT);
  }

  /** Looks up a command by its full name, such as `client|id`, ignoring case. */
  named(name: string): GatewayCommand | undefined {
    const lowercase = name.toLowerCase();
    return this.#byName.get(lowercase) ?? this.#containers.get(lowercase);
  }

  /**
   * Returns the command that `args` invokes, or an error if it is unknown or the arity is wrong.
   */
  find(args: CommandArgs): GatewayCommand | ErrorReply {
    const command = this.#byShortName.get(shortName(args[0]!)) ?? this.#findByName(args);
    if (command instanceof ErrorReply) return command;
    const { arity, keys, flags } = command;
    if (args.length > KEYLESS_ARGS_MAX) {
      const takesData = keys.first > 0 || hasMovableKeys(keys) || flags.includes("pubsub");
      const max = takesData ? (command.argsMax ?? COMMAND_ARGS_MAX) : KEYLESS_ARGS_MAX;
      if (args.length > max) {
        const problem = `too many arguments for '${command.name}' command: the limit is ${max}`;
        return new ErrorReply(`ERR ${problem}; split it into several commands`);
      }
    }
    if (arity > 0 ? args.length === arity : args.length >= -arity) return command;
    return new ErrorReply(`ERR wrong number of arguments for '${command.name}' command`);
  }

  #findByName(args: CommandArgs): GatewayCommand | ErrorReply {
    const name = commandName(args[0]!);
    const command = this.#byName.get(name) ?? this.#findSlow(name.toLowerCase(), args);
    return command ?? unsupportedError(name.toLowerCase()) ?? unknownCommand(args);
  }

  /** The slow path, for mixed-case names and subcommands. */
  #findSlow(name: string, args: CommandArgs): GatewayCommand | ErrorReply | undefined {
    if (!this.#containers.has(name)) return this.#byName.get(name);
    if (args.length > 1) {
      const full = `${name}|${commandName(args[1]!).toLowerCase()}`;
      const command = this.#byName.get(full) ?? unsupportedError(full);
      const problem = `unknown subcommand '${truncate(args[1]!)}'`;
      return command ?? new ErrorReply(`ERR ${problem}. Try ${name.toUpperCase()} HELP.`);
    }
    const bare = this.#containers.get(name);
    return bare ?? new ErrorReply(`ERR wrong number of arguments for '${name}' command`);
  }
}

function helpCommand(container: string, commands: readonly GatewayCommand[]): GatewayCommand {
  return keylessCommand(`${container}|help`, 2, "Lists the subcommands.", () => {
    const lines = commands
      .filter(({ name }) => name.startsWith(`${container}|`))
      .flatMap(({ name, summary }) => [name.split("|")[1]!.toUpperCase(), `    ${summary}`]);
    const title = `${container.toUpperCase()} <subcommand> [<arg> ...]. Subcommands are:`;
    return [title, ...lines].map((line) => new StatusReply(line));
  });
}

/** Packs a name of up to six letters into an integer, ignoring case. */
function shortName(arg: Uint8Array): number {
  if (arg.length > SHORT_NAME_LENGTH_MAX) return NOT_SHORT;
  let packed = 0;
  for (let i = 0; i < arg.length; i++) {
    const letter = (arg[i]! | 0x20) - 0x60;
    if (letter < 1 || letter > 26) return NOT_SHORT;
    packed = (packed << 5) | letter;
  }
  return packed;
}

function commandName(arg: Uint8Array): string {
  return arg.length > NAME_LENGTH_MAX ? "" : decodeBinaryString(arg, 0, arg.length);
}

/** The text must match Redis exactly, because clients parse it to detect server features. */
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
