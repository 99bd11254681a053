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
import { isToken, isTokenName, type Token, tokenName } from "./token.ts";
import { Rates } from "./rates.ts";

export class TokenFileError extends Error {
  override readonly name = "TokenFileError";
}

/** It is looked at again after so long, when somebody comes. */
const LOOK_AGAIN_MS = 1_000;
const HASH = /^[0-9a-f]{64}$/;

export class TokenFile {
  readonly rates: Rates = new Rates();
  readonly #path: string;
  #tokens: ReadonlyMap<string, Token>;
  #changedAt: number;
  #lookedAt: number = performance.now();
  readonly #onRefused: (problem: string) => void;
  /** Why the last change of it does not count; undefined when it does. */
  #problem: string | undefined = undefined;

  /**
   * Throws a TokenFileError when it is not there, or is none. `onRefused` hears why a later change
   * of it does not count.
   */
  constructor(path: string, onRefused: (problem: string) => void = () => {}) {
    this.#path = path;
    this.#onRefused = onRefused;
    this.#changedAt = changeOf(path);
    this.#tokens = readTokens(path);
  }

  /** Whose word this is; undefined for a stranger, and for one whose time is over. */
  find(word: string): Token | undefined {
    this.#lookAgain();
    const token = this.#tokens.get(tokenName(word) ?? "");
    if (token === undefined || !isToken(token, word)) return undefined;
    return (token.expiresMs ?? Infinity) > Date.now() ? token : undefined;
  }

  /** Whether the token that somebody came with is still good, with what it allows now. */
  renewed({ name, hash }: Token): Token | undefined {
    this.#lookAgain();
    const token = this.#tokens.get(name);
    const isSame = token?.hash === hash && (token.expiresMs ?? Infinity) > Date.now();
    return isSame ? token : undefined;
  }

  /** A file that is half written or wrong shuts nobody out: what was there before still holds. */
  #lookAgain(): void {
    const now = performance.now();
    if (now - this.#lookedAt < LOOK_AGAIN_MS) return;
    this.#lookedAt = now;
    try {
      const changedAt = changeOf(this.#path);
      if (changedAt === this.#changedAt) return;
      this.#tokens = readTokens(this.#path);
      this.#changedAt = changedAt;
      this.#problem = undefined;
    } catch (error) {
      if (!(error instanceof TokenFileError)) throw error;
      if (error.message !== this.#problem) this.#onRefused(error.message);
      this.#problem = error.message;
    }
  }
}

/** Nothing when the file is not there yet. */
export function tokensIn(path: string): ReadonlyMap<string, Token> {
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

function changeOf(path: string): number {
  try {
    return statSync(path).mtimeMs;
  } catch (error) {
    throw unreadable(path, error);
  }
}

function readTokens(path: string): ReadonlyMap<string, Token> {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw unreadable(path, error);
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
  const tokens = Object.entries(document).map(([name, told]) => tokenIn(path, name, told));
  return new Map(tokens.map((token) => [token.name, token]));
}

function tokenIn(path: string, name: string, told: unknown): Token {
  const wrong = (problem: string): never => {
    throw new TokenFileError(`${path}: ${JSON.stringify(name)} ${problem}`);
  };
  if (!isTokenName(name)) return wrong("is no name: letters, digits, dots and hyphens, at most 64");
  if (typeof told !== "object" || told === null) return wrong("must be an object");
  const { hash, grants, expires, rate, ...others } = told as { readonly [field: string]: unknown };
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) return wrong(`has a field ${unknown}, which there is not`);
  if (typeof hash !== "string" || !HASH.test(hash)) return wrong("needs a hash of 64 hex digits");
  if (!Array.isArray(grants)) return wrong("needs a list of grants");
  const read = grants.map((line): Grant => {
    const grant = parseGrant(String(line));
    return "problem" in grant ? wrong(`has a wrong grant: ${grant.problem}`) : grant;
  });
  const expiresMs = expires === undefined ? undefined : Date.parse(`${expires as string}`);
  if (Number.isNaN(expiresMs)) return wrong("expires at no time that can be read");
  const token = { name, hash, grants: read, expiresMs };
  if (rate === undefined) return token;
  return typeof rate === "number" && rate >= 1 ? { ...token, rate } : wrong("has a rate below 1");
}

function unreadable(path: string, error: unknown): TokenFileError {
  const { code = "", message } = error as NodeJS.ErrnoException;
  return new TokenFileError(`${path} cannot be read: ${message}`, { cause: code });
}
