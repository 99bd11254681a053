/**
 * The layout of `--help`. All text is wrapped to the width of the terminal, or to 80 columns
 * without one. A command with many flags lists them in groups, and the rare ones only on
 * `--help-all`.
 */
import {
  type AddHelpTextContext,
  type AddHelpTextPosition,
  Command,
  Help,
  type Option,
} from "commander";

/** Each list has the names of flags, separated by spaces. */
export interface FlagGroup {
  readonly heading: string;
  readonly common?: string;
  readonly rare?: string;
}

type HelpText = string | ((context: AddHelpTextContext) => string);

/** A longer flag has its description on the next line. */
const FLAG_COLUMNS_MAX = 26;
/** A longer list of choices is left to the description of the flag. */
const CHOICES_MAX = 8;
const DESCRIPTION_COLUMNS_MIN = 30;
/** The indentation of a list, and the gap between its two columns. */
const MARGIN_COLUMNS = 4;

/** The flags that the short help of a command omits. */
const rareFlags = new WeakMap<Command, readonly Option[]>();

/** A command whose help fits the terminal, as does that of its subcommands. */
export class CliCommand extends Command {
  override createCommand(name?: string): Command {
    return new CliCommand(name);
  }

  override createHelp(): Help {
    return new FittedHelp(rareFlags.get(this));
  }

  /** Indented lines form a list, with two or more spaces between its columns. */
  override addHelpText(position: AddHelpTextPosition, text: HelpText): this {
    return super.addHelpText(position, (context) => {
      const help = new FittedHelp();
      help.helpWidth = (context.error ? process.stderr : process.stdout).columns || 80;
      const blocks = (typeof text === "string" ? text : text(context)).trim().split("\n\n");
      return blocks.map((block) => `\n${help.formatBlock(block)}`).join("\n");
    });
  }
}

/** Groups those of the named flags that the command has. Its other flags stay under "Options". */
export function groupFlags(command: Command, groups: readonly FlagGroup[]): void {
  const find = (names = ""): Option[] =>
    command.options.filter(({ long }) => names.split(" ").includes(long!));
  for (const { heading, common, rare } of groups) {
    for (const option of [...find(common), ...find(rare)]) option.helpGroup(`${heading}:`);
  }
  const rare = groups.flatMap((group) => find(group.rare));
  if (rare.length === 0) return;
  rareFlags.set(command, rare);
  command.option("--help-all", `show ${rare.length} more flags, and the environment variables`);
  command.on("option:help-all", () => {
    rareFlags.delete(command);
    command.help();
  });
}

/** Returns the choices of a flag, unless they are too many to list. */
export function choicesOf({ argChoices }: Option): readonly string[] | undefined {
  return argChoices !== undefined && argChoices.length <= CHOICES_MAX ? argChoices : undefined;
}

class FittedHelp extends Help {
  override minWidthToWrap = 1;
  readonly #omitted: readonly Option[];

  constructor(omitted: readonly Option[] = []) {
    super();
    this.#omitted = omitted;
  }

  /** A rare flag is omitted here and not hidden, so that it is still suggested for a typo. */
  override groupItems<Item extends Command | Option>(
    all: Item[],
    visible: Item[],
    getGroup: (item: Item) => string,
  ): Map<string, Item[]> {
    const listed = visible.filter((item) => !this.#omitted.includes(item as Option));
    return super.groupItems(all, listed, getGroup);
  }

  override optionDescription(option: Option): string {
    const shown = Object.create(option) as { argChoices?: unknown; envVar?: unknown };
    shown.argChoices = choicesOf(option);
    if (this.#omitted.length > 0) shown.envVar = undefined;
    return super.optionDescription(shown as Option);
  }

  override padWidth(command: Command, helper: Help): number {
    return Math.min(super.padWidth(command, helper), FLAG_COLUMNS_MAX);
  }

  override formatItem(term: string, termWidth: number, description: string, helper: Help): string {
    if (term.length <= termWidth || description === "") {
      return super.formatItem(term, termWidth, description, helper);
    }
    return `  ${term}\n${super.formatItem("", termWidth, description, helper)}`;
  }

  /** Formats a paragraph, or a heading with a list. */
  formatBlock(block: string): string {
    const [text = "", ...lines] = block.split("\n  ");
    const rows = lines.map((line) => line.split(/ {2,}/) as [string, string?]);
    const widthMax = this.helpWidth! - MARGIN_COLUMNS - DESCRIPTION_COLUMNS_MIN;
    const widths = rows.map(([term]) => term.length).filter((width) => width <= widthMax);
    const termWidth = widths.length > 0 ? Math.max(...widths) : MARGIN_COLUMNS;
    return [
      this.boxWrap(text.replace(/ ?\n/g, " "), this.helpWidth!),
      ...rows.map(([term, description = ""]) => {
        return this.formatItem(term, termWidth, description, this);
      }),
    ].join("\n");
  }
}
