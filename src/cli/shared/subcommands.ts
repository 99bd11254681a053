/** Subcommands such as `gramme layout plan`. Each has its own flags, help and examples. */
import type { Command } from "commander";

/** Commander has no public way to read a command's default subcommand. */
const defaults = new WeakMap<Command, Command>();

export function addSubcommand(parent: Command, name: string, summary: string): Command {
  return parent.command(name).summary(summary).description(`${summary}.`);
}

/** Adds the subcommand that runs when none is named, as in `gramme layout --json`. */
export function addDefaultSubcommand(parent: Command, name: string, summary: string): Command {
  const command = parent.command(name, { isDefault: true });
  defaults.set(parent, command);
  // Commander would pass a misspelled subcommand to the default one as an argument.
  parent.hook("preSubcommand", ({ args: [first = name] }, chosen) => {
    if (first === chosen.name() || first.startsWith("-")) return;
    const names = parent.commands.map((each) => each.name()).join(", ");
    parent.error(`error: unknown command '${first}'. Choose one of ${names}.`);
  });
  return command.summary(`${summary} (default)`).description(`${summary}.`);
}

export function defaultSubcommandOf(parent: Command): Command | undefined {
  return defaults.get(parent);
}
