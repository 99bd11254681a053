/**
 * `gramme tokens`: who may do what, kept in a file that nodes read. It needs no running node.
 */
import { Argument, Option, type Command } from "commander";
import { formatGrant, type Grant, parseGrant } from "../../gateway/auth/grant.ts";
import { generateToken, hashToken, isTokenName, type Token } from "../../gateway/auth/token.ts";
import { TokenFileError, readTokensIfPresent, writeTokens } from "../../gateway/auth/token-file.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, integerIn } from "../shared/flags.ts";
import { print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { parseDuration } from "../kv/request-flags.ts";

interface TokensFlags {
  readonly file: string;
  readonly allow?: readonly Grant[];
  readonly for?: number;
  readonly rate?: number;
  readonly json?: true;
}

type Subcommand = "list" | "create" | "revoke";

const EXTRA_HELP = `
  list      who may do what
  create    draw a token, show it this once, and keep what proves it
  revoke    let a token be good no more

Nodes that were given the file read it again within a second.`;

export function defineTokens(command: Command): void {
  command
    .addArgument(
      new Argument("[order]", "what to do").choices(["list", "create", "revoke"]).default("list"),
    )
    .argument("[name]", "create, revoke: whose token")
    .addOption(
      new Option("--file <path>", "where they are kept")
        .env("GRAMME_TOKENS")
        .default("gramme.tokens"),
    )
    .addOption(
      new Option(
        "--allow <grant...>",
        'create: "read carts/*", "write carts/user:7*", "admin"',
      ).argParser(grants),
    )
    .addOption(
      new Option("--for <time>", "create: how long it is good, as 90d").argParser(parseDuration),
    )
    .option("--rate <count>", "create: requests a second, at each door", integerIn(1, 1_000_000))
    .option("--json", "for scripts")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ['gramme tokens create shop --allow "read carts/*" --allow "write carts/*"', ""],
    ['gramme tokens create report --allow "read *" --for 90d', ""],
    ["gramme tokens revoke shop", ""],
  ]);
  command.action((subcommand: Subcommand, name: string | undefined, flags: TokensFlags) => {
    try {
      if (subcommand === "list") list(flags);
      else if (subcommand === "create") create(requireName(subcommand, name), flags);
      else revoke(requireName(subcommand, name), flags);
    } catch (error) {
      if (error instanceof TokenFileError) throw new CommandError(EXIT.storage, error.message);
      throw error;
    }
  });
}

function list({ file, json }: TokensFlags): void {
  const tokens = [...readTokensIfPresent(file).values()].map(
    ({ name, grants: allowed, expiresMs, rate }) => {
      const expires = expiresMs === undefined ? null : new Date(expiresMs).toISOString();
      return { name, grants: allowed.map(formatGrant), expires, rate: rate ?? null };
    },
  );
  if (json) return printJson({ tokens });
  if (tokens.length === 0) return printStderr(`${file} has no tokens`);
  const rows = tokens.map(({ name, grants: allowed, expires, rate }) => {
    return [name, allowed.join(", "), expires ?? "never", rate === null ? "any" : `${rate}/s`];
  });
  print(formatTable({ head: ["name", "may", "expires", "rate"], rows }));
}

function create(name: string, { file, allow = [], for: ttlMs, rate, json }: TokensFlags): void {
  if (allow.length === 0) {
    throw new CommandError(EXIT.usage, "a token that allows nothing", 'say what: --allow "read *"');
  }
  const tokens = new Map(readTokensIfPresent(file));
  if (tokens.has(name)) {
    throw new CommandError(EXIT.usage, `${name} has a token`, `gramme tokens revoke ${name} first`);
  }
  const secret = generateToken(name);
  const expiresMs = ttlMs === undefined ? undefined : Date.now() + ttlMs;
  const token: Token = {
    name,
    hash: hashToken(secret),
    grants: allow,
    expiresMs,
    ...(rate && { rate }),
  };
  writeTokens(file, [...tokens.values(), token]);
  if (json) return printJson({ name, token: secret });
  print(secret);
  printStderr("it is shown this once: keep it where only its user reads it");
}

function revoke(name: string, { file, json }: TokensFlags): void {
  const tokens = new Map(readTokensIfPresent(file));
  if (!tokens.delete(name)) {
    throw new CommandError(EXIT.notFound, `${name} has no token in ${file}`);
  }
  writeTokens(file, tokens.values());
  if (json) printJson({ name, revoked: true });
  else print(`${name} is not let in any more`);
}

function requireName(subcommand: Subcommand, name: string | undefined): string {
  if (name !== undefined && isTokenName(name)) return name;
  const problem =
    name === undefined ? `${subcommand}: whose token?` : `${JSON.stringify(name)} is no name`;
  throw new CommandError(EXIT.usage, problem, "letters, digits, dots and hyphens, at most 64");
}

function grants(line: string, before: readonly Grant[] = []): readonly Grant[] {
  const grant = parseGrant(line);
  if ("problem" in grant) throw new CommandError(EXIT.usage, grant.problem);
  return [...before, grant];
}
