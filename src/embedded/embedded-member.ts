/**
 * The backend of a store whose node is a cluster member. If the cluster has replaced that member,
 * the node starts again as a new one, like `gramme start`, and the store stays open.
 */
import type { StoreRows } from "../client/api/store.ts";
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import { joinsAgain } from "../core/cluster/startup/join.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeStatus } from "../core/node/reports/status.ts";
import type { LocalValue } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { type CallFailure, unavailable } from "../core/retry/call-outcome.ts";
import type { RunningNode } from "../server/lifecycle/start-node.ts";

export interface StartedMember {
  readonly node: RunningNode;
  readonly rows: StoreRows;
  /** Closes the gateways and the node. */
  stop(): Promise<void>;
}

export interface EmbeddedMemberDeps {
  readonly startAgain: (removedIn: Layout, signal: AbortSignal) => Promise<StartedMember>;
  readonly onFatal: (error: unknown) => void;
}

const JOINING = unavailable("the cluster has replaced this node, and it is joining again");

export class EmbeddedMember implements Backend, StoreRows {
  readonly takesRuns: boolean = true;
  readonly #deps: EmbeddedMemberDeps;
  readonly #closed = new AbortController();
  /** The requests that are about to fail because the node is joining. Their IDs are negative. */
  readonly #rejected = new Set<number>();
  #lastRejectedId = 0;
  #member: StartedMember;
  #isStopped = false;
  #joining: Promise<void> | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;

  constructor(member: StartedMember, deps: EmbeddedMemberDeps) {
    this.#member = member;
    this.#deps = deps;
    this.#watch();
  }

  get region(): string {
    return this.#member.rows.region ?? "";
  }

  layout(): Layout {
    return this.#member.node.host.layout();
  }

  wallMs(): number {
    return this.#member.node.host.wallMs();
  }

  status(): NodeStatus {
    return this.#member.node.status();
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    if (this.#joining === undefined) return this.#member.node.host.submit(request, settle);
    // The rejection of the stopped node would be final, but the caller should retry.
    const id = --this.#lastRejectedId;
    this.#rejected.add(id);
    setImmediate(() => this.#rejected.delete(id) && settle(JOINING));
    return id;
  }

  readLocal(key: Key): LocalValue {
    return this.#member.node.host.readLocal(key);
  }

  cancel(id: number): void {
    if (id < 0) this.#rejected.delete(id);
    else this.#member.node.host.cancel(id);
  }

  readonly copy: StoreRows["copy"] = (...call) => this.#call((rows) => rows.copy(...call));

  readonly admin: StoreRows["admin"] = (node, method, params, timeoutMs) =>
    this.#call((rows) => rows.admin(node, method, params, timeoutMs));

  /** The rows of a replaced node are closed, but the caller should retry. */
  async #call<Result>(send: (rows: StoreRows) => Promise<Result>): Promise<Result | CallFailure> {
    const result = this.#joining === undefined ? await send(this.#member.rows) : JOINING;
    return this.#joining === undefined ? result : JOINING;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#closed.abort();
    await this.#joining;
    if (this.#isStopped) return;
    await this.#member.node.leave?.();
    await this.#stop();
  }

  async #stop(): Promise<void> {
    this.#isStopped = true;
    try {
      await this.#member.stop();
    } finally {
      await this.#member.rows.close();
    }
  }

  #watch(): void {
    const { host } = this.#member.node;
    const onReplaced = (): void => {
      if (!this.#closed.signal.aborted) this.#joining ??= this.#joinAgain();
    };
    host.onEvent((event) => event.kind === "removed" && event.joinsAgain && onReplaced());
    if (joinsAgain(host.layout(), host.id)) onReplaced();
  }

  async #joinAgain(): Promise<void> {
    // A listener must not call back into the node.
    await new Promise(setImmediate);
    const { signal } = this.#closed;
    const removedIn = this.#member.node.layout();
    try {
      await this.#stop();
      this.#member = await this.#deps.startAgain(removedIn, signal);
      this.#isStopped = false;
    } catch (error) {
      if (!signal.aborted) this.#deps.onFatal(error);
    }
    this.#joining = undefined;
    if (!this.#isStopped) this.#watch();
  }
}
