/**
 * What is open: the default bucket, and the way to all the others.
 *
 *     db.put("motto", { text: "…" })        bucket "default", JSON, values of unknown type
 *     db.bucket<User>("users")              bucket "users", JSON, values of type User
 *
 * It is the same whether a cluster stands behind it or an overlay: what they differ in is their
 * own.
 */
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { KeyPages } from "../scan/key-pages.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import type { BucketOptions, StoreScope } from "./bucket.ts";
import { Bucket } from "./bucket.ts";
import { closed } from "../request/call.ts";
import type { Codec } from "../request/codec.ts";
import type { RequestBackend } from "../request/backend.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { json } from "../request/json-codec.ts";
import { KeyQueue } from "./key-queue.ts";
import { toFullKey } from "../request/user-key.ts";
import { ChangeFeedClient } from "./change-feed.ts";

export const BUCKET_DEFAULT = "default";

/**
 * Buckets whose rule is remembered. A program that opens more forgets the oldest rules, not the
 * buckets.
 */
const RULES_MAX = 10_000;

const MODES: ReadonlySet<string> = new Set(["overwrite", "siblings", "lww", "merge", "cas"]);

export class Buckets extends Bucket<unknown> implements AsyncDisposable {
  readonly #scope: OpenStoreScope;
  /**
   * The rule of each bucket that was opened: two parts of a program must not read one bucket by two
   * rules.
   */
  readonly #rules: Map<string, string> = new Map([[BUCKET_DEFAULT, "overwrite"]]);
  #closing: Promise<void> | undefined = undefined;

  /** Without a way to the rows of each node nobody can say which keys there are. */
  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    rows?: RowBackend,
  ) {
    const scope = new OpenStoreScope(backend, ownersOf, rows);
    super(scope, BUCKET_DEFAULT, json(), {});
    this.#scope = scope;
  }

  /**
   * A view of the bucket with this name; JSON if no codec is given. Opening it again costs little.
   */
  bucket<V = unknown>(
    name: string,
    codec: Codec<V> = json<V>(),
    options: BucketOptions<V> = {},
  ): Bucket<V> {
    toFullKey(name, "any");
    checkBucketOptions(options as BucketOptions<unknown>);
    const bucket = new Bucket(this.#scope, name, codec, options);
    this.#registerRule(
      name,
      options.merge === undefined ? bucket.mode : `merge by ${options.merge.name}`,
    );
    return bucket;
  }

  /**
   * Takes no further calls, waits a bounded time for those that are open, and lets go of
   * everything: sockets, and the node if it runs in this process. Again is no error.
   */
  close(): Promise<void> {
    this.#scope.isClosed = true;
    this.#scope.changeFeed?.close();
    this.#closing ??= this.#scope.backend.close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Throws once it is closed. */
  protected assertOpen(): void {
    if (this.#scope.isClosed) throw closed();
  }

  #registerRule(name: string, rule: string): void {
    const known = this.#rules.get(name);
    if (known !== undefined && known !== rule) {
      const problem = `bucket ${name} is open as ${known} and cannot be ${rule} too`;
      throw invalid(problem, "Open a bucket with one rule in the whole program");
    }
    if (known === undefined && this.#rules.size >= RULES_MAX) {
      this.#rules.delete(this.#rules.keys().next().value!);
    }
    this.#rules.set(name, rule);
  }
}

class OpenStoreScope implements StoreScope {
  readonly backend: RequestBackend;
  readonly ownersOf: (key: Key) => readonly string[];
  readonly retryBudget: RatioBudget = retryBudget();
  readonly updates: KeyQueue = new KeyQueue();
  readonly pages: KeyPages | undefined;
  readonly changeFeed: ChangeFeedClient | undefined;
  isClosed = false;

  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    rows?: RowBackend,
  ) {
    this.backend = backend;
    this.ownersOf = ownersOf;
    this.pages = rows === undefined ? undefined : new KeyPages(rows);
    this.changeFeed = rows === undefined ? undefined : new ChangeFeedClient(rows);
  }
}

/** For callers without a compiler. */
function checkBucketOptions({ mode, merge, ...others }: BucketOptions<unknown>): void {
  const unknown = Object.keys(others)[0];
  if (unknown !== undefined) {
    throw invalid(`there is no bucket option ${unknown}`, "A bucket knows mode and merge");
  }
  if (mode !== undefined && !MODES.has(mode)) {
    throw invalid(
      `there is no mode ${String(mode)}`,
      "A mode is overwrite, siblings, lww, merge or cas",
    );
  }
  const hasResolver = merge !== undefined;
  const needsResolver = (mode ?? (hasResolver ? "merge" : "overwrite")) === "merge";
  if (hasResolver === needsResolver) return;
  const problem = `mode ${mode} ${hasResolver ? "takes no" : "needs a"} resolver`;
  throw invalid(
    problem,
    "Give mode merge a resolver, { merge: resolver(name, …) }, and the others none",
  );
}

function invalid(problem: string, hint: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem, { hint });
}
