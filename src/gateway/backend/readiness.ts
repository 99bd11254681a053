/**
 * Whether clients should be sent to this node, and if not, why not.
 *
 *     starting ──▶ waits: for members to take it in, or to say whether its rows count
 *              ──▶ ready ──told to stop──▶ leaving
 *
 * That others are away is no reason: when all nodes of a cluster lose each other, each still does
 * what it can.
 */
import type { Host } from "../../server/runtime/host.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";

export class Readiness {
  #host: Host | undefined = undefined;
  /** Nothing once it runs. */
  #waitReason: string | undefined = "the node is starting";
  readonly #leaving: AbortController = new AbortController();

  /** What a node waits for it says before it runs. */
  onEvent(event: NodeEvent): void {
    const isWaiting = event.kind === "restore-check-waiting" || event.kind === "join-waiting";
    if (isWaiting && this.#waitReason !== undefined) this.#waitReason = event.reason;
  }

  /** The node runs. One of an overlay has no host of a member. */
  serve(host: Host | undefined): void {
    this.#host = host;
    this.#waitReason = undefined;
  }

  /** From now on clients should go elsewhere; those that come are served for as long as it runs. */
  leave(): void {
    this.#leaving.abort();
  }

  /** Ends what would go on for ever. Requests that have an end are served to it. */
  get leaving(): AbortSignal {
    return this.#leaving.signal;
  }

  /** None when it is ready. */
  get reasons(): readonly string[] {
    if (this.leaving.aborted) return ["the node is about to stop"];
    if (this.#waitReason !== undefined) return [this.#waitReason];
    const host = this.#host;
    if (host === undefined) return [];
    if (host.state !== "running") return [`the node is ${host.state}`];
    const isMember = host.layout().node(host.id) !== undefined;
    return isMember ? [] : [`${host.id} is no member of its cluster`];
  }

  /** Whether it is worth waiting for: a node that has stopped is none. */
  get isAlive(): boolean {
    return this.#host?.state !== "stopped";
  }
}
