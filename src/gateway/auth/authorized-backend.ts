/**
 * Wrappers that enforce a token's grants and rate limit. A forbidden request is rejected before any
 * replica is contacted. The token is checked on every request, so revocation also affects wrappers
 * that already exist.
 */
import type { ScanPages } from "../../client/api/scan.ts";
import type { RequestBackend, OutcomeCallback } from "../../client/request/backend.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { KeyPage, KeyPageQuery } from "../../client/scan/key-pages.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Failed } from "../../core/protocol/outcomes.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { BulkRequestBody } from "../../core/wire/bulk-codec.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";
import { checkBulkPermission } from "../../server/admin/bulk-permissions.ts";

/** The id of a rejected request. The wrapped backend never uses it. */
const REJECTED_ID = -1;

export class AuthorizedBackend implements RequestBackend {
  readonly #backend: RequestBackend;
  readonly #access: TokenAccess;

  constructor(backend: RequestBackend, access: TokenAccess) {
    this.#backend = backend;
    this.#access = access;
  }

  submit(request: ClientRequest, settle: OutcomeCallback, client?: RequestClient): number {
    const rejection = this.#access.checkRequest(request, this.layout()?.catalogue);
    if (rejection === undefined) return this.#backend.submit(request, settle, client);
    queueMicrotask(() => settle({ ...rejection, isFinal: true }));
    return REJECTED_ID;
  }

  async mayRead(prefix: string): Promise<boolean> {
    return this.#access.allows("read", prefix);
  }

  wallMs(): number | undefined {
    return this.#backend.wallMs?.();
  }

  layout(): Layout | undefined {
    return this.#backend.layout?.();
  }

  cancel(id: number): void {
    if (id !== REJECTED_ID) this.#backend.cancel(id);
  }

  /** Does nothing, because the wrapped backend is shared with other callers. */
  close(): Promise<void> {
    return Promise.resolve();
  }
}

/**
 * Allows a key listing only if the token may read the whole prefix. Listings are never filtered.
 */
export class AuthorizedScanPages implements ScanPages {
  readonly #pages: ScanPages;
  readonly #access: TokenAccess;

  constructor(pages: ScanPages, access: TokenAccess) {
    this.#pages = pages;
    this.#access = access;
  }

  async page(request: KeyPageQuery): Promise<KeyPage> {
    assertReadable(this.#access, request.prefix ?? `${request.bucket}/`);
    return this.#pages.page(request);
  }
}

/**
 * Checks the requests of indexes and change feeds. Those of a feed do not count toward the rate
 * limit. A feed makes some every second, so it ends soon after its token is revoked.
 */
export class AuthorizedRows implements RowBackend {
  readonly #rows: RowBackend;
  readonly #access: TokenAccess;

  constructor(rows: RowBackend, access: TokenAccess) {
    this.#rows = rows;
    this.#access = access;
  }

  get region(): string {
    return this.#rows.region ?? "";
  }

  layout(): Layout {
    return this.#rows.layout();
  }

  async copy(
    node: NodeId,
    request: BulkRequestBody,
    timeoutMs?: number,
  ): ReturnType<RowBackend["copy"]> {
    throwRejection(checkBulkPermission(this.#access, request));
    if (request.kind === "index-request") assertWithinRate(this.#access);
    return this.#rows.copy(node, request, timeoutMs);
  }
}

/**
 * Throws unless the token may read every key with this prefix. The check counts as one request
 * toward the rate limit.
 */
export function assertReadable(access: TokenAccess, prefix: string): void {
  throwRejection(access.checkPermission("read", prefix) ?? access.checkRate());
}

/** Counts one request toward the rate limit, and throws if the token exceeds it. */
export function assertWithinRate(access: TokenAccess): void {
  throwRejection(access.checkRate());
}

export function throwRejection(rejection: Failed | undefined): void {
  if (rejection === undefined) return;
  const { code, detail, retryAfterMs } = rejection;
  throw new GrammeError(
    code,
    detail,
    code === "OVERLOADED" ? { retryable: true, retryAfterMs } : {},
  );
}
