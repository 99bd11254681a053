/**
 * The base class of `Store` and `KademliaStore`. It opens buckets, tracks their modes and closes
 * the backend.
 */
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { BucketMode } from "../../core/protocol/requests.ts";
import { KeyPages } from "../scan/key-pages.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { type AdminBackend, CatalogueClient } from "./catalogue-client.ts";
import { declaredSettings } from "../request/declared-settings.ts";
import type { BucketOptions, StoreScope } from "./bucket.ts";
import { Bucket } from "./bucket.ts";
import { closed } from "../request/call.ts";
import { checkNames, invalidOption } from "../request/call-options.ts";
import { type Codec, withReadBack } from "../request/codec.ts";
import type { RequestBackend } from "../request/backend.ts";
import { CallQueue } from "../request/call-queue.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { json, JSON_OR_TEXT } from "../request/json-codec.ts";
import { KeyQueue } from "./key-queue.ts";
import { toFullKey, type UserKey } from "../request/user-key.ts";
import { OpenFeeds } from "./open-feeds.ts";

export const BUCKET_DEFAULT = "default";

/**
 * The number of buckets whose mode is remembered. Beyond it, the oldest buckets still work but are
 * no longer checked.
 */
const RULES_MAX = 10_000;

const OPTIONS: ReadonlySet<string> = new Set<keyof BucketOptions<unknown>>(["mode", "merge"]);
const MODES: ReadonlySet<string> = new Set([
  "overwrite",
  "siblings",
  "lww",
  "merge",
  "linearizable",
]);

/**
 * The operations common to `Store` and `KademliaStore`. A store is itself the bucket
 * `default`, which has JSON values of type `unknown`, and it opens all other buckets.
 *
 * @example
 * ```ts
 * await db.put("greeting", { text: "hello" }); // bucket "default"
 * const users = db.bucket<User>("users"); // bucket "users", JSON values of type User
 * ```
 */
export class Buckets extends Bucket<unknown> implements AsyncDisposable {
  readonly #scope: OpenStoreScope;
  #closing: Promise<void> | undefined = undefined;

  /** Scans, change feeds and changes of settings are unavailable without `rows`. */
  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    rows?: RowBackend & AdminBackend,
  ) {
    const scope = new OpenStoreScope(backend, ownersOf, rows);
    super(scope, BUCKET_DEFAULT, JSON_OR_TEXT, {});
    this.#scope = scope;
  }

  /**
   * Returns a view of the named bucket. The codec defaults to JSON. The call sends no request and
   * is cheap to repeat. It throws `INVALID_ARGUMENT` if this store has already opened the bucket
   * with a different mode or resolver.
   *
   * @example
   * ```ts
   * const users = db.bucket("users", json<User>());
   * const orders = db.bucket("orders", json(orderSchema)).withKeys<[string, number]>();
   * const locks = db.bucket("locks", text, { mode: "linearizable" });
   * ```
   */
  bucket<V = unknown, K extends UserKey = UserKey, Input = V, M extends BucketMode = BucketMode>(
    name: string,
    codec: Codec<V, Input> = (name === BUCKET_DEFAULT ? JSON_OR_TEXT : json()) as Codec<V, Input>,
    options: BucketOptions<V, M> = {},
  ): Bucket<V, K, Input, M> {
    if (typeof name !== "string") throw invalidOption("the name of a bucket", "a string", name);
    toFullKey(name, "any");
    if (typeof codec?.encode !== "function" || typeof codec.decode !== "function") {
      throw invalid(
        "the second argument of bucket is not a codec",
        "Pass json(), text or bytes before the options",
      );
    }
    checkBucketOptions(options as BucketOptions<unknown>);
    const bucket = new Bucket<V, K, Input, M>(this.#scope, name, withReadBack(codec), options);
    this.#scope.registerRule(
      name,
      options.merge === undefined ? options.mode : `merge by ${options.merge.name}`,
    );
    return bucket;
  }

  /**
   * Closes the store. It rejects new calls, waits a bounded time for pending ones, and releases the
   * sockets and the embedded node, if any. Calling it again is safe.
   */
  close(): Promise<void> {
    this.#scope.isClosed = true;
    const { journals, backend, queue } = this.#scope;
    const close = (): Promise<void> => queue.whenEmpty(() => backend.close());
    // Named consumers commit their cursors first.
    this.#closing ??= journals?.feeds.close().then(close) ?? close();
    return this.#closing;
  }

  /** Closes the store at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Throws `CLOSED` if the store is closed. */
  protected assertOpen(): void {
    if (this.#scope.isClosed) throw closed();
  }
}

