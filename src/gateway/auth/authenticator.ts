/**
 * Authenticates gateway requests by bearer token.
 *
 *     Authorization: Bearer gramme_shop_…  ─▶  a ScopeGuard, which limits access to the store
 *                                              to the grants of that token
 *
 * Without a token file, every request gets full access.
 */
import { ExpectedError } from "../../core/base/expected-error.ts";
import type { GrantsView } from "../../core/node/reports/cluster-view.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { BucketSettings } from "../../core/model/buckets/catalogue.ts";
import { type BucketChange, formatGrant } from "../../net/auth/grant.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import {
  AuthorizedBackend,
  AuthorizedRows,
  AuthorizedScanPages,
  assertReadable,
  assertWithinRate,
  throwRejection,
} from "./authorized-backend.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";
import type { TokenFile } from "../../net/auth/token-file.ts";
import type { Token } from "../../net/auth/token.ts";

/**
 * The credential that a route or service requires. With `token`, any valid token is accepted and
 * its grants are checked for each key.
 */
export type AuthRequirement = "none" | "token" | "monitor" | "admin";

/** Restricts a store scope to the caller's permissions. */
export type ScopeGuard = (scope: StoreScope) => StoreScope;

/** The caller sent no token, or an invalid one. */
export class UnauthenticatedError extends ExpectedError {
  override readonly name = "UnauthenticatedError";

  constructor() {
    super("a valid token is required");
  }
}

const BEARER = /^Bearer +(\S+) *$/i;

const ALLOW_ALL: ScopeGuard = (scope) => scope;
export const DENY_ALL: ScopeGuard = () => {
  throw new UnauthenticatedError();
};

export class Authenticator {
  readonly file: TokenFile | undefined;

  constructor(file: TokenFile | undefined) {
    this.file = file;
  }

  /**
   * Returns the guard for an `authorization` header. Throws UnauthenticatedError if the token is
   * missing or invalid, and FORBIDDEN if it lacks the required grant. Both are recorded in the
   * audit log, with the route or method that `client.command` names.
   */
  authenticate(
    authorization: string | undefined,
    requirement: AuthRequirement,
    client: RequestClient,
  ): ScopeGuard {
    if (requirement === "none") {
      // The console signs in through such a route, which tells a valid token from an invalid one.
      if (authorization !== undefined) this.logIn(authorization, client);
      return this.file === undefined ? ALLOW_ALL : DENY_ALL;
    }
    const access = this.access(authorization, client);
    if (access === undefined) return ALLOW_ALL;
    const rejection = requirement === "token" ? undefined : access.checkPermission(requirement);
    if (rejection !== undefined) throw new GrammeError(rejection.code, rejection.detail);
    return guardFor(access);
  }

  /** Returns undefined without a token file. Throws UnauthenticatedError like `authenticate`. */
  access(authorization: string | undefined, client: RequestClient): TokenAccess | undefined {
    if (this.file === undefined) return undefined;
    const token = this.logIn(authorization, client);
    if (token === undefined) throw new UnauthenticatedError();
    return this.file.accessFor(token, { client });
  }

  isUnauthenticated(authorization: string | undefined): boolean {
    return this.file !== undefined && this.#parseToken(authorization) === undefined;
  }

  grantsOf(authorization: string | undefined): GrantsView {
    if (this.file === undefined) {
      return { isTokenRequired: false, grants: ["read *", "write *", "admin"] };
    }
    const grants = this.#parseToken(authorization)?.grants.map(formatGrant) ?? [];
    return { isTokenRequired: true, grants };
  }

  tokenName(authorization: string | undefined): string | undefined {
    return this.#parseToken(authorization)?.name;
  }

  /** Returns the token, or records a failed login. */
  logIn(authorization: string | undefined, client: RequestClient): Token | undefined {
    const token = this.#parseToken(authorization);
    if (token === undefined) this.file?.recordFailedLogin(client, secretOf(authorization));
    return token;
  }

  #parseToken(authorization: string | undefined): Token | undefined {
    return this.file?.find(secretOf(authorization));
  }
}

function secretOf(authorization = ""): string {
  return BEARER.exec(authorization)?.[1] ?? "";
}

/** Returns a guard whose requests also name their client. */
export function withClient(guard: ScopeGuard, client: RequestClient): ScopeGuard {
  return (scope) => guard({ ...scope, client });
}

function guardFor(access: TokenAccess): ScopeGuard {
  return (scope) => ({
    ...scope,
    client: scope.client && { ...scope.client, token: access.tokenName },
    backend: new AuthorizedBackend(scope.backend, access),
    pages: scope.pages && new AuthorizedScanPages(scope.pages, access),
    catalogue: scope.catalogue && authorizedCatalogue(scope, access),
    journals: scope.journals && {
      rows: new AuthorizedRows(scope.journals.rows, access),
      feeds: {
        add: (feed) => {
          assertReadable(access, feed.prefix);
          scope.journals!.feeds.add(feed, access.tokenName);
        },
        resize: (feed, bytes) => scope.journals!.feeds.resize(feed, bytes),
        delete: (feed) => scope.journals!.feeds.delete(feed),
      },
      sharing: {
        rows: scope.journals.rows,
        feeds: scope.journals.feeds,
        tokenName: access.tokenName,
        assertReadable: (prefix) => throwRejection(access.checkPermission("read", prefix)),
      },
    },
  });
}

function authorizedCatalogue(scope: StoreScope, access: TokenAccess): StoreScope["catalogue"] {
  const run = async (request: BucketChange, send: () => Promise<BucketSettings>) => {
    const { catalogue } = scope.admin!.layout();
    // Any token may declare what a bucket has already. Nothing is proposed.
    if (!access.allows("admin") && catalogue.satisfies(request.bucket, request.change)) {
      assertWithinRate(access);
      return { ...catalogue.get(request.bucket) };
    }
    throwRejection(access.checkBucketChange(request, catalogue));
    return send();
  };
  return {
    change: (bucket, change, client) =>
      run({ bucket, change }, () => scope.catalogue!.change(bucket, change, client)),
    declare: (bucket, change, client) =>
      run({ bucket, change, ifEmpty: true }, () =>
        scope.catalogue!.declare(bucket, change, client),
      ),
  };
}
