/**
 * Parses the code blocks of a tutorial into steps that a test can run.
 *
 * - `console`: commands that start with `$ `, each followed by its complete output.
 * - `sh`: one command per line. A `text` block directly after it is part of the last one's output.
 * - `ts` or `js`: a program. If its first line is a comment with a file name, later commands run
 *   it. Otherwise it runs at once, and the comments after its `console.log` calls are its output.
 *
 * In output, `...` matches any text within a line, and a line of only `...` matches any number of
 * lines. `<!-- test: retry -->` on the line before a block repeats its commands until they match.
 */
export interface CommandStep {
  readonly kind: "command";
  readonly command: string;
  /** The expected output, or `undefined` if the page does not show it. */
  readonly output: string | undefined;
  readonly retries: boolean;
}

export interface FileStep {
  readonly kind: "file";
  readonly name: string;
  readonly source: string;
}

export type TutorialStep = CommandStep | FileStep;

const BLOCK = /^(<!-- test: retry -->\n+)?```(.*)\n([^]*?)^```$/gm;
const FENCE = /^\s*(?:```|~~~)/m;
const INDENTED_BLOCK = /\n\n(?: {4}|\t)/;

/** Throws on any code block that is not one of the kinds above. */
export function parseSteps(markdown: string): readonly TutorialStep[] {
  const prose = markdown.replace(BLOCK, "");
  if (FENCE.test(prose) || INDENTED_BLOCK.test(prose)) {
    throw new Error("cannot run a code block that is indented, unclosed or fenced with tildes");
  }
  const steps: TutorialStep[] = [];
  let previousLanguage = "";
  for (const [, retry, language = "", body = ""] of markdown.matchAll(BLOCK)) {
    const retries = retry !== undefined;
    if (language === "console") {
      steps.push(...parseConsole(body, retries));
    } else if (language === "sh") {
      const lines = body.trim().split("\n");
      steps.push(...lines.map((line) => commandStep(line, undefined, retries)));
    } else if (language === "text" && previousLanguage === "sh") {
      steps.push({ ...(steps.pop() as CommandStep), output: `...\n${body}...` });
    } else if (language === "ts" || language === "js") {
      steps.push(...parseProgram(body, language, `snippet-${steps.length}`));
    } else {
      throw new Error(`cannot run this "${language}" code block:\n${body}`);
    }
    previousLanguage = language;
  }
  return steps;
}

/** Ignores blank lines and the width of gaps, because table columns grow with their contents. */
export function matchesOutput(expected: string, actual: string): boolean {
  const patterns = normalizedLines(expected).map((line) => {
    if (line === "...") return "(?:.*\n)*";
    const parts = line.split("...").map((part) => part.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"));
    return `${parts.join(".*")}\n`;
  });
  const lines = normalizedLines(actual).map((line) => `${line}\n`);
  return new RegExp(`^${patterns.join("")}$`).test(lines.join(""));
}

function parseConsole(body: string, retries: boolean): readonly CommandStep[] {
  if (!body.startsWith("$ ")) throw new Error(`cannot run a block without a command:\n${body}`);
  const entries = body.replaceAll("\\\n", "").split(/^\$ /m).slice(1);
  return entries.map((entry) => {
    const [command = "", ...output] = entry.split("\n");
    return commandStep(command, output.join("\n"), retries);
  });
}

function parseProgram(source: string, language: string, stem: string): readonly TutorialStep[] {
  const name = /^\/\/ ([\w-]+\.[jt]s)\n/.exec(source)?.[1];
  if (name !== undefined) return [{ kind: "file", name, source }];
  const output = source.match(/(?<=^console\.log\(.*\); \/\/ ).*/gm) ?? [];
  return [
    { kind: "file", name: `${stem}.${language}`, source },
    commandStep(`node ${stem}.${language}`, output.join("\n"), false),
  ];
}

function commandStep(command: string, output: string | undefined, retries: boolean): CommandStep {
  return { kind: "command", command, output, retries };
}

function normalizedLines(text: string): readonly string[] {
  const lines = text.split("\n").map((line) => line.trim().replace(/\s+/g, " "));
  return lines.filter((line) => line !== "");
}
