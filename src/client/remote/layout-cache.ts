/**
 * A client's cached copy of the layout.
 *
 * Layouts are immutable and ordered by epoch, so the cache is either current or behind, and never
 * inconsistent. Handshakes and receipts carry an epoch, which reveals a stale cache. Staleness
 * costs at most a forwarded request.
 */
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";

const NO_OWNERS: readonly NodeId[] = [];

export class LayoutCache {
  #layout: Layout | undefined = undefined;

  get layout(): Layout | undefined {
    return this.#layout;
  }

  /**
   * Returns true if the cache changed. It ignores older layouts, which a lagging node can send, and
   * layouts of another cluster, which a wrong seed can send. At the same epoch, only addresses are
   * updated.
   */
  adopt(layout: Layout): boolean {
    const current = this.#layout;
    if (current !== undefined) {
      if (layout.clusterId !== current.clusterId || layout.epoch < current.epoch) return false;
      if (layout.epoch === current.epoch) return this.#adoptAddresses(current, layout);
    }
    this.#layout = layout;
    return true;
  }

  isBehind(epoch: number): boolean {
    return this.#layout === undefined || epoch > this.#layout.epoch;
  }

  /** Returns the key's replicas in a region, in preference order, or none without a layout. */
  ownersOf(key: Key, region = ""): readonly NodeId[] {
    return this.#layout?.localOwners(this.#layout.partitioner.of(key), region) ?? NO_OWNERS;
  }

  /** Returns an empty string if the member's address is unknown. */
  addressOf(node: NodeId): string | undefined {
    return this.#layout?.node(node)?.address;
  }

  /** Adopts changed addresses. An empty address never replaces a known one. */
  #adoptAddresses(current: Layout, received: Layout): boolean {
    if (current.fingerprint() !== received.fingerprint()) return false;
    const hasMoved = ({ id, address }: LayoutNode): boolean =>
      address !== "" && address !== current.node(id)?.address;
    if (!received.nodes.some(hasMoved)) return false;
    this.#layout = current.withAddresses((id) => received.node(id)?.address ?? "");
    return true;
  }
}