export class OpenStoreScope implements StoreScope {
  readonly backend: RequestBackend;
  readonly ownersOf: (key: Key) => readonly string[];
  readonly retryBudget: RatioBudget = retryBudget();
  readonly queue: CallQueue;
  readonly updates: KeyQueue;
  readonly pages: KeyPages | undefined;
  readonly journals: { readonly rows: RowBackend; readonly feeds: OpenFeeds } | undefined;
  readonly catalogue: CatalogueClient | undefined;
  readonly admin: AdminBackend | undefined;
  isClosed = false;
  /**
   * The mode or resolver of each opened bucket, so that one program cannot open it in two ways. It
   * is undefined for a bucket that was only opened without a mode.
   */
  readonly #rules: Map<string, string | undefined> = new Map([[BUCKET_DEFAULT, undefined]]);

  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    rows?: RowBackend & AdminBackend,
  ) {
    this.backend = backend;
    this.ownersOf = ownersOf;
    this.queue = new CallQueue(backend.callLimits, backend.clock);
    this.updates = new KeyQueue(backend.clock);
    this.pages = rows === undefined ? undefined : new KeyPages(rows);
    this.journals = rows && { rows, feeds: new OpenFeeds() };
    this.catalogue = rows === undefined ? undefined : new CatalogueClient(rows);
    this.admin = rows;
  }

  usesDefaultMode(bucket: string): boolean {
    return this.#rules.has(bucket) && this.#rules.get(bucket) === undefined;
  }

  /** Throws if the bucket is already open in another way. */
  registerRule(name: string, stated: string | undefined): void {
    const rules = this.#rules;
    const before = rules.get(name);
    const declared = declaredSettings(this.backend, name)?.mode;
    const [known, rule] = [before ?? declared ?? "overwrite", stated ?? declared ?? "overwrite"];
    // The nodes check requests against a declared mode, but they know nothing of resolvers.
    const isCheckedByNodes = declared !== undefined && (MODES.has(known) || MODES.has(rule));
    if (rules.has(name) && known !== rule && !isCheckedByNodes) {
      const problem = `bucket ${name} is already open as ${known} and cannot be opened as ${rule}`;
      throw invalid(problem, "Use the same mode and resolver wherever you open this bucket");
    }
    if (!rules.has(name) && rules.size >= RULES_MAX) rules.delete(rules.keys().next().value!);
    rules.set(name, stated ?? before);
  }
}

/** Validates options at run time, for JavaScript callers. */
function checkBucketOptions(options: BucketOptions<unknown>): void {
  checkNames("a bucket", options, OPTIONS);
  const { mode, merge } = options;
  if (merge !== undefined && typeof merge?.resolve !== "function") {
    throw invalid("merge is not a resolver", "Pass { merge: resolver(name, (siblings) => value) }");
  }
  if (mode !== undefined && !MODES.has(mode)) {
    throw invalid(
      `unknown bucket mode ${String(mode)}`,
      "Valid modes are overwrite, siblings, lww, merge and linearizable",
    );
  }
  const hasResolver = merge !== undefined;
  const needsResolver = (mode ?? (hasResolver ? "merge" : "overwrite")) === "merge";
  if (hasResolver === needsResolver) return;
  const problem = `mode ${mode} ${hasResolver ? "takes no" : "needs a"} resolver`;
  throw invalid(
    problem,
    "Pass { merge: resolver(name, …) } with mode merge, and with no other mode",
  );
}

function invalid(problem: string, hint: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem, { hint });
}
