/**
 * A member of a cluster with a node of an overlay beside it, in which it says who owns what. To its
 * program it is the same door as without.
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

  /** Rejects as `startOverlay` does, and then the member is stopped too. */
  static async start(node: RunningNode, settings: OverlaySettings): Promise<AnnouncedMember> {
    try {
      return new AnnouncedMember(node, await startOverlay(settings));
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

/**
 * A member of a cluster that says in an overlay who owns what, for those who hold no layout.
 *
 *     at the start, at every new layout, and long before a notice expires
 *       └─▶ each partition that it owns ──▶ its owners, where they are, and since which epoch
 *
 * Every owner says it, so that the notice stays when some of them are gone. One at a time: a notice
 * that comes a moment later costs nobody more than a look.
 */

interface AnnouncingMember {
  readonly id: NodeId;
  /** With the addresses as they are now. */
  layout(): Layout;
}

/** A new layout comes in many steps, and members find each other at the start. */
const DEBOUNCE_MS = 500;
/** Something could not be said. */
const RETRY_MS = 10_000;

class Announcer {
  readonly #member: AnnouncingMember;
  readonly #overlay: OverlayHost;
  readonly #intervalMs: number;
  #timer: NodeJS.Timeout | undefined = undefined;
  #isAnnouncing = false;
  /** The layout has changed since the round began. */
  #isStale = false;
  #isStopped = false;

  constructor(member: AnnouncingMember, overlay: OverlayHost) {
    this.#member = member;
    this.#overlay = overlay;
    this.#intervalMs = overlay.recordTtlMs / 4;
  }

  /** Once at the start, and at every new layout. */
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
