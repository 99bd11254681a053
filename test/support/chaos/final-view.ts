/**
 * Presents the end state of a chaos run (client history, rows and node status) as the `RunView`
 * that the simulator's checkers expect.
 *
 * The messages and disks of a real process are not observable, so checkers that need them cannot
 * run here. Two of them are reimplemented on the history and the GC log: `lost-acks.ts` and
 * `gone-values.ts`.
 */
import assert from "node:assert/strict";
import { DEFAULT_CONFIG, type NodeConfig } from "#src/core/protocol/config.ts";
import type { SipKey } from "#src/core/base/hashes/siphash.ts";
import { wrapRecord } from "#src/core/storage/row.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { PartitionHolders } from "#src/core/model/ring/changes/layout-change.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { DAMAGED, type RowEntry, type RowRead } from "#src/core/storage/engine.ts";
import type { Phase, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";

export interface Final {
  readonly now: number;
  readonly history: readonly HistoryEntry[];
  readonly layout: Layout;
  readonly secret: SipKey;
  /** The encoded record per node and key, or null if the node cannot read it. */
  readonly rows: ReadonlyMap<NodeId, ReadonlyMap<Key, Uint8Array | null>>;
  readonly openRequests: ReadonlyMap<NodeId, number>;
}

export class FinalView implements RunView {
  readonly now: number;
  readonly phase: Phase = "done";
  readonly history: readonly HistoryEntry[];
  readonly commandRequests: readonly HistoryEntry[] = [];
  readonly receivedElements: RunView["receivedElements"] = new Map();
  readonly journalHistory: RunView["journalHistory"] = { feeds: [], archives: [] };
  readonly commandHistory: RunView["commandHistory"] = [];
  readonly nodes: readonly NodeId[];
  readonly layout: Layout;
  readonly config: NodeConfig = DEFAULT_CONFIG;
  readonly secret: SipKey;
  readonly keys: readonly Key[];
  readonly storage = "log";
  readonly #rows: ReadonlyMap<NodeId, ReadonlyMap<Key, RowRead>>;
  readonly #openRequests: ReadonlyMap<NodeId, number>;

  constructor({ now, history, layout, secret, rows, openRequests }: Final) {
    this.now = now;
    this.history = history;
    this.layout = layout;
    this.secret = secret;
    this.nodes = layout.nodes.map(({ id }) => id);
    this.keys = [...new Set(history.map(({ key }) => key))];
    this.#openRequests = openRequests;
    this.#rows = new Map([...rows].map(([node, ofNode]) => [node, readable(ofNode)]));
  }

  regionOf(node: NodeId): string {
    return this.layout.regionOf(node);
  }

  isUp(): boolean {
    return true;
  }

  openRequests(node: NodeId): number {
    return this.#openRequests.get(node) ?? 0;
  }

  /** A step that is open at the end counts as a leaked request. */
  openSteps(): number {
    return 0;
  }

  /** No client is waiting at the end. `openRequests` reports leaked requests. */
  requestsInFlight(): number {
    return 0;
  }

  replicas(key: Key): readonly NodeId[] {
    return this.layout.ownersOf(key);
  }

  holders(key: Key): PartitionHolders {
    return this.layout.holders(this.layout.partitioner.of(key));
  }

  get members(): readonly NodeId[] {
    return this.nodes;
  }

  contents(node: NodeId): readonly RowEntry[] {
    const entries: RowEntry[] = [];
    for (const [key, row] of this.#rowsOf(node)) {
      if (row !== undefined && row !== DAMAGED) entries.push({ key, row });
    }
    return entries;
  }

  row(node: NodeId, key: Key): RowRead {
    return this.#rowsOf(node).get(key);
  }

  /**
   * The rows come from a log engine that syncs before it acknowledges, so they count as durable.
   */
  durableRow(node: NodeId, key: Key): RowRead {
    return this.row(node, key);
  }

  storedRow(): never {
    throw new Error("a chaos run copies only the data rows of its nodes");
  }

  durableStoredRow(): never {
    return this.storedRow();
  }

  layoutOf(): Layout {
    return this.layout;
  }

  wallMs(): number {
    return 0;
  }

  latestWallMs(): number {
    return this.wallMs();
  }

  clocks(): never {
    throw new Error("a chaos run does not record the clocks of its nodes");
  }

  /** Hints are not observable from outside the node. */
  hint(): RowRead {
    return undefined;
  }

  durableHint(): RowRead {
    return undefined;
  }

  storedIdentity(): undefined {
    return undefined;
  }

  eventCount(): number {
    return 0;
  }

  faultCount(): number {
    return 0;
  }

  #rowsOf(node: NodeId): ReadonlyMap<Key, RowRead> {
    const rows = this.#rows.get(node);
    assert(rows !== undefined, `the rows of ${node} were not copied`);
    return rows;
  }
}

function readable(rows: ReadonlyMap<Key, Uint8Array | null>): ReadonlyMap<Key, RowRead> {
  return new Map(
    [...rows].map(([key, record]) => [key, record === null ? DAMAGED : wrapRecord(0, record)]),
  );
}
