/**
 * `gramme completion`: what a shell needs to complete verbs, flags and choices.
 *
 *     gramme layout --st⇥ ─▶ gramme completion words -- layout --st ─▶ --strategy
 *
 * The shell asks each time, so that what it offers is what this version knows.
 */
import { Argument, Command, type Option } from "commander";
import { examples } from "./shared/flags.ts";
import { print } from "./shared/output.ts";

export interface CompletableVerb {
  readonly name: string;
  readonly summary: string;
  readonly load: () => Promise<(command: Command) => void>;
}

interface Candidate {
  readonly word: string;
  readonly meaning: string;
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

export function describeCompletion(verbs: readonly CompletableVerb[]): (command: Command) => void {
  return (command) => {
    const shells = Object.keys(SCRIPTS);
    command
      .addArgument(new Argument("<shell>", "whose script to print").choices([...shells, "words"]))
      .argument("[words...]", "words: what stands in the line so far");
    examples(command, [
      ["gramme completion bash >> ~/.bashrc", ""],
      ["gramme completion zsh >> ~/.zshrc", ""],
      ["gramme completion fish > ~/.config/fish/completions/gramme.fish", ""],
    ]);
    command.action(async (shell: Shell | "words", words: readonly string[]) => {
      if (shell !== "words") return print(SCRIPTS[shell]);
      for (const { word, meaning } of await completed(verbs, words)) print(`${word}\t${meaning}`);
    });
  };
}

async function completed(
  verbs: readonly CompletableVerb[],
  words: readonly string[],
): Promise<readonly Candidate[]> {
  const begun = words.at(-1) ?? "";
  const before = words.slice(0, -1);
  const verb = verbs.find(({ name }) => name === before[0]);
  const all =
    verb === undefined
      ? verbs.map(({ name, summary }) => ({ word: name, meaning: summary }))
      : candidatesIn(await described(verb), before.slice(1), begun);
  return all.filter(({ word }) => word.startsWith(begun));
}

async function described({ name, load }: CompletableVerb): Promise<Command> {
  const command = new Command(name);
  (await load())(command);
  return command;
}

function candidatesIn(
  command: Command,
  words: readonly string[],
  begun: string,
): readonly Candidate[] {
  const order = command.commands.find((each) => each.name() === words[0]);
  if (order !== undefined) return candidatesIn(order, words.slice(1), begun);
  const said = words.at(-1) ?? "";
  const last = command.options.find(({ long, short }) => long === said || short === said);
  if (last?.required === true) return choicesOf(last);
  if (begun.startsWith("-")) {
    return command.options.map(({ long, short, description }) => {
      return { word: long ?? short ?? "", meaning: description };
    });
  }
  const orders = command.commands.map((each) => ({ word: each.name(), meaning: each.summary() }));
  const place = words.filter((word) => !word.startsWith("-")).length;
  const argument = command.registeredArguments[place];
  return [...orders, ...(argument === undefined ? [] : choicesOf(argument))];
}

function choicesOf({ argChoices = [] }: Option | Argument): readonly Candidate[] {
  return argChoices.map((word) => ({ word, meaning: "" }));
}
