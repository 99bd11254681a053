/**
 * Serves partition scans to peers as numbered pages.
 *
 * A peer picks a scan id and requests pages 0, 1, 2 and so on. The cursor exists only on this node,
 * so after a restart or an eviction the peer has to start again with a new id. The latest page is
 * cached and sent again when a request is repeated. The caller checks epochs and fills the pages.
 */
import type { NodeId } from "../model/ring/node-id.ts";
import type { RowScanner } from "../storage/engine.ts";
import { KeyspaceScanner } from "../storage/key-selection.ts";
import { PartitionCursor } from "../storage/partition-cursor.ts";

interface PageRequest {
  readonly id: number;
  readonly partition: number;
  readonly page: number;
  /** Limits the scan to these keyspaces. */
  readonly keyspaces?: readonly string[];
}

interface NumberedPage {
  readonly page: number;
  readonly isLast: boolean;
}

export interface PagedScan<State, Page> {
  readonly partition: number;
  readonly cursor: PartitionCursor;
  /** The caller's data for this scan. */
  readonly state: State;
  lastPage: Page | undefined;
}

/** A peer may have several scans, so that a delayed request cannot replace its current one. */
const SCANS_PER_PEER_MAX = 32;

export class PageServer<State, Page extends NumberedPage> {
  readonly #rows: RowScanner;
  /** By peer and scan id, least recently used first. */
  readonly #scans: Map<NodeId, Map<number, PagedScan<State, Page>>> = new Map();

  constructor(rows: RowScanner) {
    this.#rows = rows;
  }

  find(peer: NodeId, id: number): PagedScan<State, Page> | undefined {
    return this.#scans.get(peer)?.get(id);
  }

  /**
   * Returns the requested page, or undefined if the scan is unknown or the page is out of order.
   * A scan that has missed rows is dropped, so that the peer starts again.
   * `initial` becomes the state of the scan if this request starts it.
   */
  serve(
    peer: NodeId,
    { id, partition, page, keyspaces }: PageRequest,
    initial: State,
    readPage: (cursor: PartitionCursor, state: State) => Page,
  ): Page | undefined {
    let scan = this.find(peer, id);
    if (scan === undefined && page === 0) {
      const rows =
        keyspaces === undefined ? this.#rows : new KeyspaceScanner(this.#rows, keyspaces);
      const cursor = new PartitionCursor(rows, partition);
      scan = { partition, cursor, state: initial, lastPage: undefined };
    }
    if (scan?.partition !== partition) return undefined;
    this.#touch(peer, id, scan);
    const { lastPage } = scan;
    if (lastPage?.page === page) return lastPage;
    if (page !== (lastPage?.page ?? -1) + 1 || lastPage?.isLast === true) return undefined;
    scan.lastPage = readPage(scan.cursor, scan.state);
    if (!scan.cursor.hasGap) return scan.lastPage;
    this.#scans.get(peer)!.delete(id);
    return undefined;
  }

  /** Visits every scan and drops those for which `shouldDrop` returns true. */
  dropWhere(shouldDrop: (scan: PagedScan<State, Page>, peer: NodeId) => boolean): void {
    for (const [peer, scans] of this.#scans) {
      for (const [id, scan] of scans) if (shouldDrop(scan, peer)) scans.delete(id);
      if (scans.size === 0) this.#scans.delete(peer);
    }
  }

  #touch(peer: NodeId, id: number, scan: PagedScan<State, Page>): void {
    let scans = this.#scans.get(peer);
    if (scans === undefined) this.#scans.set(peer, (scans = new Map()));
    scans.delete(id);
    scans.set(id, scan);
    const [oldest] = scans.keys();
    if (scans.size > SCANS_PER_PEER_MAX) scans.delete(oldest!);
  }
}
