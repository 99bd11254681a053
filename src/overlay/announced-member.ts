/**
 * Runs a cluster member together with an overlay node, through which it announces partition owners.
 * To the application it is the same `Backend` as a plain member.
 */
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import type { OwnerAnnouncement } from "../core/kademlia/owner-announcement.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { RunningNode } from "../server/lifecycle/start-node.ts";
import type { OverlayHost } from "./overlay-host.ts";
import type { OverlaySettings } from "./overlay-settings.ts";
import { startOverlay } from "./start-overlay.ts";

export class AnnouncedMember implements Backend {
  readonly #node: RunningNode;
  readonly #overlay: OverlayHost;
  readonly #announcer: Announcer;

  /** If `startOverlay` fails, stops the member and rejects with that error. It gets `onFatal`. */
  static async start(
    node: RunningNode,
    settings: OverlaySettings,
    onFatal?: (error: unknown) => void,
  ): Promise<AnnouncedMember> {
    try {
      return new AnnouncedMember(node, await startOverlay(settings, undefined, onFatal));
    } catch (error) {
      await node.stop();
      throw error;
    }
  }

  private constructor(node: RunningNode, overlay: OverlayHost) {
    this.#node = node;
    this.#overlay = overlay;
    const member = { id: node.host.id, layout: () => node.layout() };
    this.#announcer = new Announcer(member, overlay);
    this.#announcer.onLayout();
    node.host.onEvent(({ kind }) => {
      if (kind === "members-updated") this.#announcer.onLayout();
    });
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    return this.#node.host.submit(request, settle);
  }

  cancel(id: number): void {
    this.#node.host.cancel(id);
  }

  layout(): Layout {
    return this.#node.host.layout();
  }

  async close(): Promise<void> {
    this.#announcer.stop();
    await Promise.all([this.#node.stop(), this.#overlay.close()]);
  }
}

interface AnnouncingMember {
  readonly id: NodeId;
  /** Returns the layout with the members' current addresses. */
  layout(): Layout;
}

/** Coalesces the many updates during a layout change and during peer discovery at startup. */
const DEBOUNCE_MS = 500;
/** Delay before repeating a round in which an announcement failed. */
const RETRY_MS = 10_000;

/**
 * Publishes a member's partition owners for clients that hold no layout.
 *
 *     at startup, after each layout change, and four times per record TTL
 *       └─▶ for each owned partition ──▶ announce its owners, their addresses and the epoch
 *
 * Every owner announces, so the record is still renewed when some owners are down. Partitions are
 * announced one at a time, because a slightly late announcement costs a client only another lookup.
 */
class Announcer {
  readonly #member: AnnouncingMember;
  readonly #overlay: OverlayHost;
  readonly #intervalMs: number;
  #timer: NodeJS.Timeout | undefined = undefined;
  #isAnnouncing = false;
  /** True if the layout changed after the current round started. */
  #isStale = false;
  #isStopped = false;

  constructor(member: AnnouncingMember, overlay: OverlayHost) {
    this.#member = member;
    this.#overlay = overlay;
    this.#intervalMs = overlay.config.recordTtlMs / 4;
  }

  /** Schedules a round. It is called at startup and after each layout change. */
  onLayout(): void {
    this.#isStale = true;
    if (!this.#isAnnouncing) this.#schedule(DEBOUNCE_MS);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  #schedule(ms: number): void {
    clearTimeout(this.#timer);
    if (!this.#isStopped) this.#timer = setTimeout(() => void this.#runRound(), ms);
  }

  async #runRound(): Promise<void> {
    this.#isAnnouncing = true;
    this.#isStale = false;
    const succeeded = await this.#announceAll(this.#member.layout());
    this.#isAnnouncing = false;
    if (this.#isStale) this.#schedule(DEBOUNCE_MS);
    else this.#schedule(succeeded ? this.#intervalMs : Math.min(RETRY_MS, this.#intervalMs));
  }

  async #announceAll(layout: Layout): Promise<boolean> {
    const { clusterId, partitioner } = layout;
    let succeeded = true;
    for (let partition = 0; partition < partitioner.count; partition++) {
      if (this.#isStopped || this.#isStale) return false;
      if (!layout.isOwner(this.#member.id, partition)) continue;
      const announcement = announcementOf(layout, partition);
      succeeded = (await this.#overlay.announce(clusterId, partition, announcement)) && succeeded;
    }
    return succeeded;
  }
}

function announcementOf(layout: Layout, partition: number): OwnerAnnouncement {
  return {
    epoch: layout.epochOf(partition),
    partitions: layout.partitioner.count,
    owners: layout
      .owners(partition)
      .map((node) => ({ node, address: layout.node(node)?.address ?? "" })),
  };
}
