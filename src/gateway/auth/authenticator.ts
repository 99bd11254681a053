/**
 * Who may come in by a door for many, and how far.
 *
 *     Authorization: Bearer gramme_shop_…  ─▶  a pass: the way to what is stored, as his token
 *                                              allows it
 *
 * Without a file of tokens nobody is asked, and everybody has the same pass.
 */
import type { StoreScope } from "../../client/api/bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { AuthorizedBackend, AuthorizedScanPages, assertReadable } from "./authorized-backend.ts";
import { allows } from "./grant.ts";
import type { TokenFile } from "./token-file.ts";
import type { Token } from "./token.ts";

/**
 * What somebody must show for a request to be looked at. With a `token` it is seen at each key what
 * that allows.
 */
export type AuthRequirement = "none" | "token" | "admin";

/** The way to what is stored, made as narrow as it is for somebody. */
export type ScopeGuard = (scope: StoreScope) => StoreScope;

/** Whoever asks has shown no token, or none that is good. */
export class UnauthenticatedError extends Error {
  override readonly name = "UnauthenticatedError";

  constructor() {
    super("this needs a token that is good here");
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
   * For what the header `authorization` says. Throws an UnauthenticatedError, or a FORBIDDEN for somebody
   * who is known and no operator.
   */
  authenticate(authorization: string | undefined, requirement: AuthRequirement): ScopeGuard {
    const { file } = this;
    if (file === undefined) return ALLOW_ALL;
    if (requirement === "none") return DENY_ALL;
    const token = this.#parseToken(authorization);
    if (token === undefined) throw new UnauthenticatedError();
    if (requirement === "admin" && !allows(token.grants, "admin", "")) {
      throw new GrammeError("FORBIDDEN", `the token ${token.name} is not one for admin`);
    }
    return guardFor(file, token);
  }

  isUnauthenticated(authorization: string | undefined): boolean {
    return this.file !== undefined && this.#parseToken(authorization) === undefined;
  }

  #parseToken(authorization = ""): Token | undefined {
    return this.file?.find(BEARER.exec(authorization)?.[1] ?? "");
  }
}

function guardFor(file: TokenFile, token: Token): ScopeGuard {
  return (scope) => ({
    ...scope,
    backend: new AuthorizedBackend(scope.backend, file, token),
    pages: scope.pages && new AuthorizedScanPages(scope.pages, file, token),
    // Each key is read before it is told: a token that is taken back ends a watch there.
    changeFeed: scope.changeFeed && {
      listen: (prefix, listener) => {
        assertReadable(file, token, prefix);
        return scope.changeFeed!.listen(prefix, listener);
      },
    },
  });
}
