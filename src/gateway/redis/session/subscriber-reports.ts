/**
 * Reports the subscriber counts of one listener to every member, including its own node. See
 * `server/runtime/subscriber-counts.ts`.
 *
 * A member has one report in flight, and the changes made meanwhile share the next one. An empty
 * report renews the member's lease every second. A member that has missed a report, or has dropped
 * the counts, gets all of them again.
 */
import { randomUUID } from "node:crypto";
import type { AdminBackend } from "../../../client/api/catalogue-client.ts";
import type { NodeId } from "../../../core/model/node-id.ts";

interface Member {
  readonly id: NodeId;
  readonly changed: Set<string>;
  sequence: number;
  isResponsive: boolean;
  /** Settles after the last report that was started or queued. */
  done: Promise<void>;
  isQueued: boolean;
}

const RENEW_MS = 1_000;
const TIMEOUT_MS = 1_000;
/** JSON may need six bytes for a character, and an admin request is limited to 512 KiB. */
const PAGE_CHARACTERS_MAX = 64 * 1024;
const ENTRY_CHARACTERS = 16;

export class SubscriberReports {
  readonly #backend: AdminBackend;
  readonly #node: NodeId;
  readonly #listener: string = randomUUID();
  readonly #counts: Map<string, number> = new Map();
  readonly #members: Map<NodeId, Member> = new Map();
  readonly #timer: NodeJS.Timeout;

  constructor(backend: AdminBackend, node: NodeId) {
    this.#backend = backend;
    this.#node = node;
    this.#timer = setInterval(() => {
      // This goes on without subscribers, because a member may have missed the last change.
      if (this.#members.size > 0) void this.flush();
    }, RENEW_MS).unref();
  }

  /** `name` starts with a `SubscriptionTag`. */
  set(name: string, count: number): void {
    if (count > 0) this.#counts.set(name, count);
    else this.#counts.delete(name);
    for (const { changed } of this.#members.values()) changed.add(name);
  }

  /** Resolves once the responsive members of this node's region have the changes. */
  flush(): Promise<unknown> {
    const layout = this.#backend.layout();
    const ids = new Set([this.#node, ...layout.nodes.map(({ id }) => id)]);
    for (const id of this.#members.keys()) if (!ids.has(id)) this.#members.delete(id);
    const region = layout.regionOf(this.#node);
    const awaited = [...ids]
      .map((id) => this.#enqueue(id))
      .filter(({ id, isResponsive }) => isResponsive && layout.regionOf(id) === region);
    return Promise.all(awaited.map(({ done }) => done));
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #enqueue(id: NodeId): Member {
    const member = this.#members.get(id) ?? {
      id,
      changed: new Set(this.#counts.keys()),
      sequence: 0,
      isResponsive: true,
      done: Promise.resolve(),
      isQueued: false,
    };
    this.#members.set(id, member);
    if (!member.isQueued) member.done = member.done.then(() => this.#report(member));
    member.isQueued = true;
    return member;
  }

  async #report(member: Member): Promise<void> {
    const names = [...member.changed];
    member.changed.clear();
    member.isQueued = false;
    if ((await this.#send(member, names)) || !member.isResponsive) return;
    member.sequence = 0;
    await this.#send(member, [...this.#counts.keys()]);
  }

  /** Returns false unless the member has applied all pages. */
  async #send(member: Member, names: readonly string[]): Promise<boolean> {
    let at = 0;
    do {
      const counts: [string, number][] = [];
      for (let size = 0; at < names.length && size < PAGE_CHARACTERS_MAX; at++) {
        counts.push([names[at]!, this.#counts.get(names[at]!) ?? 0]);
        size += names[at]!.length + ENTRY_CHARACTERS;
      }
      const sequence = member.sequence++;
      const params = { node: this.#node, listener: this.#listener, sequence, counts };
      const result = await this.#backend
        .admin(member.id, "subscribers.report", params, TIMEOUT_MS)
        .catch(() => undefined);
      member.isResponsive = result !== undefined && "isApplied" in result;
      if (result !== undefined && "isApplied" in result && result.isApplied) continue;
      // The gap makes the member reject the next report, even if this one arrives late.
      member.sequence++;
      return false;
    } while (at < names.length);
    return true;
  }
}
