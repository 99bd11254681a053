/**
 * `gramme tokens`: who may do what, kept in a file that nodes read. It needs no running node.
 */
import { Argument, Option, type Command } from "commander";
import { formatGrant, type Grant, parseGrant } from "../../gateway/auth/grant.ts";
import { drawToken, hashOfToken, isTokenName, type Token } from "../../gateway/auth/token.ts";
import { TokenFileError, tokensIn, writeTokens } from "../../gateway/auth/token-file.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { examples, integerIn } from "../shared/flags.ts";
import { print, printJson, remark, table } from "../shared/output.ts";
import { lifetime } from "../kv/request-flags.ts";

interface TokensFlags {
  readonly file: string;
  readonly allow?: readonly Grant[];
  readonly for?: number;
  readonly rate?: number;
  readonly json?: true;
}

type Order = "list" | "create" | "revoke";

const MORE_HELP = `
  list      who may do what
  create    draw a token, show it this once, and keep what proves it
  revoke    let a token be good no more

Nodes that were given the file read it again within a second.`;

export function describeTokens(command: Command): void {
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
      new Option("--for <time>", "create: how long it is good, as 90d").argParser(lifetime),
    )
    .option("--rate <count>", "create: requests a second, at each door", integerIn(1, 1_000_000))
    .option("--json", "for scripts")
    .addHelpText("after", MORE_HELP);
  examples(command, [
    ['gramme tokens create shop --allow "read carts/*" --allow "write carts/*"', ""],
    ['gramme tokens create report --allow "read *" --for 90d', ""],
    ["gramme tokens revoke shop", ""],
  ]);
  command.action((order: Order, name: string | undefined, flags: TokensFlags) => {
    try {
      if (order === "list") list(flags);
      else if (order === "create") create(named(order, name), flags);
      else revoke(named(order, name), flags);
    } catch (error) {
      if (error instanceof TokenFileError) throw new CommandError(EXIT.storage, error.message);
      throw error;
    }
  });
}

function list({ file, json }: TokensFlags): void {
  const tokens = [...tokensIn(file).values()].map(({ name, grants: allowed, expiresMs, rate }) => {
    const expires = expiresMs === undefined ? null : new Date(expiresMs).toISOString();
    return { name, grants: allowed.map(formatGrant), expires, rate: rate ?? null };
  });
  if (json) return printJson({ tokens });
  if (tokens.length === 0) return remark(`${file} has no tokens`);
  const rows = tokens.map(({ name, grants: allowed, expires, rate }) => {
    return [name, allowed.join(", "), expires ?? "never", rate === null ? "any" : `${rate}/s`];
  });
  print(table({ head: ["name", "may", "expires", "rate"], rows }));
}

function create(name: string, { file, allow = [], for: lifeMs, rate, json }: TokensFlags): void {
  if (allow.length === 0) {
    throw new CommandError(EXIT.usage, "a token that allows nothing", 'say what: --allow "read *"');
  }
  const tokens = new Map(tokensIn(file));
  if (tokens.has(name)) {
    throw new CommandError(EXIT.usage, `${name} has a token`, `gramme tokens revoke ${name} first`);
  }
  const word = drawToken(name);
  const expiresMs = lifeMs === undefined ? undefined : Date.now() + lifeMs;
  const token: Token = {
    name,
    hash: hashOfToken(word),
    grants: allow,
    expiresMs,
    ...(rate && { rate }),
  };
  writeTokens(file, [...tokens.values(), token]);
  if (json) return printJson({ name, token: word });
  print(word);
  remark("it is shown this once: keep it where only its user reads it");
}

function revoke(name: string, { file, json }: TokensFlags): void {
  const tokens = new Map(tokensIn(file));
  if (!tokens.delete(name)) {
    throw new CommandError(EXIT.notFound, `${name} has no token in ${file}`);
  }
  writeTokens(file, tokens.values());
  if (json) printJson({ name, revoked: true });
  else print(`${name} is not let in any more`);
}

function named(order: Order, name: string | undefined): string {
  if (name !== undefined && isTokenName(name)) return name;
  const problem =
    name === undefined ? `${order}: whose token?` : `${JSON.stringify(name)} is no name`;
  throw new CommandError(EXIT.usage, problem, "letters, digits, dots and hyphens, at most 64");
}

function grants(line: string, before: readonly Grant[] = []): readonly Grant[] {
  const grant = parseGrant(line);
  if ("problem" in grant) throw new CommandError(EXIT.usage, grant.problem);
  return [...before, grant];
}
