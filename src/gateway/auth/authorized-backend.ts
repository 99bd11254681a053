/**
 * The door as somebody sees it who may not do everything: what his token does not allow is refused
 * before anybody is asked. A token that is taken back closes it at once.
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

/** No request of the door behind it has this number. */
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

  /** The door behind it is everybody's. */
  close(): Promise<void> {
    return Promise.resolve();
  }

  #rejectionFor({ operation, key }: ClientRequest): CallFailure | undefined {
    const token = this.#file.revalidate(this.#token);
    const { name } = this.#token;
    if (token === undefined) return failed("FORBIDDEN", `the token ${name} is not good any more`);
    const permission = requiredPermissions(operation).find(
      (each) => !allows(token.grants, each, key),
    );
    if (permission === undefined) {
      return this.#file.rateLimiter.tryAcquire(token, performance.now());
    }
    return failed("FORBIDDEN", `the token ${name} does not allow to ${permission} this key`);
  }
}

/** Lists of keys as somebody sees them who may not read everything: all of a list, or none. */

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

/** Throws unless all keys that begin so may be read. It counts as a request. */
export function assertReadable(file: TokenFile, presented: Token, prefix: string): void {
  const token = file.revalidate(presented);
  if (token === undefined || !allows(token.grants, "read", prefix)) {
    const problem = `the token ${presented.name} does not allow to read all of these keys`;
    throw new GrammeError("FORBIDDEN", problem);
  }
  const {
    code,
    detail = "",
    retryAfterMs = 0,
  } = file.rateLimiter.tryAcquire(token, performance.now()) ?? {};
  if (code !== undefined) throw new GrammeError(code, detail, { retryable: true, retryAfterMs });
}
