/**
 * The old owner's side of a partition transfer. It serves the partition's rows page by page.
 *
 * The sender serves nothing until it has adopted the epoch of the request. From then on, every
 * write that it accepts is also sent to the new owner, so rows that a scan misses arrive anyway.
 * The receiver holds the cursor (see `page-reader.ts`), and starts again if the sender restarts.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { recordMetadata } from "../../model/causality/record-metadata.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { RowScanner } from "../../storage/engine.ts";
import { NO_CURSOR, readRowPage, type RowFilter } from "../../storage/page-reader.ts";
import { recordBytesOf } from "../../storage/row.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { TransferPageRequest, TransferPageResponse } from "./messages.ts";

export interface TransferSenderDeps {
  readonly rows: RowScanner;
  /** A number that differs between the boots of this node. */
  readonly boot: number;
  readonly config: Pick<LayoutConfig, "blockBytes">;
  readonly layout: () => Layout;
  readonly gcEpoch: () => number;
  readonly isRefilling: (partition: number) => boolean;
}

export interface SentPage {
  readonly response: TransferPageResponse;
  /** The size of the rows that were read. They are read in full even for metadata. */
  readonly bytes: number;
}

/** Sending or merging this many small rows takes about 1 ms. */
export const PAGE_ROWS = 64;
/** This many bytes cost both sides about as much work as one more row. */
const BYTES_PER_ROW = 1024;

const FILTERS: Readonly<Record<TransferPageRequest["kind"], RowFilter>> = {
  "rows-request": { recordOf: recordBytesOf },
  "metadata-request": { recordOf: (row) => recordMetadata(recordBytesOf(row)) },
};

/** Returns the measured cost of sending or receiving a page, in scanned rows. */
export function pageCost(rows: number, isMetadata: boolean): number {
  return isMetadata ? rows : 2 * rows;
}

export class TransferSender {
  readonly #deps: TransferSenderDeps;
  /** The epoch at which each partition was last sent in full. */
  readonly #sentEpochs: Map<number, number> = new Map();

  constructor(deps: TransferSenderDeps) {
    this.#deps = deps;
  }

  /** Returns undefined if the scan must restart from the first page or cannot be served at all. */
  respond(request: TransferPageRequest, rowsMax: number): SentPage | undefined {
    const { rows, boot, config, layout, gcEpoch, isRefilling } = this.#deps;
    const { kind, id, partition, epoch, cursor } = request;
    if (partition >= layout().partitionCount) return undefined;
    if (layout().epochOf(partition) !== epoch) return undefined;
    const bytes = Math.min(config.blockBytes, rowsMax * BYTES_PER_ROW);
    const limits = { bytes, rows: Math.ceil(bytes / BYTES_PER_ROW) };
    const page = readRowPage(rows, { boot, partition, cursor, filter: FILTERS[kind], limits });
    if (typeof page === "string") return undefined;
    const isDamaged = request.isDamaged || page.damaged.length > 0 || isRefilling(partition);
    if (page.next === NO_CURSOR && !isDamaged) this.#sentEpochs.set(partition, epoch);
    const response: TransferPageResponse = {
      kind: kind === "rows-request" ? "rows-response" : "metadata-response",
      id,
      gcEpoch: gcEpoch(),
      isDamaged,
      next: page.next,
      rows: [...page.records, ...page.damaged.map((key) => ({ key, record: EMPTY_BYTES }))],
    };
    return { response, bytes: page.bytes };
  }

  /** Whether all rows of the partition were sent to some node at this epoch. */
  hasSent(partition: number, epoch: number): boolean {
    return this.#sentEpochs.get(partition) === epoch;
  }
}
