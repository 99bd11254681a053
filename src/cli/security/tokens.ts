/** `gramme tokens`: manages the token file that gateways read. It needs no running node. */
import { InvalidArgumentError, Option, type Command } from "commander";
import { checkKey } from "../../core/model/keys/key.ts";
import { formatGrant, type Grant, parseGrant } from "../../net/auth/grant.ts";
import { generateToken, hashToken, isTokenName, type Token } from "../../net/auth/token.ts";
import { TokenFileError, readTokensIfPresent, writeTokens } from "../../net/auth/token-file.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, integerIn, jsonFlag } from "../shared/flags.ts";
import { print, printJson, printStderr, formatTable } from "../shared/output.ts";
import { addDefaultSubcommand, addSubcommand } from "../shared/subcommands.ts";
import { ttlOption } from "../kv/request-flags.ts";

interface TokensFlags {
  readonly file: string;
  readonly json?: true;
}

interface CreateFlags extends TokensFlags {
  readonly allow: readonly Grant[];
  readonly ttl?: number;
  readonly rate?: number;
  readonly bucket?: string;
}

const EXTRA_HELP = `
These commands edit the token file directly. Nodes that use the file reload it within a second.`;

export function defineTokens(command: Command): void {
  defineList(addDefaultSubcommand(command, "list", "List tokens and their permissions"));
  defineCreate(addSubcommand(command, "create", "Create a token and print its secret once"));
  defineRevoke(addSubcommand(command, "revoke", "Revoke a token"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ['gramme tokens create shop --allow "read carts/*"', ""],
    ["gramme tokens list", ""],
    ["gramme tokens revoke shop", ""],
  ]);
}

function defineList(command: Command): void {
  addExamples(fileFlags(command), [["gramme tokens list --file /etc/gramme/tokens", ""]]);
  command.action((flags: TokensFlags) => withFileErrors(() => list(flags)));
}

function defineCreate(command: Command): void {
  fileFlags(command.argument("<name>", "token name", parseName))
    .requiredOption(
      "--allow <grant...>",
      'grant, such as "read carts/*", "write carts/user:7:*", "declare carts", "group shop", ' +
        '"queue mails", "enqueue mails", "monitor" or "admin"; repeatable',
      grants,
    )
    .addOption(ttlOption("validity period, such as 90d (default: no expiry)"))
    .option(
      "--rate <count>",
      "maximum requests per second at each gateway (default: no limit)",
      integerIn(1, 1_000_000),
    )
    .option("--bucket <name>", "bucket that Redis clients get as their only database", parseBucket);
  addExamples(command, [
    ['gramme tokens create shop --allow "read carts/*" --allow "write carts/*"', ""],
    [`gramme tokens create ada --allow 'read orders/["ada"]'`, ""],
    ['gramme tokens create report --allow "read *" --ttl 90d', ""],
  ]);
  command.action((name: string, flags: CreateFlags) => withFileErrors(() => create(name, flags)));
}

function defineRevoke(command: Command): void {
  fileFlags(command.argument("<name>", "token name", parseName));
  addExamples(command, [["gramme tokens revoke shop", ""]]);
  command.action((name: string, flags: TokensFlags) => withFileErrors(() => revoke(name, flags)));
}

function fileFlags(command: Command): Command {
  return jsonFlag(command).addOption(
    new Option("--file <path>", "token file").env("GRAMME_TOKENS").default("gramme.tokens"),
  );
}

function withFileErrors(run: () => void): void {
  try {
    run();
  } catch (error) {
    if (error instanceof TokenFileError) throw new CommandError(EXIT.storage, error.message);
    throw error;
  }
}

function list({ file, json }: TokensFlags): void {
  const tokens = [...readTokensIfPresent(file).values()].map(
    ({ name, grants: allowed, expiresMs, rate, bucket }) => {
      const expires = expiresMs === undefined ? null : new Date(expiresMs).toISOString();
      return {
        name,
        grants: allowed.map(formatGrant),
        expires,
        rate: rate ?? null,
        bucket: bucket ?? null,
      };
    },
  );
  if (json) return printJson({ tokens });
  if (tokens.length === 0) return printStderr(`${file} has no tokens`);
  const rows = tokens.map(({ name, grants: allowed, expires, rate, bucket }) => {
    return [
      name,
      allowed.join(", "),
      expires ?? "never",
      rate === null ? "unlimited" : `${rate}/s`,
      bucket ?? "-",
    ];
  });
  print(formatTable({ head: ["NAME", "GRANTS", "EXPIRES", "RATE", "BUCKET"], rows }));
}

function create(name: string, flags: CreateFlags): void {
  const { file, allow, ttl: ttlMs, rate, bucket, json } = flags;
  const tokens = new Map(readTokensIfPresent(file));
  if (tokens.has(name)) {
    throw new CommandError(
      EXIT.usage,
      `token ${name} already exists`,
      `choose another name, or run gramme tokens revoke ${name} --file ${file} first`,
    );
  }
  const secret = generateToken(name);
  const expiresMs = ttlMs === undefined ? undefined : Date.now() + ttlMs;
  const token: Token = {
    name,
    hash: hashToken(secret),
    grants: allow,
    expiresMs,
    ...(rate && { rate }),
    ...(bucket && { bucket }),
  };
  writeTokens(file, [...tokens.values(), token]);
  if (json) return printJson({ name, token: secret });
  print(secret);
  printStderr("store this token securely: it will not be shown again");
}

function revoke(name: string, { file, json }: TokensFlags): void {
  const tokens = new Map(readTokensIfPresent(file));
  if (!tokens.delete(name)) {
    throw new CommandError(
      EXIT.notFound,
      `${file} has no token named ${name}`,
      `list the names with gramme tokens list --file ${file}`,
    );
  }
  writeTokens(file, tokens.values());
  if (json) printJson({ name, revoked: true });
  else print(`revoked token ${name}`);
}

function parseName(name: string): string {
  if (isTokenName(name)) return name;
  throw new InvalidArgumentError("Use 1 to 64 letters, digits, dots and hyphens.");
}

function parseBucket(name: string): string {
  if (checkKey(name, "any") === undefined) return name;
  throw new InvalidArgumentError("Use 1 to 64 letters, digits, dots, underscores and hyphens.");
}

function grants(line: string, before: readonly Grant[] = []): readonly Grant[] {
  const grant = parseGrant(line);
  if ("problem" in grant) throw new CommandError(EXIT.usage, grant.problem);
  return [...before, grant];
}
