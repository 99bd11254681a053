/**
 * Stores the node's layout. A new layout takes effect only once it is durable.
 *
 *     received ──▶ being stored ──durable──▶ adopted
 *
 * A node that confirmed the end of an epoch and forgot that in a crash would accept writes for an
 * epoch that all other nodes have left.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { readLayout, writeLayout } from "../../protocol/layout-codec.ts";
import type { RowStore } from "./row-store.ts";
import { SystemRows } from "./system-rows.ts";

const ROW = "layout";
/**
 * An empty row stamped with the node's actor ID. It shows that this actor stored the layout, and
 * did not inherit it from a restored or copied disk.
 */
const WITNESS_ROW = "witness";
const ROW_VERSION = 1;
const ROW_BYTES = 4_096;
const REQUEST_INTERVAL_MS = 50;

export class PersistedLayout {
  readonly #rows: SystemRows;
  readonly #onAdopted: (now: Instant, before: Layout) => void;
  #current: Layout;
  #storing: Layout | undefined = undefined;
  #requestedAt: Instant = Number.NEGATIVE_INFINITY;

  /** The `configured` layout applies until the cluster has agreed on a later one. */
  constructor(
    configured: Layout,
    rows: SystemRows,
    onAdopted: (now: Instant, before: Layout) => void,
  ) {
    const stored = decodeLayoutRow(rows.get(ROW) ?? EMPTY_BYTES);
    this.#rows = rows;
    this.#onAdopted = onAdopted;
    this.#current = stored !== undefined && stored.epoch > configured.epoch ? stored : configured;
  }

  get current(): Layout {
    return this.#current;
  }

  /** The latest agreed layout, even if it is not durable on this node yet. */
  get latest(): Layout {
    return this.#storing ?? this.#current;
  }

  /** Whether to request a peer's later layout now. It is false if a request was sent recently. */
  shouldRequest(now: Instant, epoch: number): boolean {
    if (epoch <= this.#current.epoch || now - this.#requestedAt < REQUEST_INTERVAL_MS) return false;
    this.#requestedAt = now;
    return true;
  }

  /**
   * Stores and adopts a layout, unless it is not newer or belongs to another cluster. A layout with
   * a different partition count is ignored too, because no key could be found under it.
   */
  offer(layout: Layout): void {
    const { latest } = this;
    if (layout.epoch <= latest.epoch || layout.clusterId !== latest.clusterId) return;
    if (layout.partitionCount !== latest.partitionCount) return;
    this.#storing = layout;
    // Rule P23: a voter that fell back to an earlier epoch in a crash would vote in it again.
    this.#rows.putVital(ROW, encodeLayoutRow(layout), (now, result) => {
      if (this.#storing === layout) this.#storing = undefined;
      this.#requestedAt = Number.NEGATIVE_INFINITY;
      // If the disk is full, the node keeps its layout and requests the new one again. Until then
      // it cannot serve requests for the later epoch.
      if (result !== "durable" || layout.epoch <= this.#current.epoch) return;
      if (this.#rows.getStamped(WITNESS_ROW) === undefined) {
        this.#rows.putStamped(WITNESS_ROW, EMPTY_BYTES, () => {});
      }
      const before = this.#current;
      this.#current = layout;
      this.#onAdopted(now, before);
    });
  }
}

/** Reads the stored layout before there is a node. It is absent until the first change. */
export function readPersistedLayout(store: Pick<RowStore, "get">): Layout | undefined {
  const rows = new SystemRows(
    { get: store.get.bind(store), persist: () => {} },
    { high: 0, low: 0 },
  );
  return decodeLayoutRow(rows.get(ROW) ?? EMPTY_BYTES);
}

export function encodeLayoutRow(layout: Layout): Uint8Array {
  const writer = new ByteWriter(ROW_BYTES);
  writer.u8(ROW_VERSION);
  writeLayout(writer, layout);
  return writer.finish();
}

/** Returns undefined for malformed bytes. */
export function decodeLayoutRow(bytes: Uint8Array): Layout | undefined {
  const reader = new ByteReader(bytes);
  return reader.u8() === ROW_VERSION ? readLayout(reader) : undefined;
}

/** Reads only the epoch, without decoding the layout. Returns undefined for malformed bytes. */
export function decodeLayoutEpoch(bytes: Uint8Array): number | undefined {
  const reader = new ByteReader(bytes);
  const epoch = reader.u8() === ROW_VERSION ? reader.varint() : undefined;
  return reader.failed ? undefined : epoch;
}
