/** Reads a partition one block at a time. A slow disk first loads each one in the background. */
import type { BackgroundJob } from "../../../base/background-scheduler.ts";
import type { Instant } from "../../../base/instant.ts";
import {
  type PageLimits,
  type PageRequest,
  readRowPage,
  type RowPage,
} from "../../../storage/page-reader.ts";
import { LOAD_POLL_MS, type Loading } from "../../../storage/row-cache.ts";
import type { RowStore } from "../row-store.ts";

export interface PartitionReaderDeps {
  readonly rows: Pick<RowStore, "scanner"> & Partial<Pick<RowStore, "loadScan">>;
  readonly job: Pick<BackgroundJob, "readyAt" | "charge">;
}

export class PartitionReader {
  readonly #deps: PartitionReaderDeps;
  readonly #partition: number;
  #request: Omit<PageRequest, "limits">;
  #loading: Loading | undefined = undefined;
  /** The mean size of the rows in the previous page. */
  #rowBytes = 1;
  #pollAt: Instant = 0;

  constructor(deps: PartitionReaderDeps, partition: number, request: Omit<PageRequest, "limits">) {
    this.#deps = deps;
    this.#partition = partition;
    this.#request = request;
  }

  get readyAt(): Instant {
    return Math.max(this.#pollAt, this.#deps.job.readyAt);
  }

  /** A page also stays `later` if the engine has failed, which stops the node. */
  read(now: Instant, limits: PageLimits): RowPage | "later" {
    const { rows, job } = this.#deps;
    const request = this.#request;
    this.#loading ??= rows.loadScan?.(
      this.#partition,
      request.cursor,
      Math.min(limits.rows, Math.ceil(limits.bytes / this.#rowBytes)),
    );
    const page =
      this.#loading?.isDone === false
        ? "loading"
        : readRowPage(rows.scanner(this.#partition), { ...request, limits });
    if (typeof page === "string") {
      this.#pollAt = now + LOAD_POLL_MS;
      return "later";
    }
    this.#loading = undefined;
    this.#request = { ...request, cursor: page.next };
    if (page.rows > 0) this.#rowBytes = page.bytes / page.rows;
    job.charge(now, page.rows, page.bytes);
    return page;
  }
}
