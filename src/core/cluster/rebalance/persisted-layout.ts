/**
 * The layout that a node goes by: a new one only from when it is durable.
 *
 *     told ──▶ being stored ──durable──▶ adopted
 *
 * A node that had said "that is over" and has forgotten it after a crash would let a write through
 * that everybody else has left behind.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { readLayout, writeLayout } from "../../protocol/layout-codec.ts";
import type { SystemRows } from "./system-rows.ts";

const ROW = "layout";
const WITNESS_ROW = "witness";
const ROW_VERSION = 1;
const ROW_BYTES = 4_096;
const REQUEST_INTERVAL_MS = 50;

export class PersistedLayout {
  readonly #rows: SystemRows;
  readonly #onAdopted: (now: Instant, before: Layout) => void;
  #current: Layout;
  #storing: Layout | undefined = undefined;
  #firstElection: number | undefined;
  #requestedAt: Instant = Number.NEGATIVE_INFINITY;

  /** `given`: what the settings say. It holds until the cluster has agreed on something else. */
  constructor(
    configured: Layout,
    rows: SystemRows,
    onAdopted: (now: Instant, before: Layout) => void,
  ) {
    const row = rows.get(ROW);
    const reader = new ByteReader(row ?? EMPTY_BYTES);
    const firstElection = reader.varint();
    const stored = reader.failed ? undefined : layoutFromRow(reader);
    const isOwn = stored !== undefined && rows.getSigned(WITNESS_ROW) !== undefined;
    this.#firstElection = isOwn ? firstElection : undefined;
    this.#rows = rows;
    this.#onAdopted = onAdopted;
    this.#current = stored !== undefined && stored.epoch > configured.epoch ? stored : configured;
  }

  get current(): Layout {
    return this.#current;
  }

  /** The latest that was agreed on, also while it is not durable here. */
  get latest(): Layout {
    return this.#storing ?? this.#current;
  }

  /**
   * In which epoch the voters were elected that this actor first heard of. Of elections before, and
   * of that one, it may have forgotten what it said.
   */
  get firstElection(): number {
    return this.#firstElection ?? this.#current.votersSince;
  }

  /** Somebody goes by a later one: whether to ask for it now, or an answer is on its way. */
  shouldRequest(now: Instant, epoch: number): boolean {
    if (epoch <= this.#current.epoch || now - this.#requestedAt < REQUEST_INTERVAL_MS) return false;
    this.#requestedAt = now;
    return true;
  }

  /**
   * What is not later than what there is, or of another cluster, is passed over. A cluster keeps
   * its partition count: by another one nobody would find anything again.
   */
  offer(layout: Layout): void {
    const { latest } = this;
    if (layout.epoch <= latest.epoch || layout.clusterId !== latest.clusterId) return;
    if (layout.partitionCount !== latest.partitionCount) return;
    this.#storing = layout;
    this.#firstElection ??= layout.votersSince;
    const writer = new ByteWriter(ROW_BYTES);
    writer.varint(this.#firstElection);
    writer.raw(encodeLayoutRow(layout));
    this.#rows.putVital(ROW, writer.finish(), (now, result) => {
      if (this.#storing === layout) this.#storing = undefined;
      this.#requestedAt = Number.NEGATIVE_INFINITY;
      // Without room for it the node stays behind, asks again, and serves nobody who is ahead.
      if (result !== "durable" || layout.epoch <= this.#current.epoch) return;
      if (this.#rows.getSigned(WITNESS_ROW) === undefined) {
        this.#rows.putSigned(WITNESS_ROW, EMPTY_BYTES, () => {});
      }
      const before = this.#current;
      this.#current = layout;
      this.#onAdopted(now, before);
    });
  }
}

export function encodeLayoutRow(layout: Layout): Uint8Array {
  const writer = new ByteWriter(ROW_BYTES);
  writer.u8(ROW_VERSION);
  writeLayout(writer, layout);
  return writer.finish();
}

/** Nothing for malformed bytes. */
export function decodeLayoutRow(bytes: Uint8Array): Layout | undefined {
  return layoutFromRow(new ByteReader(bytes));
}

/** Without making a layout of them. Nothing for malformed bytes. */
export function decodeLayoutEpoch(bytes: Uint8Array): number | undefined {
  const reader = new ByteReader(bytes);
  const epoch = reader.u8() === ROW_VERSION ? reader.varint() : undefined;
  return reader.failed ? undefined : epoch;
}

function layoutFromRow(reader: ByteReader): Layout | undefined {
  return reader.u8() === ROW_VERSION ? readLayout(reader) : undefined;
}
