/**
 * The authorization checks of every port. Each check uses the current state of the token, so
 * revocation, expiry and changed grants apply to open connections.
 */
import { plainKeyOf } from "../../core/model/ring/key.ts";
import { prefixSubject } from "../../core/model/ring/tuple.ts";
import { decodeBatch } from "../../core/protocol/atomic-batch.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { allows, formatGrant, type Grant, type Permission, requiredPermissions } from "./grant.ts";
import type { TokenFile } from "./token-file.ts";
import type { Token } from "./token.ts";

/** The access of a client that presented a valid token. A check returns undefined to allow. */
export class TokenAccess {
  readonly #file: TokenFile;
  readonly #presented: Token;

  constructor(file: TokenFile, presented: Token) {
    this.#file = file;
    this.#presented = presented;
  }

  get tokenName(): string {
    return this.#presented.name;
  }

  /** The current grants. A token that is no longer valid has none. */
  get grants(): readonly Grant[] {
    return this.#file.revalidate(this.#presented)?.grants ?? [];
  }

  /** Checks only that the token is still valid. */
  checkToken(): Failed | undefined {
    return this.#file.revalidate(this.#presented) === undefined ? this.#invalid() : undefined;
  }

  /** Checks all keys of a request, which counts once toward the rate limit. */
  checkRequest(request: ClientRequest): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    if (token === undefined) return this.#invalid();
    for (const { operation, key } of accessesOf(request)) {
      const permission = requiredPermissions(operation).find((each) => {
        return !allows(token.grants, each, plainKeyOf(key));
      });
      if (permission === undefined) continue;
      return failed(
        "FORBIDDEN",
        `token ${token.name} does not have ${permission} permission for this key; use a token ` +
          "whose --allow grants cover it",
      );
    }
    return this.#acquire(token);
  }

  /** Checks a permission for all keys with the prefix. An empty prefix means all keys. */
  checkPermission(permission: Permission, prefix = ""): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    if (token === undefined) return this.#invalid();
    if (allows(token.grants, permission, prefixSubject(prefix))) return undefined;
    const grant = formatGrant({ permission, prefix });
    const problem =
      prefix === ""
        ? `does not have the ${grant} grant; use a token created ` +
          `with --allow ${grant === permission ? grant : `"${grant}"`}`
        : `may not ${permission} all keys with this prefix; use a prefix that its ${permission} ` +
          "grants cover";
    return failed("FORBIDDEN", `token ${token.name} ${problem}`);
  }

  /** Counts one request toward the rate limit. */
  checkRate(): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    return token === undefined ? this.#invalid() : this.#acquire(token);
  }

  #acquire(token: Token): Failed | undefined {
    if (token.rate === undefined) return undefined;
    return this.#file.rateLimiter.tryAcquire(token, performance.now());
  }

  #invalid(): Failed {
    const problem = "has expired or was revoked; create a new one with gramme tokens create";
    return failed("FORBIDDEN", `token ${this.#presented.name} ${problem}`);
  }
}

/** A check needs the permission of a get, because a conflict returns the key's value. */
function accessesOf(request: ClientRequest): readonly Pick<ClientRequest, "operation" | "key">[] {
  const batch = request.operation === "batch" ? decodeBatch(request.value) : undefined;
  if (batch === undefined) return [request];
  const reads = [...batch.checks, ...(batch.preview ? [batch.preview] : [])];
  return [...batch.items, ...reads.map(({ key }) => ({ operation: "get", key }) as const)];
}
