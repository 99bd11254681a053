/** The base class of `Store` and `KademliaStore`. It opens buckets and closes the backend. */
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { DEFAULT_BUCKET } from "../../core/model/buckets/catalogue.ts";
import { checkKey, type Key } from "../../core/model/keys/key.ts";
import type { ScanPages } from "./scan.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import type { AdminBackend, CatalogueClient } from "./catalogue-client.ts";
import { closed } from "../request/call.ts";
import { invalidOption, type TransactionOptions } from "../request/call-options.ts";
import type { RequestBackend } from "../request/backend.ts";
import { CallQueue } from "../request/call-queue.ts";
import { CallRuns } from "../request/call-runs.ts";
import { JSON_OR_TEXT } from "../request/json-codec.ts";
import { BucketAccess } from "./buckets/bucket-access.ts";
import {
  type BucketGroup,
  BucketOpener,
  type OpenBucket,
  type OpenQueue,
} from "./buckets/bucket-group.ts";
import { type Confirm, confirmInCatalogue, Declarations } from "./buckets/declaration.ts";
import { DynamoBucket } from "./buckets/dynamo-bucket.ts";
import { KeyQueue } from "./key-queue.ts";
import { CallHolds } from "../request/call-holds.ts";
import { OpenFeeds } from "./open-feeds.ts";
import { startTransaction } from "./run-transaction.ts";
import type { StoreScope } from "./store-scope.ts";
import { type StoreTransaction, Transaction } from "./transaction.ts";

/**
 * The operations common to `Store` and `KademliaStore`. A store is itself the Dynamo bucket
 * `default`, which has JSON values of type `unknown`, and it opens all other buckets.
 *
 * @example
 * ```ts
 * await db.put("greeting", { text: "hello" }); // bucket "default"
 * const users = db.bucket<User>("users"); // bucket "users", JSON values of type User
 * ```
 */
export class Buckets extends DynamoBucket<unknown> implements AsyncDisposable {
  /**
   * Returns a handle to the named bucket. The codec defaults to JSON. The call sends no request and
   * is cheap to repeat.
   *
   * Without options, the bucket is linearizable. Any option makes it a Dynamo bucket, which the
   * first call of the handle declares. That call fails with `KIND_MISMATCH` if the bucket already
   * has the other kind or other settings.
   *
   * @example
   * ```ts
   * const users = db.bucket("users", json<User>());
   * const orders = db.bucket("orders", json(orderSchema)).withKeys<[string, number]>();
   * const tags = db.bucket("tags", json<string[]>(), { conflicts: "siblings" });
   * ```
   */
  readonly bucket: OpenBucket;
  /**
   * Returns a handle to the named queue. The codec defaults to JSON. The call sends no request. The
   * queue is sharded by the first part of its keys, unless you open it in a {@link Buckets.group}.
   *
   * @example
   * ```ts
   * const mails = db.queue("mails", json<Mail>());
   * await db.transaction((tx) => {
   *   tx.in(orders).put(["ada", 17], order);
   *   tx.in(mails).enqueue(["ada", 17], mail, { delayMs: 60_000 });
   * });
   * ```
   */
  readonly queue: OpenQueue;
  readonly #scope: OpenStoreScope;
  readonly #access: BucketAccess<unknown>;
  readonly #opener: BucketOpener;
  #closing: Promise<void> | undefined = undefined;

