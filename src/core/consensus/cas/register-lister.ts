/**
 * Which registers this node knows of a partition, told page by page to whoever is to own it.
 *
 * Where a scan stands is known here alone; after a restart it has to begin anew. A scan may pass
 * over what is written meanwhile, so those keys are told behind the others.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { DAMAGED, type ScanPosition } from "../../storage/engine.ts";
import type { ListRegistersRequest, ListRegistersResponse } from "./messages.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export interface VoterRegistryView {
  readonly isUsed: boolean;
  isIntact(now: Instant, owners: readonly NodeId[]): boolean;
}

/** Of which partitions this node has votes to learn again. */
export interface LostPartitions {
  hasLost(partition: number): boolean;
}

interface Listing {
  readonly partition: number;
  readonly written: Set<Key>;
  next: ScanPosition | undefined;
  isAtEnd: boolean;
  lastResponse: ListRegistersResponse | undefined;
}

const SLICE_ROWS = 16;
const PAGE_KEYS = 256;
/** Of one peer. */
const LISTINGS_MAX = 32;
/** Beyond that whoever asks has gone, or is too slow, and has to begin anew. */
const WRITTEN_MAX = 16_384;

export class RegisterLister {
  readonly #rows: AcceptorStore;
  readonly #layout: () => Layout;
  readonly #registry: VoterRegistryView;
  readonly #losses: LostPartitions;
  /**
   * By peer and number. A peer asks for one after the other, but what it has asked before may come
   * late, and must not take the place of what it asks now.
   */
  readonly #listings: Map<NodeId, Map<number, Listing>> = new Map();

  constructor(
    rows: AcceptorStore,
    layout: () => Layout,
    registry: VoterRegistryView,
    losses: LostPartitions,
  ) {
    this.#registry = registry;
    this.#losses = losses;
    this.#rows = rows;
    this.#layout = layout;
  }

  /** A listing stays when all is told; what is written then is on the new owners as well. */
  onWritten(partition: number, key: Key): void {
    for (const peerListings of this.#listings.values()) {
      for (const [id, listing] of peerListings) {
        if (listing.partition !== partition || listing.isAtEnd) continue;
        listing.written.add(key);
        if (listing.written.size > WRITTEN_MAX) peerListings.delete(id);
      }
    }
  }

  removePeer(peer: NodeId): void {
    this.#listings.delete(peer);
  }

  /** Nothing, when it has to be asked for from the first page on, or later. */
  nextPage(
    now: Instant,
    from: NodeId,
    { id, partition, epoch, page }: ListRegistersRequest,
  ): ListRegistersResponse | undefined {
    const layout = this.#layout();
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    if (page === 0) this.#startListing(from, id, partition);
    const listing = this.#listings.get(from)?.get(id);
    if (listing === undefined) return undefined;
    if (listing.lastResponse?.page === page) return listing.lastResponse;
    if (page !== (listing.lastResponse?.page ?? -1) + 1) return undefined;
    const keys = this.#readPage(listing);
    const isLast = listing.isAtEnd;
    const { isUsed } = this.#registry;
    const isKnown = isUsed && this.#registry.isIntact(now, layout.owners(partition));
    const hasLost = this.#losses.hasLost(partition) || !this.#rows.isComplete(partition);
    const storedFloor = this.#rows.floor(partition);
    const isIntact = isKnown && !hasLost && storedFloor !== DAMAGED;
    const floor = storedFloor === DAMAGED ? NO_BALLOT : storedFloor;
    listing.lastResponse = {
      kind: "list-registers-response",
      id,
      page,
      isLast,
      isUsed,
      isIntact,
      floor,
      keys,
    };
    return listing.lastResponse;
  }

  #startListing(from: NodeId, id: number, partition: number): void {
    const peerListings = this.#listings.get(from) ?? new Map<number, Listing>();
    this.#listings.set(from, peerListings);
    if (peerListings.has(id)) return;
    const start = {
      written: new Set<Key>(),
      next: undefined,
      isAtEnd: false,
      lastResponse: undefined,
    };
    peerListings.set(id, { partition, ...start });
    const [oldest] = peerListings.keys();
    if (peerListings.size > LISTINGS_MAX) peerListings.delete(oldest!);
  }

  #readPage(listing: Listing): readonly Key[] {
    const keys: Key[] = [];
    while (keys.length < PAGE_KEYS && !listing.isAtEnd) {
      const slice = this.#rows.scan(listing.partition, listing.next, SLICE_ROWS);
      for (const { key } of slice.entries) keys.push(key);
      keys.push(...(slice.damaged ?? []));
      listing.next = slice.next;
      listing.isAtEnd = slice.next === undefined;
    }
    if (listing.isAtEnd) keys.push(...listing.written);
    return keys;
  }
}
