/**
 * A member of a cluster that says in an overlay who owns what, for those who hold no layout.
 *
 *     at the start, at every new layout, and long before a notice expires
 *       └─▶ each partition that it owns ──▶ its owners, where they are, and since which epoch
 *
 * Every owner says it, so that the notice stays when some of them are gone. One at a time: a notice
 * that comes a moment later costs nobody more than a look.
 */
import type { OwnersNotice } from "../core/kademlia/owners-notice.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { NodeId } from "../core/model/ring/node-id.ts";
import type { OverlayHost } from "./overlay-host.ts";

export interface Member {
  readonly id: NodeId;
  /** With the addresses as they are now. */
  layout(): Layout;
}

/** A new layout comes in many steps, and members find each other at the start. */
const SETTLE_MS = 500;
/** Something could not be said. */
const REPEAT_MS = 10_000;

export class Announcer {
  readonly #member: Member;
  readonly #overlay: OverlayHost;
  readonly #everyMs: number;
  #timer: NodeJS.Timeout | undefined = undefined;
  #isSaying = false;
  /** The layout has changed since the round began. */
  #isOld = false;
  #isStopped = false;

  constructor(member: Member, overlay: OverlayHost) {
    this.#member = member;
    this.#overlay = overlay;
    this.#everyMs = overlay.recordLifetimeMs / 4;
  }

  /** Once at the start, and at every new layout. */
  onLayout(): void {
    this.#isOld = true;
    if (!this.#isSaying) this.#sayIn(SETTLE_MS);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  #sayIn(ms: number): void {
    clearTimeout(this.#timer);
    if (!this.#isStopped) this.#timer = setTimeout(() => void this.#say(), ms);
  }

  async #say(): Promise<void> {
    this.#isSaying = true;
    this.#isOld = false;
    const isSaid = await this.#sayAll(this.#member.layout());
    this.#isSaying = false;
    if (this.#isOld) this.#sayIn(SETTLE_MS);
    else this.#sayIn(isSaid ? this.#everyMs : Math.min(REPEAT_MS, this.#everyMs));
  }

  async #sayAll(layout: Layout): Promise<boolean> {
    const { clusterId, partitioner } = layout;
    let isSaid = true;
    for (let partition = 0; partition < partitioner.count; partition++) {
      if (this.#isStopped || this.#isOld) return false;
      if (!layout.isOwner(this.#member.id, partition)) continue;
      const notice = noticeOf(layout, partition);
      isSaid = (await this.#overlay.announce(clusterId, partition, notice)) && isSaid;
    }
    return isSaid;
  }
}

function noticeOf(layout: Layout, partition: number): OwnersNotice {
  return {
    epoch: layout.epochOf(partition),
    partitions: layout.partitioner.count,
    owners: layout
      .owners(partition)
      .map((node) => ({ node, address: layout.node(node)?.address ?? "" })),
  };
}