  /** Without `rows`, it has no scans, feeds or `configure`, and declares buckets by `confirm`. */
  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    cluster: { readonly rows: RowBackend & AdminBackend } | { readonly confirm: Confirm },
  ) {
    const scope = new OpenStoreScope(
      backend,
      ownersOf,
      "rows" in cluster ? cluster.rows : undefined,
    );
    const parts = { scope, name: DEFAULT_BUCKET, codec: JSON_OR_TEXT };
    const access = new BucketAccess<unknown>(parts);
    super(access);
    this.#scope = scope;
    this.#access = access;
    const confirm: Confirm = (bucket, stated) => {
      if ("confirm" in cluster) return cluster.confirm(bucket, stated);
      return confirmInCatalogue(backend, scope.catalogue!, bucket, stated, scope.pages);
    };
    this.#opener = new BucketOpener(scope, new Declarations(backend, confirm));
    ({ bucket: this.bucket, queue: this.queue } = this.#opener.in(undefined));
  }

  /**
   * Returns a group, whose buckets share one partition. Their transactions are cheaper, and a
   * unique index or a range can cover all keys of a bucket. The call sends no request.
   *
   * @example
   * ```ts
   * const main = db.group("main");
   * const users = main.bucket("users", json<User>());
   * const teams = main.bucket("teams", json<string[]>());
   * ```
   */
  group(name: string): BucketGroup {
    if (typeof name !== "string" || checkKey(name, "any") !== undefined) {
      throw invalidOption("the name of a group", "1 to 64 characters from A-Z a-z 0-9 . _ -", name);
    }
    return { name, ...this.#opener.in(name) };
  }

  /**
   * Like {@link LinearizableBucket.transaction}, but `body` reaches keys only through `tx.in`.
   *
   * @example
   * ```ts
   * await db.transaction((tx) => {
   *   tx.in(users).put("ada", { name: "Ada" });
   *   tx.in(teams).put("engines", ["ada"]);
   * });
   * ```
   */
  transaction<Result>(
    body: (tx: StoreTransaction) => Result | PromiseLike<Result>,
    options?: TransactionOptions,
  ): Promise<Result> {
    const access = this.#access;
    return startTransaction(access, (attempt) => new Transaction(attempt, access), body, options);
  }

  /**
   * Closes the store. It rejects new calls, waits a bounded time for pending ones, and releases the
   * sockets and the embedded node, if any. Calling it again is safe.
   */
  close(): Promise<void> {
    this.#scope.isClosed = true;
    const { journals, backend, queue, holds } = this.#scope;
    const close = (): Promise<void> => queue.close(() => backend.close());
    const drain = (): Promise<void> => {
      return holds.pending.size > 0 ? Promise.all(holds.pending.values()).then(close) : close();
    };
    // Named consumers commit their cursors first, and workers begin to give their jobs back.
    this.#closing ??= journals?.feeds.close().then(drain) ?? drain();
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
  readonly holds: CallHolds = new CallHolds();
  readonly queue: CallQueue;
  readonly runs: CallRuns | undefined;
  readonly updates: KeyQueue;
  readonly pages: ScanPages | undefined;
  readonly journals: { readonly rows: RowBackend; readonly feeds: OpenFeeds } | undefined;
  readonly catalogue: CatalogueChanges | undefined;
  readonly admin: AdminBackend | undefined;
  readonly bucketsWithUnknownFields: Set<string> = new Set();
  isClosed = false;

  constructor(
    backend: RequestBackend,
    ownersOf: (key: Key) => readonly string[],
    rows?: RowBackend & AdminBackend,
  ) {
    this.backend = backend;
    this.ownersOf = ownersOf;
    this.queue = new CallQueue(backend.callLimits, backend.clock);
    this.runs = backend.takesRuns === true ? new CallRuns(this, this.queue) : undefined;
    this.updates = new KeyQueue(backend.clock);
    this.pages = rows && keyPagesOf(rows);
    this.journals = rows && { rows, feeds: new OpenFeeds() };
    this.catalogue = rows && catalogueChangesOf(rows);
    this.admin = rows;
  }
}

type CatalogueChanges = Pick<CatalogueClient, "change" | "declare">;

/** The code that changes settings loads on first use, because most programs find them in place. */
function catalogueChangesOf(admin: AdminBackend): CatalogueChanges {
  let loaded: Promise<CatalogueClient> | undefined;
  const client = (): Promise<CatalogueClient> =>
    (loaded ??= import("./catalogue-client.ts").then((code) => new code.CatalogueClient(admin)));
  return {
    change: async (...change) => (await client()).change(...change),
    declare: async (...declaration) => (await client()).declare(...declaration),
  };
}

/** The code that lists keys loads on the first scan, because many programs never run one. */
function keyPagesOf(rows: RowBackend): ScanPages {
  let loaded: Promise<ScanPages> | undefined;
  return {
    async page(request) {
      loaded ??= import("../scan/key-pages.ts").then(({ KeyPages }) => new KeyPages(rows));
      return (await loaded).page(request);
    },
  };
}
