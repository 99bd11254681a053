/**
 * Flag parsers, and the flags that several commands share.
 *
 * An invalid value is rejected before any request is sent, with exit code 2 and a message that
 * names the flag, the value and the reason. Many flags can also be set with a GRAMME_… environment
 * variable; the flag takes precedence.
 */
import { readFileSync } from "node:fs";
import { Option, type Command, InvalidArgumentError } from "commander";
import type { Level } from "../../core/protocol/requests.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { DURATION, formatQuantity, parseQuantity } from "../../server/config/quantity.ts";
import { CommandError, EXIT } from "./exit-codes.ts";
import { rejectFlags } from "./ignored-input.ts";
import { isNamedLevel, NAMED_LEVELS_TEXT } from "../../core/model/buckets/level.ts";

export const BASE_PORT_DEFAULT = 7400;
export const NODE_DEFAULT: string = `127.0.0.1:${BASE_PORT_DEFAULT}`;

/** Returns a parser for an integer from `min` to `max`. */
export function integerIn(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^[0-9]+$/.test(text) ? Number(text) : NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected an integer from ${min} to ${max}.`);
  };
}

export function numberIn(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^[0-9]*\.?[0-9]+$/.test(text) ? Number(text) : NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a number from ${min} to ${max}.`);
  };
}

export interface DurationRange {
  readonly minMs: number;
  readonly maxMs: number;
  readonly defaultMs?: number | undefined;
  /** Also accepts a plain number as milliseconds, where it would not be mistaken for seconds. */
  readonly isUnitOptional?: true;
}

export const TIMEOUT_RANGE: DurationRange = { minMs: 1, maxMs: 600_000, isUnitOptional: true };
/** A timer cannot wait for more than 24 days. */
export const WAIT_RANGE: DurationRange = { ...TIMEOUT_RANGE, maxMs: 24 * 86_400_000 };

/** Returns the option `FLAG <time>`. It takes the same units as a setting, and yields ms. */
export function durationOption(flag: string, description: string, range: DurationRange): Option {
  const { minMs, maxMs, defaultMs, isUnitOptional } = range;
  const format = (ms: number): string => formatQuantity(ms, DURATION).replace(" ", "");
  const option = new Option(`${flag} <time>`, description).argParser((text) => {
    const ms = parseQuantity(isUnitOptional && /^\d+$/.test(text) ? `${text}ms` : text, DURATION);
    if (ms !== undefined && ms >= minMs && ms <= maxMs) return ms;
    const expected = `a duration from ${format(minMs)} to ${format(maxMs)}`;
    throw new InvalidArgumentError(`Expected ${expected}, with the unit ms, s, min, h or d.`);
  });
  return defaultMs === undefined ? option : option.default(defaultMs, format(defaultMs));
}

/** Parses a replica count: a number, or a level that adapts to the replication factor. */
export function parseLevel(text: string): Exclude<Level, "default"> {
  if (isNamedLevel(text)) return text;
  if (/^[0-9]{1,2}$/.test(text) && Number(text) >= 1 && Number(text) <= 16) return Number(text);
  throw new InvalidArgumentError(`Expected ${NAMED_LEVELS_TEXT}, or a number from 1 to 16.`);
}

/** Parses addresses from a flag that is repeated or has a comma-separated list. */
function parseAddresses(text: string, before: readonly string[] | undefined): readonly string[] {
  const added = text.split(",").map((part) => part.trim());
  for (const address of added) assertDialable(address);
  return [...(before ?? []), ...added];
}

/** Rejects an address that is malformed or has port 0. */
export function assertDialable(address: string): void {
  const parsed = parseAddress(address);
  if ("problem" in parsed) throw new InvalidArgumentError(`${capitalize(parsed.problem)}.`);
  if (parsed.port === 0) throw new InvalidArgumentError("Cannot connect to port 0.");
}

/** The flags of every command that connects to a cluster. */
export interface ClusterFlags extends TlsFlags {
  readonly node?: readonly string[];
  readonly dataDir?: string;
  readonly timeout?: number;
  readonly tokenFile?: string;
  readonly json?: true;
}

/** The flags of a command that sets a default for `--timeout`. */
export interface AdminFlags extends ClusterFlags {
  readonly timeout: number;
}

const ADMIN_TIMEOUT_MS = 1_000;
export const CONNECTION_GROUP = "Connection options:";

