/**
 * Wrappers that enforce a token's grants and rate limit. A forbidden request is rejected before any
 * replica is contacted. The token is checked on every request, so revocation also affects wrappers
 * that already exist.
 */
import type { ScanPages } from "../../client/api/scan.ts";
import type { RequestBackend, OutcomeCallback } from "../../client/request/backend.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { KeyPage, KeyPageQuery } from "../../client/scan/key-pages.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { allows, requiredPermissions } from "./grant.ts";
import type { TokenFile } from "./token-file.ts";
import type { Token } from "./token.ts";

/** The id of a rejected request. The wrapped backend never uses it. */
const REJECTED_ID = -1;

export class AuthorizedBackend implements RequestBackend {
  readonly #backend: RequestBackend;
  readonly #file: TokenFile;
  readonly #token: Token;

  constructor(backend: RequestBackend, file: TokenFile, token: Token) {
    this.#backend = backend;
    this.#file = file;
    this.#token = token;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const rejection = this.#rejectionFor(request);
    if (rejection === undefined) return this.#backend.submit(request, settle);
    queueMicrotask(() => settle(rejection));
    return REJECTED_ID;
  }

  cancel(id: number): void {
    if (id !== REJECTED_ID) this.#backend.cancel(id);
  }

  /** Does nothing, because the wrapped backend is shared with other callers. */
  close(): Promise<void> {
    return Promise.resolve();
  }

  #rejectionFor({ operation, key }: ClientRequest): CallFailure | undefined {
    const token = this.#file.revalidate(this.#token);
    const { name } = this.#token;
    if (token === undefined) return failed("FORBIDDEN", formatInvalidToken(this.#token));
    const permission = requiredPermissions(operation).find(
      (each) => !allows(token.grants, each, key),
    );
    if (permission === undefined) {
      return this.#file.rateLimiter.tryAcquire(token, performance.now());
    }
    return failed(
      "FORBIDDEN",
      `token ${name} does not have ${permission} permission for this key; use a token ` +
        "whose --allow grants cover it",
    );
  }
}

/**
 * Allows a key listing only if the token may read the whole prefix. Listings are never filtered.
 */

export class AuthorizedScanPages implements ScanPages {
  readonly #pages: ScanPages;
  readonly #file: TokenFile;
  readonly #token: Token;

  constructor(pages: ScanPages, file: TokenFile, token: Token) {
    this.#pages = pages;
    this.#file = file;
    this.#token = token;
  }

  async page(request: KeyPageQuery): Promise<KeyPage> {
    const { bucket, prefix = "" } = request;
    assertReadable(this.#file, this.#token, `${bucket}/${prefix}`);
    return this.#pages.page(request);
  }

  cursorAt(key: Key): number {
    return this.#pages.cursorAt(key);
  }
}

/**
 * Throws unless the token may read every key with this prefix. The check counts as one request
 * toward the rate limit.
 */
export function assertReadable(file: TokenFile, presented: Token, prefix: string): void {
  const token = file.revalidate(presented);
  if (token === undefined) throw new GrammeError("FORBIDDEN", formatInvalidToken(presented));
  if (!allows(token.grants, "read", prefix)) {
    const problem =
      `token ${presented.name} may not read all keys with this prefix; use a prefix that ` +
      "its read grants cover";
    throw new GrammeError("FORBIDDEN", problem);
  }
  const {
    code,
    detail = "",
    retryAfterMs = 0,
  } = file.rateLimiter.tryAcquire(token, performance.now()) ?? {};
  if (code !== undefined) throw new GrammeError(code, detail, { retryable: true, retryAfterMs });
}

/** Returns the error text for a token that is no longer valid. */
export function formatInvalidToken({ name }: Token): string {
  return `token ${name} has expired or was revoked; create a new one with gramme tokens create`;
}
