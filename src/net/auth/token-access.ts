/**
 * The authorization checks of every port. Each check uses the current state of the token, so
 * revocation, expiry and changed grants apply to open connections. A check that refuses is recorded
 * in the audit log.
 */
import {
  CONSUMERS_BUCKET,
  DEFAULT_BUCKET,
  type MoveFailure,
} from "../../core/model/buckets/catalogue.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import {
  type ClientRequest,
  type OperationKind,
  operationOf,
} from "../../core/protocol/requests.ts";
import { type AccessEvent, clientFields } from "./access-events.ts";
import {
  allows,
  type BucketChange,
  formatGrant,
  type Grant,
  isQueueChange,
  type Permission,
  requiredPermissions,
} from "./grant.ts";
import type { RateLimiter } from "./rate-limiter.ts";
import type { Token } from "./token.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import { commandOf } from "../../core/commands/table.ts";

/** What the checks need of the token file. */
interface TokenSource {
  readonly rateLimiter: RateLimiter;
  revalidate(token: Token): Token | undefined;
  emit(event: AccessEvent): void;
}

/** The connection or call that has presented a token. */
export interface AccessOwner {
  /** Its `command` names what a refusal was for. */
  readonly client: RequestClient;
}

/** The access of a client that presented a valid token. A check returns undefined to allow. */
export class TokenAccess {
  readonly #file: TokenSource;
  readonly #presented: Token;
  readonly #owner: AccessOwner;

  constructor(file: TokenSource, presented: Token, owner: AccessOwner) {
    this.#owner = owner;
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

  /**
   * Checks all keys of a request. Each command of a run counts toward the rate limit. A run is
   * refused as a whole, because a resend of it must have the same commands.
   */
  checkRequest(request: ClientRequest): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    if (token === undefined) return this.#invalid(request.operation);
    const { later } = request;
    const all = later.length === 0 ? accessesOf(request) : [request, ...later].flatMap(accessesOf);
    for (const { operation, key } of all) {
      const permission = requiredPermissions(operation).find((each) => {
        return !allows(token.grants, each, key);
      });
      if (permission === undefined) continue;
      const problem = `does not have ${permission} permission for this key`;
      const remedy = "use a token whose --allow grants cover it";
      return this.#refuse(problem, remedy, operation, key);
    }
    // A resent run cannot be split, so it must pass even if it is longer than a burst.
    const count = 1 + later.length;
    return this.#acquire(token, count, request.call?.isResent === true ? 1 : count);
  }

  /** Whether the token has a permission. Unlike a check, this only asks and is not recorded. */
  allows(permission: Permission, prefix = ""): boolean {
    return allows(this.grants, permission, prefix);
  }

  /**
   * Checks a permission for all keys with the prefix. An empty prefix means all keys. `action`
   * names the request if the client has no `command`.
   */
  checkPermission(permission: Permission, prefix = "", action = "a request"): Failed | undefined {
    if (this.allows(permission, prefix)) return undefined;
    if (this.#file.revalidate(this.#presented) === undefined) return this.#invalid(action);
    if (prefix !== "") {
      const remedy = `use a prefix that its ${permission} grants cover`;
      return this.#refuse(
        `may not ${permission} all keys with this prefix`,
        remedy,
        action,
        prefix,
      );
    }
    const grant = formatGrant({ permission, prefix });
    const argument = grant === permission ? grant : `"${grant}"`;
    const remedy = `use a token created with --allow ${argument}`;
    return this.#refuse(`does not have the ${grant} grant`, remedy, action, prefix);
  }

  /** A change needs `admin` unless it declares a queue. `failure` is that of the last move. */
  checkBucketChange(request: BucketChange, failure?: MoveFailure): Failed | undefined {
    const action = "bucket.change";
    if (this.allows("admin") || !isQueueChange(request, failure)) {
      return this.checkPermission("admin", "", action);
    }
    const prefix = `${request.bucket}/`;
    if (this.allows("queue", prefix)) return this.checkRate();
    const remedy = "use a token created with --allow admin";
    return (
      this.checkToken() ?? this.#refuse("does not have the admin grant", remedy, action, prefix)
    );
  }

  /** Records a refusal. `problem` follows the token's name, and `path` starts with the bucket. */
  recordRefusal(problem: string, action = "a request", path = ""): void {
    const { client } = this.#owner;
    this.#file.emit({
      kind: "permission-refused",
      ...clientFields({ ...client, token: this.tokenName }),
      action: client.command ?? action,
      bucket: bucketIn(path),
      problem: `the token ${problem}`,
    });
  }

  /** Counts one request toward the rate limit. */
  checkRate(): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    return token === undefined ? this.#invalid() : this.#acquire(token, 1, 1);
  }

  #acquire(token: Token, count: number, needed: number): Failed | undefined {
    if (token.rate === undefined) return undefined;
    return this.#file.rateLimiter.tryAcquire(token, performance.now(), count, needed);
  }

  #invalid(action?: string): Failed {
    const remedy = "create a new one with gramme tokens create";
    return this.#refuse("has expired or was revoked", remedy, action, "");
  }

  #refuse(problem: string, remedy: string, action: string | undefined, path: string): Failed {
    this.recordRefusal(problem, action, path);
    // A queue's first requests come before its declaration, so the catalogue cannot tell.
    const bucket = bucketIn(path) ?? DEFAULT_BUCKET;
    const mayBeQueue = bucket !== DEFAULT_BUCKET && bucket !== CONSUMERS_BUCKET;
    const forQueue = mayBeQueue ? ` (a queue needs "queue ${bucket}")` : "";
    return failed("FORBIDDEN", `token ${this.tokenName} ${problem}; ${remedy}${forQueue}`);
  }
}

function bucketIn(path: string): string | undefined {
  return /^[\w.-]{1,64}(?=[,#]?\/)/.exec(path)?.[0];
}

/** A check needs the permission of a get, because a conflict returns the key's value. */
function accessesOf(request: ClientRequest): readonly Pick<ClientRequest, "operation" | "key">[] {
  if (request.operation === "mutate") {
    return [{ operation: accessOf(request.body), key: request.key }];
  }
  if (request.operation !== "batch") return [request];
  const batch = request.body;
  // The result of an index check can depend on any key of the bucket.
  const checks = batch.checks.map(({ key, index }) => {
    return { key: index === undefined ? key : (`${bucketOf(key)}/` as Key) };
  });
  const reads = [...checks, ...(batch.preview ? [batch.preview] : [])];
  // The turn of a claim that names keys delays their writers, as only a writer may.
  const claimed = (batch.claim ?? []).map((key) => ({ operation: "put", key }) as const);
  return [
    ...batch.items,
    ...claimed,
    ...reads.map(({ key }) => ({ operation: "get", key }) as const),
  ];
}

/** Returns the operation whose permissions a command requires. */
export function accessOf(call: CommandCall): OperationKind {
  return commandOf(call).isBlind?.(call.input) === true ? "put" : operationOf(call);
}
