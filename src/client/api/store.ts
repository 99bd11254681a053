/**
 * The `Store` class, which `open` and `connect` return. It is the same for an embedded node and a
 * remote cluster. Only its `StoreAccess` differs.
 */
import type { NodeStatus } from "../../core/node/reports/status.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import type { BucketSettings } from "../../core/model/buckets/catalogue.ts";
import type { AdminBackend } from "./catalogue-client.ts";
import { Buckets } from "./buckets.ts";
import type { Confirm } from "./buckets/declaration.ts";
import type { Backend } from "../request/backend.ts";
import type { LayoutView } from "./layout-view.ts";
import { layoutView } from "./layout-view.ts";

/** Access to the rows of all nodes. `close` may be called more than once. */
export interface StoreRows extends RowBackend, AdminBackend {
  close(): Promise<void>;
}

/** The backend of a store. */
export interface StoreAccess {
  readonly backend: Backend;
  /** Undefined in a simulation, which has no scans or feeds. */
  readonly rows: StoreRows | undefined;
  /** Declares the buckets of a store that has no `rows`. */
  readonly confirm?: Confirm;
  /** Returns the status of the embedded node, or of all reachable nodes for a remote client. */
  status(): Promise<readonly NodeStatus[]>;
}

/**
 * An open Gramme store, backed by an embedded node or by connections to a cluster. It acts as the
 * bucket `default` and opens other buckets with `bucket`.
 *
 * @example
 * ```ts
 * await using db = await open({ memory: true });
 * await db.put("greeting", "hello");
 * const users = db.bucket("users", json<User>());
 * ```
 */
export class Store extends Buckets {
  readonly #access: StoreAccess;

  constructor(access: StoreAccess) {
    const { backend, rows, confirm } = access;
    super(
      backend,
      (key) => backend.layout().ownersOf(key),
      rows ? { rows } : { confirm: confirm! },
    );
    this.#access = access;
  }

  /**
   * Closes the store. It rejects new calls, waits a bounded time for pending ones, and releases the
   * sockets and the embedded node, if any. Calling it again is safe.
   */
  override async close(): Promise<void> {
    // For a remote store, `rows` is also the backend, with which consumers commit their cursors.
    try {
      await super.close();
    } finally {
      await this.#access.rows?.close();
    }
  }

  /** Returns the settings of all declared buckets by name, without a request. */
  declaredBuckets(): Map<string, BucketSettings> {
    const { entries } = this.#access.backend.layout().catalogue;
    return new Map(entries.map(([name, settings]) => [name, { ...settings }]));
  }

  /** Returns the store's current view of the members and partition owners, without a request. */
  layout(): LayoutView {
    return layoutView(this.#access.backend.layout());
  }

  /**
   * Returns the status of the embedded node. A remote client returns the status of every member
   * that responds, and fails with `UNAVAILABLE` if none does.
   */
  async status(): Promise<readonly NodeStatus[]> {
    this.assertOpen();
    return this.#access.status();
  }
}
