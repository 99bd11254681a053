/**
 * Lists the register keys of a partition page by page, for a new or recovering owner.
 *
 * Only this node knows the scan position, so a listing must start over after a restart. A scan may
 * miss keys that are written while it runs, so those are appended to the last page.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { NO_BALLOT } from "../../protocol/ballot.ts";
import { PageServer } from "../../protocol/page-server.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { ListRegistersResponse, LocalListRegistersRequest } from "./messages.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

export interface VoterRegistryView {
  readonly isUsed: boolean;
  isIntact(now: Instant, owners: readonly NodeId[]): boolean;
}

/** Reports the partitions whose acceptor state this node still has to recover. */
export interface LostPartitions {
  hasLost(partition: number): boolean;
}

const SLICE_ROWS = 16;
const PAGE_KEYS = 256;
/** Beyond this many concurrent writes, the requester is gone or too slow and must start over. */
const WRITTEN_MAX = 16_384;

export class RegisterLister {
  readonly #rows: AcceptorStore;
  readonly #layout: () => Layout;
  readonly #registry: VoterRegistryView;
  readonly #losses: LostPartitions;
  /** The state of a scan is the set of keys written since it started. */
  readonly #pages: PageServer<Set<Key>, ListRegistersResponse>;

  constructor(
    rows: AcceptorStore,
    layout: () => Layout,
    registry: VoterRegistryView,
    losses: LostPartitions,
  ) {
    this.#registry = registry;
    this.#losses = losses;
    this.#rows = rows;
    this.#pages = new PageServer(rows);
    this.#layout = layout;
  }

  /**
   * Records a write for running listings. Finished listings stay valid, because later writes reach
   * the new owners too.
   */
  onWritten(partition: number, key: Key): void {
    this.#pages.dropWhere((scan) => {
      if (scan.partition !== partition || scan.cursor.isDone) return false;
      scan.state.add(key);
      return scan.state.size > WRITTEN_MAX;
    });
  }

  removePeer(peer: NodeId): void {
    this.#pages.dropWhere((_, reader) => reader === peer);
  }

  /** Returns undefined if the requester must start from the first page or retry later. */
  nextPage(
    now: Instant,
    from: NodeId,
    request: LocalListRegistersRequest,
  ): ListRegistersResponse | undefined {
    const { id, partition, epoch, page } = request;
    const layout = this.#layout();
    if (partition >= layout.partitionCount || layout.epochOf(partition) !== epoch) return undefined;
    return this.#pages.serve(from, request, new Set(), (cursor, written) => {
      const keys = readKeys(cursor, written);
      const isLast = cursor.isDone;
      const { isUsed } = this.#registry;
      const isKnown = isUsed && this.#registry.isIntact(now, layout.owners(partition));
      const hasLost = this.#losses.hasLost(partition) || !this.#rows.isComplete(partition);
      const storedFloor = this.#rows.floor(partition);
      const isIntact = isKnown && !hasLost && storedFloor !== DAMAGED;
      const floor = storedFloor === DAMAGED ? NO_BALLOT : storedFloor;
      return { kind: "list-registers-response", id, page, isLast, isUsed, isIntact, floor, keys };
    });
  }
}

function readKeys(cursor: PartitionCursor, written: ReadonlySet<Key>): readonly Key[] {
  const keys: Key[] = [];
  while (keys.length < PAGE_KEYS && !cursor.isDone) {
    const { entries, damaged } = cursor.read(SLICE_ROWS);
    keys.push(...entries.map(({ key }) => key), ...damaged);
  }
  if (cursor.isDone) keys.push(...written);
  return keys;
}
