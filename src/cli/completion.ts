/**
 * `gramme completion`: shell completion for commands, subcommands, flags and choices.
 *
 *     gramme layout plan --ad⇥ ─▶ gramme completion words -- layout plan --ad ─▶ --add
 *
 * The shell calls the CLI on every completion, so the candidates match the installed version.
 */
import { Command, type Option } from "commander";
import { addExamples } from "./shared/flags.ts";
import { print } from "./shared/output.ts";
import { addSubcommand, defaultSubcommandOf } from "./shared/subcommands.ts";

export interface CompletableCommand {
  readonly name: string;
  readonly alias?: string;
  readonly summary: string;
  readonly load: () => Promise<(command: Command) => void>;
}

interface Candidate {
  readonly value: string;
  readonly description: string;
}

const SCRIPTS = {
  bash: `_gramme() {
  local IFS=$'\\n'
  COMPREPLY=($(gramme completion words -- "\${COMP_WORDS[@]:1:COMP_CWORD}" | cut -f1))
}
complete -o default -F _gramme gramme`,
  zsh: `#compdef gramme
_gramme() {
  local -a found
  found=("\${(@f)$(gramme completion words -- "\${(@)words[2,CURRENT]}" | tr '\\t' ':')}")
  _describe gramme found || _files
}
compdef _gramme gramme`,
  fish: `complete -c gramme -a \
  '(gramme completion words -- (commandline -opc)[2..] (commandline -ct))'`,
} as const;

const INSTALL_TARGETS: Readonly<Record<string, string>> = {
  bash: ">> ~/.bashrc",
  zsh: ">> ~/.zshrc",
  fish: "> ~/.config/fish/completions/gramme.fish",
};

export function defineCompletion(
  entries: readonly CompletableCommand[],
): (command: Command) => void {
  return (command) => {
    for (const [shell, script] of Object.entries(SCRIPTS)) {
      const subcommand = addSubcommand(command, shell, `Print the completion script for ${shell}`);
      addExamples(subcommand, [installExample(shell)]).action(() => print(script));
    }
    addExamples(command, Object.keys(SCRIPTS).map(installExample));
    // The scripts call this with the arguments typed so far.
    command.command("words [args...]", { hidden: true }).action(async (args: readonly string[]) => {
      for (const { value, description } of await complete(entries, args)) {
        print(`${value}\t${description}`);
      }
    });
  };
}

function installExample(shell: string): readonly [string, string] {
  return [`gramme completion ${shell} ${INSTALL_TARGETS[shell]}`, ""];
}

async function complete(
  entries: readonly CompletableCommand[],
  args: readonly string[],
): Promise<readonly Candidate[]> {
  const prefix = args.at(-1) ?? "";
  const before = args.slice(0, -1);
  const entry = entries.find(({ name, alias = name }) => name === before[0] || alias === before[0]);
  const all =
    entry === undefined
      ? entries.map(({ name, summary }) => ({ value: name, description: summary }))
      : candidatesIn(await loadCommand(entry), before.slice(1), prefix);
  return all.filter(({ value }) => value.startsWith(prefix));
}

async function loadCommand({ name, load }: CompletableCommand): Promise<Command> {
  const command = new Command(name);
  (await load())(command);
  return command;
}

function candidatesIn(
  command: Command,
  args: readonly string[],
  prefix: string,
): readonly Candidate[] {
  const subcommand = command.commands.find((each) => each.name() === args[0]);
  if (subcommand !== undefined) return candidatesIn(subcommand, args.slice(1), prefix);
  const fallback = defaultSubcommandOf(command);
  if (fallback !== undefined && (args[0] ?? prefix).startsWith("-")) {
    return candidatesIn(fallback, args, prefix);
  }
  const previous = args.at(-1) ?? "";
  const last = command.options.find(({ long, short }) => long === previous || short === previous);
  if (last?.required === true) return choicesOf(last);
  if (prefix.startsWith("-")) {
    return command.options.map(({ long, short, description }) => {
      return { value: long ?? short ?? "", description };
    });
  }
  if (args.length > 0) return [];
  const visible = command.createHelp().visibleCommands(command);
  return visible
    .filter((each) => command.commands.includes(each))
    .map((each) => ({ value: each.name(), description: each.summary() }));
}

function choicesOf({ argChoices = [] }: Option): readonly Candidate[] {
  return argChoices.map((arg) => ({ value: arg, description: "" }));
}
