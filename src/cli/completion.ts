/**
 * `gramme completion`: what a shell needs to complete verbs, flags and choices.
 *
 *     gramme layout --pl⇥ ─▶ gramme completion words -- layout --pl ─▶ --placement
 *
 * The shell asks each time, so that what it offers is what this version knows.
 */
import { Argument, Command, type Option } from "commander";
import { addExamples } from "./shared/flags.ts";
import { print } from "./shared/output.ts";

export interface CompletableCommand {
  readonly name: string;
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

type Shell = keyof typeof SCRIPTS;

export function defineCompletion(
  entries: readonly CompletableCommand[],
): (command: Command) => void {
  return (command) => {
    const shells = Object.keys(SCRIPTS);
    command
      .addArgument(new Argument("<shell>", "whose script to print").choices([...shells, "words"]))
      .argument("[words...]", "words: what stands in the line so far");
    addExamples(command, [
      ["gramme completion bash >> ~/.bashrc", ""],
      ["gramme completion zsh >> ~/.zshrc", ""],
      ["gramme completion fish > ~/.config/fish/completions/gramme.fish", ""],
    ]);
    command.action(async (shell: Shell | "words", args: readonly string[]) => {
      if (shell !== "words") return print(SCRIPTS[shell]);
      for (const { value, description } of await complete(entries, args)) {
        print(`${value}\t${description}`);
      }
    });
  };
}

async function complete(
  entries: readonly CompletableCommand[],
  args: readonly string[],
): Promise<readonly Candidate[]> {
  const prefix = args.at(-1) ?? "";
  const before = args.slice(0, -1);
  const entry = entries.find(({ name }) => name === before[0]);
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
  const previous = args.at(-1) ?? "";
  const last = command.options.find(({ long, short }) => long === previous || short === previous);
  if (last?.required === true) return choicesOf(last);
  if (prefix.startsWith("-")) {
    return command.options.map(({ long, short, description }) => {
      return { value: long ?? short ?? "", description };
    });
  }
  const subcommands = command.commands.map((each) => ({
    value: each.name(),
    description: each.summary(),
  }));
  const position = args.filter((arg) => !arg.startsWith("-")).length;
  const argument = command.registeredArguments[position];
  return [...subcommands, ...(argument === undefined ? [] : choicesOf(argument))];
}

function choicesOf({ argChoices = [] }: Option | Argument): readonly Candidate[] {
  return argChoices.map((arg) => ({ value: arg, description: "" }));
}
