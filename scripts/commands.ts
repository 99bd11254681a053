/** The commands of the CLI with their flags, for the scripts that document and check them. */
import type { Command, Option } from "commander";
import { createProgram } from "#src/cli/program.ts";

export const PROGRAM: Command = await createProgram(() => true);

/** The flags of every command and subcommand, by its path, such as "layout plan". */
export const FLAGS: ReadonlyMap<string, readonly Option[]> = new Map(
  PROGRAM.commands.flatMap(flagsBelow),
);

export function pathOf(command: Command): string {
  const { parent } = command;
  return parent?.parent ? `${pathOf(parent)} ${command.name()}` : command.name();
}

function flagsBelow(command: Command): [string, readonly Option[]][] {
  const flags = command.options.filter(({ long }) => long !== "--help-all");
  return [[pathOf(command), flags], ...command.commands.flatMap(flagsBelow)];
}
