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
import { PageServer } from "../../protocol/page-server.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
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

const SLICE_ROWS = 16;
const PAGE_KEYS = 256;
/** Beyond that whoever asks has gone, or is too slow, and has to begin anew. */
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

  /** A listing stays when all is told; what is written then is on the new owners as well. */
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

  /** Nothing, when it has to be asked for from the first page on, or later. */
  nextPage(
    now: Instant,
    from: NodeId,
    request: ListRegistersRequest,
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
