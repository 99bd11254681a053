/**
 * The file in which a node finds who may do what. The same file serves all nodes of a cluster; it
 * is read again when it has changed, so nobody is restarted for a new token or for one that was
 * lost.
 *
 *     {
 *       "shop": {
 *         "hash": "9f86d0…",
 *         "grants": ["read carts/*", "write carts/*"],
 *         "expires": "2027-01-01T00:00:00.000Z"
 *       }
 *     }
 *
 * Who can read it learns no token. Who can write it lets in whom he likes.
 */
import { readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { type Grant, formatGrant, parseGrant } from "./grant.ts";
import { matchesToken, isTokenName, type Token, tokenName } from "./token.ts";
import { RateLimiter } from "./rate-limiter.ts";

export class TokenFileError extends Error {
  override readonly name = "TokenFileError";
}

/** It is looked at again after so long, when somebody comes. */
const RELOAD_INTERVAL_MS = 1_000;
const HASH = /^[0-9a-f]{64}$/;

export class TokenFile {
  readonly rateLimiter: RateLimiter = new RateLimiter();
  readonly #path: string;
  #tokens: ReadonlyMap<string, Token>;
  #modifiedAt: number;
  #checkedAt: number = performance.now();
  readonly #onReloadError: (problem: string) => void;
  /** Why the last change of it does not count; undefined when it does. */
  #problem: string | undefined = undefined;

  /**
   * Throws a TokenFileError when it is not there, or is none. `onRefused` hears why a later change
   * of it does not count.
   */
  constructor(path: string, onReloadError: (problem: string) => void = () => {}) {
    this.#path = path;
    this.#onReloadError = onReloadError;
    this.#modifiedAt = modifiedTime(path);
    this.#tokens = readTokens(path);
  }

  /** Whose word this is; undefined for a stranger, and for one whose time is over. */
  find(secret: string): Token | undefined {
    this.#reloadIfChanged();
    const token = this.#tokens.get(tokenName(secret) ?? "");
    if (token === undefined || !matchesToken(token, secret)) return undefined;
    return (token.expiresMs ?? Infinity) > Date.now() ? token : undefined;
  }

  /** Whether the token that somebody came with is still good, with what it allows now. */
  revalidate({ name, hash }: Token): Token | undefined {
    this.#reloadIfChanged();
    const token = this.#tokens.get(name);
    const isSame = token?.hash === hash && (token.expiresMs ?? Infinity) > Date.now();
    return isSame ? token : undefined;
  }

  /** A file that is half written or wrong shuts nobody out: what was there before still holds. */
  #reloadIfChanged(): void {
    const now = performance.now();
    if (now - this.#checkedAt < RELOAD_INTERVAL_MS) return;
    this.#checkedAt = now;
    try {
      const modifiedAt = modifiedTime(this.#path);
      if (modifiedAt === this.#modifiedAt) return;
      this.#tokens = readTokens(this.#path);
      this.#modifiedAt = modifiedAt;
      this.#problem = undefined;
    } catch (error) {
      if (!(error instanceof TokenFileError)) throw error;
      if (error.message !== this.#problem) this.#onReloadError(error.message);
      this.#problem = error.message;
    }
  }
}

/** Nothing when the file is not there yet. */
export function readTokensIfPresent(path: string): ReadonlyMap<string, Token> {
  try {
    return readTokens(path);
  } catch (error) {
    if ((error as TokenFileError).cause === "ENOENT") return new Map();
    throw error;
  }
}

/** Whole or not at all, and for its owner alone. */
export function writeTokens(path: string, tokens: Iterable<Token>): void {
  const document = Object.fromEntries(
    [...tokens].map(({ name, hash, grants, expiresMs, rate }) => {
      const expires = expiresMs === undefined ? {} : { expires: new Date(expiresMs).toISOString() };
      return [name, { hash, grants: grants.map(formatGrant), ...expires, rate }];
    }),
  );
  const next = `${path}.next`;
  writeFileSync(next, `${JSON.stringify(document, null, 2)}\n`, { mode: 0o600 });
  renameSync(next, path);
}

function modifiedTime(path: string): number {
  try {
    return statSync(path).mtimeMs;
  } catch (error) {
    throw unreadableError(path, error);
  }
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
    throw new TokenFileError(`${path} is no JSON document`);
  }
  if (typeof document !== "object" || document === null || Array.isArray(document)) {
    throw new TokenFileError(`${path} must hold an object with a field for each token`);
  }
  const tokens = Object.entries(document).map(([name, entry]) => parseToken(path, name, entry));
  return new Map(tokens.map((token) => [token.name, token]));
}

function parseToken(path: string, name: string, entry: unknown): Token {
  const fail = (problem: string): never => {
    throw new TokenFileError(`${path}: ${JSON.stringify(name)} ${problem}`);
  };
  if (!isTokenName(name)) return fail("is no name: letters, digits, dots and hyphens, at most 64");
  if (typeof entry !== "object" || entry === null) return fail("must be an object");
  const { hash, grants, expires, rate, ...others } = entry as { readonly [field: string]: unknown };
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) return fail(`has a field ${unknown}, which there is not`);
  if (typeof hash !== "string" || !HASH.test(hash)) return fail("needs a hash of 64 hex digits");
  if (!Array.isArray(grants)) return fail("needs a list of grants");
  const read = grants.map((scope): Grant => {
    const grant = parseGrant(String(scope));
    return "problem" in grant ? fail(`has a wrong grant: ${grant.problem}`) : grant;
  });
  const expiresMs = expires === undefined ? undefined : Date.parse(`${expires as string}`);
  if (Number.isNaN(expiresMs)) return fail("expires at no time that can be read");
  const token = { name, hash, grants: read, expiresMs };
  if (rate === undefined) return token;
  return typeof rate === "number" && rate >= 1 ? { ...token, rate } : fail("has a rate below 1");
}

function unreadableError(path: string, error: unknown): TokenFileError {
  const { code = "", message } = error as NodeJS.ErrnoException;
  return new TokenFileError(`${path} cannot be read: ${message}`, { cause: code });
}
