/**
 * The token file, which lists the valid tokens and their grants. All nodes of a cluster can use the
 * same file. It is reloaded when it changes, so adding or revoking a token needs no restart.
 *
 *     {
 *       "shop": {
 *         "hash": "9f86d0…",
 *         "grants": ["read carts/*", "write carts/*"],
 *         "expires": "2027-01-01T00:00:00.000Z"
 *       }
 *     }
 *
 * The file stores only hashes, so reading it reveals no token. Write access to it grants any
 * access.
 */
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { checkKey } from "../../core/model/keys/key.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import { type ReloadEvent, WatchedFiles } from "../fs/watched-files.ts";
import type { AccessEvent } from "./access-events.ts";
import { type Grant, formatGrant, parseGrant } from "./grant.ts";
import { isTokenName, matchingHash, type Token, tokenName } from "./token.ts";
import { MoveLimiter } from "./move-limiter.ts";
import { RateLimiter } from "./rate-limiter.ts";
import { type AccessOwner, TokenAccess } from "./token-access.ts";

export class TokenFileError extends Error {
  override readonly name = "TokenFileError";
}

/** A request checks the file for changes at most this often. */
const RELOAD_INTERVAL_MS = 1_000;
const HASH = /^[0-9a-f]{64}$/;

/** Receives the reloads of the file, and the failed logins and refusals of its users. */
export type TokenFileListener = (event: ReloadEvent | AccessEvent) => void;

export class TokenFile {
  readonly emit: TokenFileListener;
  readonly rateLimiter: RateLimiter = new RateLimiter();
  readonly moveLimiter: MoveLimiter = new MoveLimiter();
  readonly #file: WatchedFiles<ReadonlyMap<string, Token>>;

  /** Throws TokenFileError if the file is missing or invalid. */
  constructor(path: string, emit: TokenFileListener = () => {}) {
    this.emit = emit;
    const load = (): ReadonlyMap<string, Token> => readTokens(path);
    this.#file = new WatchedFiles({
      subject: "tokens",
      paths: [path],
      load,
      summarize,
      onReload: emit,
    });
  }

  /** Returns the token with the `hash` of this secret, or undefined if it is unknown or expired. */
  find(secret: string): Token | undefined {
    const token = this.#file.get(RELOAD_INTERVAL_MS).get(tokenName(secret) ?? "");
    const hash = token && matchingHash(token, secret);
    if (token === undefined || hash === undefined) return undefined;
    return (token.expiresMs ?? Infinity) > Date.now() ? { ...token, hash } : undefined;
  }

  /** The handshake calls this instead of the constructor, so clients do not load the checks. */
  accessFor(token: Token, owner: AccessOwner): TokenAccess {
    return new TokenAccess(this, token, owner);
  }

  /** Returns the token with its current grants, or undefined if it has expired or was revoked. */
  revalidate({ name, hash }: Token): Token | undefined {
    const token = this.#file.get(RELOAD_INTERVAL_MS).get(name);
    if (token === undefined || (token.hash !== hash && token.secondHash !== hash)) return undefined;
    return token.expiresMs === undefined || token.expiresMs > Date.now() ? token : undefined;
  }

  /** Names a token only if the file has it, because the rest of `secret` may be any password. */
  recordFailedLogin({ protocol, address }: RequestClient, secret: string): void {
    const token = this.#file.get(RELOAD_INTERVAL_MS).get(tokenName(secret) ?? "");
    this.emit({ kind: "login-failed", protocol, address, problem: loginProblem(token, secret) });
  }

  /** Reloads the file now if it has changed. */
  check(): void {
    this.#file.get();
  }
}

function loginProblem(token: Token | undefined, secret: string): string {
  if (token === undefined) return secret === "" ? "it has no token" : "its token is unknown";
  if (!matchingHash(token, secret)) return `its secret is not that of token ${token.name}`;
  const isExpired = (token.expiresMs ?? Infinity) <= Date.now();
  // Only Redis clients send a user name.
  return `token ${token.name} ${isExpired ? "has expired" : "does not match the user name"}`;
}

function summarize(next: ReadonlyMap<string, Token>, previous: ReadonlyMap<string, Token>): string {
  const changes = [...new Set([...previous.keys(), ...next.keys()])].flatMap((name) => {
    if (!next.has(name)) return `${name} was revoked`;
    if (!previous.has(name)) return `${name} was added`;
    return isDeepStrictEqual(next.get(name), previous.get(name)) ? [] : `${name} was changed`;
  });
  return changes.join(", ") || "no token has changed";
}