/** `--data-dir` ignores GRAMME_DATA_DIR, which names the directory of a server in its container. */
export function clusterFlags(command: Command, timeoutHelp?: string, timeoutMs?: number): Command {
  const dataDir = new Option("--data-dir <path>", "embedded store to use instead of a node");
  networkFlags(command, timeoutHelp, timeoutMs).addOption(dataDir.helpGroup(CONNECTION_GROUP));
  return command.hook("preAction", () => {
    if (command.getOptionValue("dataDir") === undefined) return;
    const unused = ["--node", "--token-file", "--tls-ca", "--tls-cert", "--tls-key"];
    rejectFlags(command, unused, "has no effect with --data-dir");
  });
}

/** Cluster flags for a command that cannot use an embedded store. */
export function networkFlags(
  command: Command,
  timeoutHelp = "request timeout (default: the node's request timeout)",
  timeoutMs?: number,
): Command {
  const nodeHelp = `node to connect to; repeatable (default: ${NODE_DEFAULT})`;
  const options = [
    new Option("-n, --node <host:port>", nodeHelp).env("GRAMME_NODE").argParser(parseAddresses),
    durationOption("-t, --timeout", timeoutHelp, { ...TIMEOUT_RANGE, defaultMs: timeoutMs }).env(
      "GRAMME_TIMEOUT",
    ),
    new Option("--token-file <file>", "file with an access token; or set GRAMME_TOKEN").env(
      "GRAMME_TOKEN_FILE",
    ),
    new Option("--tls-ca <file>", "trusted CA certificates; enables TLS").env("GRAMME_TLS_CA"),
    new Option("--tls-cert <file>", "client certificate").env("GRAMME_TLS_CERT"),
    new Option("--tls-key <file>", "private key of the client certificate").env("GRAMME_TLS_KEY"),
  ];
  jsonFlag(command);
  for (const option of options) command.addOption(option.helpGroup(CONNECTION_GROUP));
  return command;
}

/** Cluster flags for a command that queries nodes individually. */
export function adminFlags(command: Command, timeoutMs: number = ADMIN_TIMEOUT_MS): Command {
  return clusterFlags(command, "time to wait for each node", timeoutMs);
}

export function jsonFlag(command: Command): Command {
  return command.option("--json", "print JSON");
}

export function nodesOf(flags: ClusterFlags): readonly string[] {
  return flags.node ?? [NODE_DEFAULT];
}

/** Returns the access token. It has no flag of its own, because other users can list arguments. */
export function tokenOf({ tokenFile }: ClusterFlags): string | undefined {
  if (tokenFile === undefined) return process.env["GRAMME_TOKEN"]?.trim() || undefined;
  try {
    return readFileSync(tokenFile, "utf8").trim();
  } catch (error) {
    // The path is not shown, because it may be a token that was passed by mistake.
    const problem = `--token-file: cannot read the file: ${(error as NodeJS.ErrnoException).code!}`;
    throw new CommandError(EXIT.usage, problem, "pass the path of a file that contains the token");
  }
}

/** Appends examples to a command's help. */
export function addExamples(
  command: Command,
  lines: readonly (readonly [string, string])[],
): Command {
  const text = lines.map(([example, description]) => `  $ ${example}  ${description}`.trimEnd());
  return command.addHelpText("after", `\nExamples:\n${text.join("\n")}`);
}

/** Capitalizes the first letter, to turn a clause into a sentence. */
export function capitalize(text: string): string {
  return `${text.slice(0, 1).toUpperCase()}${text.slice(1)}`;
}

/** The TLS flags, which can also be set through environment variables. */

export interface TlsFlags {
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
}

/** Returns undefined if no TLS flag is set, which selects plain TCP. */
export function tlsOf({ tlsCert, tlsKey, tlsCa }: TlsFlags): TlsFiles | undefined {
  if (tlsCert === undefined && tlsKey === undefined && tlsCa === undefined) return undefined;
  if (tlsCa === undefined) {
    throw new CommandError(
      EXIT.usage,
      "--tls-cert and --tls-key require --tls-ca",
      "set --tls-ca to the file with the trusted CA certificates",
    );
  }
  if (tlsCert === undefined && tlsKey === undefined) return { ca: tlsCa };
  if (tlsCert !== undefined && tlsKey !== undefined) {
    return { ca: tlsCa, cert: tlsCert, key: tlsKey };
  }
  const problem = "--tls-cert and --tls-key must be used together";
  throw new CommandError(EXIT.usage, problem, "set both flags, or neither");
}

/** Returns a copy without the fields that are undefined. */
export function omitUndefined<T extends object>(fields: {
  [Field in keyof T]: T[Field] | undefined;
}): T {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined),
  ) as unknown as T;
}
