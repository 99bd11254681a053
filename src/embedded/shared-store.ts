/**
 * Lets any number of opens share the store of one data directory. Each open gets its own `Store`,
 * and the last one to close releases the directory. Calls go directly to a node in this process,
 * and through the local socket to any other.
 */
import { realpathSync } from "node:fs";
import { Store, type StoreRows } from "../client/api/store.ts";
import { statuses } from "../client/connect.ts";
import { MemberRows } from "../client/remote/member-rows.ts";
import type { RemoteClient } from "../client/remote/remote-client.ts";
import { DEFAULT_REMOTE_OPTIONS } from "../client/remote/remote-options.ts";
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import { CallRetries } from "../client/request/call-retries.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeStatus } from "../core/node/reports/status.ts";
import type { LocalValue } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { type CallFailure, unavailable } from "../core/retry/call-outcome.ts";
import { Drain } from "../net/tcp/drain.ts";
import { loadTelemetry } from "../net/telemetry.ts";
import {
  rejectConflicts,
  type StoreSettings,
  toSharedOptions,
} from "../server/config/shared-options.ts";
import { DirectoryError } from "../server/disk/directory/directory-error.ts";
import { ensureDirectory } from "../server/disk/directory/ensure-directory.ts";
import { resolveStandaloneSettings } from "../server/lifecycle/standalone-node.ts";
import type { NodeEvent } from "../server/runtime/events.ts";
import type { Host } from "../server/runtime/host.ts";
import { type DirectoryDelegate, SharedDirectory } from "./shared-directory.ts";

/** The stores that are open or opening, by real path. */
const stores = new Map<string, SharedStore>();
const CLOSED: CallFailure = { ...unavailable("the store is closed"), isFinal: true };

export async function openShared(
  dataDir: string,
  settings: StoreSettings,
  delegate: DirectoryDelegate,
): Promise<Store> {
  resolveStandaloneSettings({ ...settings, dataDir });
  await loadTelemetry();
  const path = realpathSync.native(ensureDirectory(dataDir));
  let shared = stores.get(path);
  if (shared?.isUsable !== true) stores.set(path, (shared = new SharedStore(path, settings)));
  const handle = new Handle(shared, delegate);
  try {
    await shared.opened;
    rejectConflicts(path, toSharedOptions(settings), shared.directory.holder!);
  } catch (error) {
    await handle.close();
    throw DirectoryError.of(path, "open it", error);
  }
  return new Store({ backend: handle, rows: handle, status: () => handle.status() });
}

class SharedStore implements DirectoryDelegate {
  readonly directory: SharedDirectory;
  readonly opened: Promise<void>;
  readonly delegates = new Set<DirectoryDelegate>();
  /** Undefined if the node has been in this process from the start. */
  client: RemoteClient | undefined = undefined;
  #localRows: MemberRows | undefined = undefined;

  constructor(path: string, settings: StoreSettings) {
    this.directory = new SharedDirectory(path, settings, this);
    this.opened = this.directory.open().then((client) => void (this.client = client));
  }

  /**
   * False if the node has stopped, or if the directory was deleted while the store was open. A
   * client that has lost its node may have missed changes of bucket settings.
   */
  get isUsable(): boolean {
    const { node, holder } = this.directory;
    if (holder === undefined) return true;
    const isRunning = node ? node.host.state === "running" : this.client?.isConnected !== false;
    return isRunning && !this.directory.isGone;
  }

  /** After a takeover, requests must not overtake those that are still on the socket. */
  get directHost(): Host | undefined {
    return this.client?.isIdle === false ? undefined : this.directory.node?.host;
  }

  get rows(): StoreRows {
    const { node } = this.directory;
    return node === undefined ? this.client! : (this.#localRows ??= new MemberRows(node));
  }

  onEvent(event: NodeEvent): void {
    for (const delegate of this.delegates) delegate.onEvent?.(event);
  }

  onFatal(error: unknown): void {
    for (const delegate of this.delegates) delegate.onFatal(error);
  }

  async close(): Promise<void> {
    const { directory } = this;
    if (stores.get(directory.path) === this) stores.delete(directory.path);
    await this.client?.close();
    await directory.close();
  }
}

/** The backend of one `Store`. The IDs of its requests on the socket are negative. */
class Handle implements Backend, StoreRows {
  readonly takesRuns: boolean = true;
  readonly #shared: SharedStore;
  readonly #delegate: DirectoryDelegate;
  readonly #pending = new Set<number>();
  readonly #drain = new Drain();
  #closing: Promise<void> | undefined = undefined;

  constructor(shared: SharedStore, delegate: DirectoryDelegate) {
    this.#shared = shared;
    this.#delegate = delegate;
    shared.delegates.add(delegate);
  }

  layout(): Layout {
    return this.#shared.rows.layout();
  }

  async refreshLayout(): Promise<void> {
    const { directory, client } = this.#shared;
    if (directory.node === undefined) await client!.refreshLayout();
  }

  wallMs(): number {
    const { directory, client } = this.#shared;
    return (directory.node?.host ?? client!).wallMs();
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const { directHost: host, client } = this.#shared;
    const onOutcome: OutcomeCallback = (outcome) => {
      this.#finish(id);
      settle(outcome);
    };
    const id = host ? host.submit(request, onOutcome) : ~client!.submit(request, onOutcome);
    this.#pending.add(id);
    return id;
  }

  readLocal(key: Key): LocalValue {
    return this.#shared.directHost?.readLocal(key);
  }

  cancel(id: number): void {
    if (!this.#pending.has(id)) return;
    if (id < 0) this.#shared.client!.cancel(~id);
    else this.#shared.directory.node!.host.cancel(id);
    this.#finish(id);
  }

  readonly copy: StoreRows["copy"] = async (...call) =>
    this.#closing === undefined ? this.#shared.rows.copy(...call) : CLOSED;

  readonly admin: StoreRows["admin"] = async (node, method, params, timeoutMs) =>
    this.#closing === undefined ? this.#shared.rows.admin(node, method, params, timeoutMs) : CLOSED;

  async status(): Promise<readonly NodeStatus[]> {
    for (const retries = new CallRetries(this); ;) {
      const { directory, client } = this.#shared;
      try {
        return directory.node ? [directory.node.status()] : await statuses(client!);
      } catch (error) {
        const isLost = client?.isConnected === false && this.#closing === undefined;
        if (!isLost || !(await retries.wait())) throw error;
      }
    }
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { delegates } = this.#shared;
    if (delegates.size > 1 && this.#pending.size > 0) {
      await this.#drain.wait(DEFAULT_REMOTE_OPTIONS.drainMs);
    }
    // The last store still receives the events of the shutdown.
    if (delegates.size === 1) await this.#shared.close();
    else delegates.delete(this.#delegate);
  }

  #finish(id: number): void {
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#drain.finish();
  }
}