/** Returns an empty map if the file does not exist. */
export function readTokensIfPresent(path: string): ReadonlyMap<string, Token> {
  try {
    return readTokens(path);
  } catch (error) {
    if ((error as TokenFileError).cause === "ENOENT") return new Map();
    throw error;
  }
}

/** Replaces the file atomically. Only the file's owner can read it. */
export function writeTokens(path: string, tokens: Iterable<Token>): void {
  const document = Object.fromEntries(
    [...tokens].map(({ name, hash, secondHash, grants, expiresMs, rate, bucket }) => {
      const expires = expiresMs === undefined ? {} : { expires: new Date(expiresMs).toISOString() };
      return [
        name,
        { hash, secondHash, grants: grants.map(formatGrant), ...expires, rate, bucket },
      ];
    }),
  );
  const next = `${path}.next`;
  writeFileSync(next, `${JSON.stringify(document, null, 2)}\n`, { mode: 0o600 });
  renameSync(next, path);
}

function readTokens(path: string): ReadonlyMap<string, Token> {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw unreadableError(path, error);
  }
  let document: unknown;
  try {
    document = JSON.parse(text);
  } catch {
    const lines = text.slice(0, syntaxErrorOffset(text)).split("\n");
    const position = `line ${lines.length}, column ${lines.at(-1)!.length + 1}`;
    throw new TokenFileError(`${path} is not valid JSON at ${position}`);
  }
  if (typeof document !== "object" || document === null || Array.isArray(document)) {
    throw new TokenFileError(
      `${path} must contain a JSON object that maps token names to their entries; create ` +
        "the file with gramme tokens create",
    );
  }
  const tokens = Object.entries(document).map(([name, entry]) => parseToken(path, name, entry));
  return new Map(tokens.map((token) => [token.name, token]));
}

/**
 * Finds the first syntax error by binary search. The message of `JSON.parse` does not always have a
 * position, and it may quote a secret that was pasted into the file.
 */
function syntaxErrorOffset(text: string): number {
  let [low, high] = [0, text.length];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (isJsonPrefix(text.slice(0, middle))) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Returns whether the text is valid JSON, or is invalid only because it ends too early. */
function isJsonPrefix(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch (error) {
    const { message } = error as SyntaxError;
    return message.startsWith("Unexpected end") || message.includes(`at position ${text.length}`);
  }
}

function parseToken(path: string, name: string, entry: unknown): Token {
  const fail = (problem: string): never => {
    throw new TokenFileError(`${path}: ${JSON.stringify(name)} ${problem}`);
  };
  if (!isTokenName(name)) {
    return fail("is not a valid token name: use 1 to 64 letters, digits, dots and hyphens");
  }
  if (typeof entry !== "object" || entry === null) return fail("must be an object");
  const { hash, secondHash, grants, expires, rate, bucket, ...others } = entry as {
    readonly [field: string]: unknown;
  };
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) return fail(`has an unknown field ${unknown}`);
  if (!isHash(hash)) return fail("must have a hash of 64 hex digits");
  if (secondHash !== undefined && !isHash(secondHash)) {
    return fail("must have a secondHash of 64 hex digits, or none");
  }
  if (!Array.isArray(grants)) return fail("must have a list of grants");
  const read = grants.map((scope): Grant => {
    const grant = parseGrant(String(scope));
    return "problem" in grant ? fail(`has an invalid grant: ${grant.problem}`) : grant;
  });
  const expiresMs = expires === undefined ? undefined : Date.parse(`${expires as string}`);
  if (Number.isNaN(expiresMs)) return fail("has an invalid date in the field expires");
  const isBucket = typeof bucket === "string" && checkKey(bucket, "any") === undefined;
  if (bucket !== undefined && !isBucket) return fail("has an invalid name in the field bucket");
  const optional = { ...(secondHash && { secondHash }), ...(isBucket && { bucket }) };
  const token = { name, hash, grants: read, expiresMs, ...optional };
  if (rate === undefined) return token;
  return typeof rate === "number" && rate >= 1
    ? { ...token, rate }
    : fail("must have a rate of at least 1");
}

function isHash(value: unknown): value is string {
  return typeof value === "string" && HASH.test(value);
}

function unreadableError(path: string, error: unknown): TokenFileError {
  const { code = "", message } = error as NodeJS.ErrnoException;
  // The system's message usually ends with the path, which would then appear twice.
  const reason = message.replace(/, \w+ '.*'$/, "");
  return new TokenFileError(`cannot read ${path}: ${reason}`, { cause: code });
}
