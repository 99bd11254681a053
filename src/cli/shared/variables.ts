/** The environment variables that any command reads, and suggestions for misspelled ones. */
import { SETTINGS } from "../../server/config/process-settings.ts";

/** The variables that are not settings. */
const COMMAND_VARIABLES = [
  "BASE_PORT",
  "BUCKET",
  "CONFIG",
  "CONSOLE_PORT",
  "GRPC_PORT",
  "HTTP_PORT",
  "NODE",
  "NODES",
  "REDIS_PORT",
  "SECRET",
  "TIMEOUT",
  "TOKEN",
  "TOKEN_FILE",
].map((name) => `GRAMME_${name}`);

const KNOWN: readonly string[] = [
  ...SETTINGS.flatMap(({ variable }) => variable ?? []),
  ...COMMAND_VARIABLES,
];
const TYPOS_MAX = 2;

/** Returns undefined for a known variable. The message omits the value, which may be a secret. */
export function describeUnknownVariable(name: string): string | undefined {
  if (KNOWN.includes(name)) return undefined;
  const words = name.slice("GRAMME".length);
  const typos = (known: string): number => editDistance(known, name);
  const [closest] = KNOWN.filter((known) => {
    return typos(known) <= TYPOS_MAX || `${known}_`.includes(`${words}_`);
  }).sort((left, right) => {
    return (
      Number(right.endsWith(words)) - Number(left.endsWith(words)) || typos(left) - typos(right)
    );
  });
  const remedy =
    closest === undefined
      ? "run gramme config explain to list all settings"
      : `did you mean ${closest}?`;
  return `the variable ${name} is unknown and has no effect; ${remedy}`;
}

/** Returns the Levenshtein distance. */
function editDistance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, index) => index);
  for (let i = 0; i < from.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < to.length; j++) {
      next.push(Math.min(row[j]! + Number(from[i] !== to[j]), row[j + 1]! + 1, next[j]! + 1));
    }
    row = next;
  }
  return row[to.length]!;
}
