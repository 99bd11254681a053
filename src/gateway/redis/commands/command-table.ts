/**
 * All commands by their names.
 */
import { binaryOf } from "../../../core/base/bytes.ts";
import type { Command } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { Failure } from "../resp/reply.ts";
import { textOf } from "../resp/word.ts";
import { refusalOf } from "./refused-commands.ts";

const NAME_LENGTH_MAX = 64;
const SHOWN_LENGTH_MAX = 128;

export interface CommandGroup {
  readonly name: string;
  readonly commands: readonly Command[];
}

export class CommandTable {
  readonly groups: readonly CommandGroup[];
  /** In small and in capital letters, as nearly everybody writes them. */
  readonly #byName: Map<string, Command> = new Map();
  /** Names whose second word says what to do, and what they do without one. */
  readonly #containers: Map<string, Command | undefined> = new Map();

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
      else this.#byName.set(name, command).set(name.toUpperCase(), command);
    }
  }

  /** By its full name, in letters of any size. */
  named(name: string): Command | undefined {
    const small = name.toLowerCase();
    return this.#byName.get(small) ?? this.#containers.get(small);
  }

  /** What these words ask for, if there are as many as it takes. */
  find(words: Words): Command | Failure {
    const name = nameIn(words[0]!);
    const command = this.#byName.get(name) ?? this.#other(name.toLowerCase(), words);
    if (command === undefined) return refusalOf(name.toLowerCase()) ?? unknown(words);
    if (command instanceof Failure) return command;
    const { arity } = command;
    if (arity > 0 ? words.length === arity : words.length >= -arity) return command;
    return new Failure(`ERR wrong number of arguments for '${command.name}' command`);
  }

  /** Written in mixed letters, or with its second word. */
  #other(name: string, words: Words): Command | Failure | undefined {
    if (!this.#containers.has(name)) return this.#byName.get(name);
    if (words.length > 1) {
      const full = `${name}|${nameIn(words[1]!).toLowerCase()}`;
      const command = this.#byName.get(full) ?? refusalOf(full);
      return command ?? new Failure(`ERR unknown subcommand '${shown(words[1]!)}'.`);
    }
    const bare = this.#containers.get(name);
    return bare ?? new Failure(`ERR wrong number of arguments for '${name}' command`);
  }
}

function nameIn(word: Uint8Array): string {
  return word.length > NAME_LENGTH_MAX ? "" : binaryOf(word, 0, word.length);
}

/** Clients look for these very words to find out what a server can. */
function unknown([name, ...others]: Words): Failure {
  let beginning = "";
  for (const word of others) {
    if (beginning.length > SHOWN_LENGTH_MAX) break;
    beginning += `'${shown(word)}' `;
  }
  return new Failure(
    `ERR unknown command '${shown(name!)}', with args beginning with: ${beginning}`,
  );
}

function shown(word: Uint8Array): string {
  return textOf(word.subarray(0, SHOWN_LENGTH_MAX));
}
