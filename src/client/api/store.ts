/**
 * An open store: the buckets of a cluster, who owns what, and how its nodes are.
 *
 * It is the same class whoever stands behind it, a node in this process or sockets to nodes
 * elsewhere: all of the difference is in the `Access` that it is made of.
 */
import type { NodeStatus } from "../../core/node/status.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { Buckets } from "./buckets.ts";
import type { Backend } from "../request/backend.ts";
import type { LayoutView } from "./layout-view.ts";
import { layoutView } from "./layout-view.ts";

/** The way to the rows of all nodes; closing it again is no error. */
export interface StoreRows extends RowBackend {
  close(): Promise<void>;
}

/** What stands behind a store. */
export interface StoreAccess {
  readonly backend: Backend;
  readonly rows: StoreRows;
  /** Of the nodes that can be asked: the own one, or all that are reached. */
  status(): Promise<readonly NodeStatus[]>;
}

export class Store extends Buckets {
  readonly #access: StoreAccess;

  constructor(access: StoreAccess) {
    super(access.backend, (key) => access.backend.layout().ownersOf(key), access.rows);
    this.#access = access;
  }

  override async close(): Promise<void> {
    await Promise.all([super.close(), this.#access.rows.close()]);
  }

  /** Who owns what, as this store knows it now. */
  layout(): LayoutView {
    return layoutView(this.#access.backend.layout());
  }

  async status(): Promise<readonly NodeStatus[]> {
    this.assertOpen();
    return this.#access.status();
  }
}
