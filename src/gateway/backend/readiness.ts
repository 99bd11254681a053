/**
 * Tracks whether this node should receive client traffic, and the reasons if it should not.
 *
 *     starting ──▶ waiting (to join the cluster, or for the restore check)
 *              ──▶ running (see `node-readiness.ts`) ──▶ ready ──shutdown──▶ leaving
 *
 * Losing peers does not make a node unready again. If all nodes lose contact with each other, each
 * should still serve the requests that it can. A full disk or memory does, while another node has
 * space.
 */
import type { Host } from "../../server/runtime/host.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";

interface StartupReadiness {
  readonly reasons: readonly string[];
}

export class Readiness {
  #startup: StartupReadiness | undefined = undefined;
  #host: Host | undefined = undefined;
  /** Undefined once the node is running. */
  #waitReason: string | undefined = "the node is starting";
  readonly #leaving: AbortController = new AbortController();

  /** Records the wait reason that the node reports during startup. */
  onEvent(event: NodeEvent): void {
    const isWaiting = event.kind === "restore-check-waiting" || event.kind === "join-waiting";
    if (isWaiting && this.#waitReason !== undefined) this.#waitReason = event.reason;
  }

  /** Marks the node as running. */
  serve(host: Host, startup?: StartupReadiness): void {
    this.#startup = startup;
    this.#host = host;
    this.#waitReason = undefined;
  }

  /** Marks the node as unready. Requests that still arrive are served while it runs. */
  leave(): void {
    this.#leaving.abort();
  }

  /**
   * Aborted at shutdown to end unbounded streams such as watches. Other requests complete normally.
   */
  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  /** The reasons the node is not ready. Empty when it is ready. */
  get reasons(): readonly string[] {
    if (this.leaving.aborted) return ["the node is shutting down"];
    if (this.#waitReason !== undefined) return [this.#waitReason];
    const host = this.#host!;
    if (host.state !== "running") return [`the node is ${host.state}`];
    const isMember = host.layout().node(host.id) !== undefined;
    if (!isMember) return [`${host.id} is not a member of the cluster`];
    return [...(this.#startup?.reasons ?? []), ...host.health.storageReasons()];
  }

  /** Liveness: false only after the node has stopped. */
  get isAlive(): boolean {
    return this.#host?.state !== "stopped";
  }
}
