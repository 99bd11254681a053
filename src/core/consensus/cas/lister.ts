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
import type { RegistersAsk, RegistersTold } from "./messages.ts";
import type { VoteRows } from "./vote-rows.ts";

export interface ListedRoll {
  readonly isUsed: boolean;
  isWhole(now: Instant, owners: readonly NodeId[]): boolean;
}

/** Of which partitions this node has votes to learn again. */
export interface Losses {
  hasLost(partition: number): boolean;
}

interface Listing {
  readonly partition: number;
  readonly written: Set<Key>;
  next: ScanPosition | undefined;
  isAtEnd: boolean;
  told: RegistersTold | undefined;
}

const SLICE_ROWS = 16;
const PAGE_KEYS = 256;
/** Of one peer. */
const LISTINGS_MAX = 32;
/** Beyond that whoever asks has gone, or is too slow, and has to begin anew. */
const WRITTEN_MAX = 16_384;

export class Lister {
  readonly #rows: VoteRows;
  readonly #layout: () => Layout;
  readonly #roll: ListedRoll;
  readonly #losses: Losses;
  /**
   * By peer and number. A peer asks for one after the other, but what it has asked before may come
   * late, and must not take the place of what it asks now.
   */
  readonly #listings: Map<NodeId, Map<number, Listing>> = new Map();

  constructor(rows: VoteRows, layout: () => Layout, roll: ListedRoll, losses: Losses) {
    this.#roll = roll;
    this.#losses = losses;
    this.#rows = rows;
    this.#layout = layout;
  }

  /** A listing stays when all is told; what is written then is on the new owners as well. */
  onWritten(partition: number, key: Key): void {
    for (const ofPeer of this.#listings.values()) {
      for (const [id, listing] of ofPeer) {
        if (listing.partition !== partition || listing.isAtEnd) continue;
        listing.written.add(key);
        if (listing.written.size > WRITTEN_MAX) ofPeer.delete(id);
      }
    }
  }

  forget(peer: NodeId): void {
    this.#listings.delete(peer);
  }

  /** Nothing, when it has to be asked for from the first page on, or later. */
  answer(
    now: Instant,
    from: NodeId,
    { id, partition, epoch, page }: RegistersAsk,
  ): RegistersTold | undefined {
    const layout = this.#layout();
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    if (page === 0) this.#begin(from, id, partition);
    const listing = this.#listings.get(from)?.get(id);
    if (listing === undefined) return undefined;
    if (listing.told?.page === page) return listing.told;
    if (page !== (listing.told?.page ?? -1) + 1) return undefined;
    const keys = this.#read(listing);
    const isLast = listing.isAtEnd;
    const { isUsed } = this.#roll;
    const isKnown = isUsed && this.#roll.isWhole(now, layout.owners(partition));
    const hasLost = this.#losses.hasLost(partition) || !this.#rows.isComplete(partition);
    const known = this.#rows.floor(partition);
    const isWhole = isKnown && !hasLost && known !== DAMAGED;
    const floor = known === DAMAGED ? NO_BALLOT : known;
    listing.told = { kind: "registers-told", id, page, isLast, isUsed, isWhole, floor, keys };
    return listing.told;
  }

  #begin(from: NodeId, id: number, partition: number): void {
    const ofPeer = this.#listings.get(from) ?? new Map<number, Listing>();
    this.#listings.set(from, ofPeer);
    if (ofPeer.has(id)) return;
    const start = { written: new Set<Key>(), next: undefined, isAtEnd: false, told: undefined };
    ofPeer.set(id, { partition, ...start });
    const [oldest] = ofPeer.keys();
    if (ofPeer.size > LISTINGS_MAX) ofPeer.delete(oldest!);
  }

  #read(listing: Listing): readonly Key[] {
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
