/**
 * The authorization checks of every port. Each check uses the current state of the token, so
 * revocation, expiry and changed grants apply to open connections. A check that refuses is recorded
 * in the audit log.
 */
import {
  type Catalogue,
  CONSUMERS_BUCKET,
  DEFAULT_BUCKET,
} from "../../core/model/buckets/catalogue.ts";
import { isQueue } from "../../core/model/buckets/index-definition.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import type { AtomicItem } from "../../core/protocol/atomic-batch.ts";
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
  grantsToDeclare,
  type Permission,
  requiredPermissions,
} from "./grant.ts";
import type { MoveLimiter } from "./move-limiter.ts";
import type { RateLimiter } from "./rate-limiter.ts";
import type { Token } from "./token.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import { commandOf } from "../../core/commands/table.ts";
import { enqueueLengthAt } from "../../core/protocol/enqueue-items.ts";

/** What the checks need of the token file. */
interface TokenSource {
  readonly rateLimiter: RateLimiter;
  readonly moveLimiter: MoveLimiter;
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
   * refused as a whole, because a resend of it must have the same commands. The grant `enqueue`
   * applies only to the queues of `catalogue`.
   */
  checkRequest(request: ClientRequest, catalogue?: Catalogue): Failed | undefined {
    const token = this.#file.revalidate(this.#presented);
    if (token === undefined) return this.#invalid(request.operation);
    const { later } = request;
    const mayEnqueue = (key: Key): boolean =>
      allows(token.grants, "enqueue", key) && isQueue(catalogue?.of(key));
    const all =
      later.length === 0
        ? accessesOf(request, mayEnqueue)
        : [request, ...later].flatMap((each) => accessesOf(each, mayEnqueue));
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

  /** A change needs `admin` unless the token may declare it. */
  checkBucketChange(request: BucketChange, catalogue: Catalogue): Failed | undefined {
    const action = "bucket.change";
    const needed = this.allows("admin") ? undefined : grantsToDeclare(request);
    if (needed === undefined) return this.checkPermission("admin", "", action);
    const missing = needed.find(({ permission, prefix }) => !this.allows(permission, prefix));
    if (missing === undefined) {
      const { moveLimiter } = this.#file;
      return (
        this.checkRate() ??
        moveLimiter.tryAcquire(this.tokenName, performance.now(), request, catalogue)
      );
    }
    const grant = `"${formatGrant(missing)}"`;
    const remedy = `use a token created with --allow ${grant}`;
    return (
      this.checkToken() ??
      this.#refuse(`does not have the grant ${grant}`, remedy, action, `${request.bucket}/`)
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
    const hint = this.#queueHint(bucketIn(path) ?? DEFAULT_BUCKET);
    return failed("FORBIDDEN", `token ${this.tokenName} ${problem}; ${remedy}${hint}`);
  }

  /** A queue's first requests come before its declaration, so the catalogue cannot tell. */
  #queueHint(bucket: string): string {
    if (bucket === DEFAULT_BUCKET || bucket === CONSUMERS_BUCKET) return "";
    if (this.allows("queue", `${bucket}/`)) return "";
    return this.allows("enqueue", `${bucket}/`)
      ? ` ("enqueue ${bucket}" only adds jobs, and only once the queue has been declared)`
      : ` (a queue needs "queue ${bucket}")`;
  }
}

function bucketIn(path: string): string | undefined {
  return /^[\w.-]{1,64}(?=[,#]?\/)/.exec(path)?.[0];
}

/**
 * Returns what needs the grants `read` and `write`, which an allowed enqueue does not. A check
 * needs the permission of a get, because a conflict returns the key's value.
 */
function accessesOf(
  request: ClientRequest,
  mayEnqueue: (key: Key) => boolean,
): readonly Pick<ClientRequest, "operation" | "key">[] {
  if (request.operation === "mutate") {
    if (mayEnqueue(request.key) && enqueueLengthAt([request as AtomicItem], 0) > 0) return [];
    return [{ operation: accessOf(request.body), key: request.key }];
  }
  if (request.operation !== "batch") return [request];
  const batch = request.body;
  const items: AtomicItem[] = [];
  for (let at = 0; at < batch.items.length;) {
    // The TTL of a batch would apply to a tenant's list.
    const isAllowed = request.ttlMs === 0 && mayEnqueue(batch.items[at]!.key);
    const length = isAllowed ? enqueueLengthAt(batch.items, at) : 0;
    if (length === 0) items.push(batch.items[at]!);
    at += length || 1;
  }
  // The result of an index check can depend on any key of the bucket.
  const checks = batch.checks.map(({ key, index }) => {
    return { key: index === undefined ? key : (`${bucketOf(key)}/` as Key) };
  });
  const reads = [...checks, ...(batch.preview ? [batch.preview] : [])];
  // The turn of a claim that names keys delays their writers, as only a writer may.
  const claimed = (batch.claim ?? [])
    .filter((key) => !mayEnqueue(key))
    .map((key) => ({ operation: "put", key }) as const);
  return [...items, ...claimed, ...reads.map(({ key }) => ({ operation: "get", key }) as const)];
}

/** Returns the operation whose permissions a command requires. */
export function accessOf(call: CommandCall): OperationKind {
  return commandOf(call).isBlind?.(call.input) === true ? "put" : operationOf(call);
}
