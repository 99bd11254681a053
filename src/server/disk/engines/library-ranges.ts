/**
 * Reads ranges of a RocksDB or LMDB database. Both libraries have the same synchronous `getRange`,
 * and no asynchronous one. A worker thread therefore reads a cold range first, which leaves it in
 * the cache that all threads share. The thread starts on first use.
 */
import { Worker } from "node:worker_threads";
import type { EngineEntry, EngineKeyRange } from "./storage-engine.ts";

export interface GetRangeOptions {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
  readonly reverse: boolean;
  readonly exclusiveStart: boolean;
  readonly inclusiveEnd: boolean;
  readonly limit: number;
  /** Only RocksDB has this option. */
  readonly fillCache: boolean;
}

/** The package is passed as a URL, because code in a string has no place to resolve it from. */
const PROGRAM = `
const { parentPort, workerData: { url, path, options } } = require("node:worker_threads");
import(url).then(({ RocksDatabase, open }) => {
  const database = RocksDatabase?.open(path, options) ?? open({ path, ...options });
  parentPort.on("message", async (range) => {
    if (range === null) {
      await database.close();
      return parentPort.close();
    }
    try {
      database.resetReadTxn?.();
      const bounds = { start: Buffer.from(range.start), end: Buffer.from(range.end) };
      const iterator = database.getRange({ ...range, ...bounds })[Symbol.iterator]();
      while (!iterator.next().done);
      iterator.return();
    } catch {}
    parentPort.postMessage(0);
  });
});`;

export interface RangeSource {
  readonly database: { getRange(options: GetRangeOptions): Iterable<EngineEntry> };
  /**
   * In reverse, `start` is the upper bound. LMDB then applies `exclusiveStart` to that bound, while
   * RocksDB always applies it to the lower one.
   */
  readonly reversesFlags: boolean;
  /** Tells the worker thread how to open the database. */
  readonly threadData: () => { url: string; path: string; options: object };
}

export class LibraryRanges {
  readonly #source: RangeSource;
  #thread: Worker | undefined = undefined;
  #exited: Promise<void> | undefined = undefined;
  #hasExited = false;
  readonly #waiting: (() => void)[] = [];

  constructor(source: RangeSource) {
    this.#source = source;
  }

  entries(range: EngineKeyRange): EngineEntry[] {
    const { gte, lt } = range;
    const options = this.#optionsOf(range, asBuffer(gte), asBuffer(lt));
    const iterator = this.#source.database.getRange(options)[Symbol.iterator]();
    const entries = Array.from({ [Symbol.iterator]: () => iterator });
    // RocksDB does not close an iterator at the end of its range. Until a garbage collection, the
    // iterator would retain the write buffers and the files that a compaction has replaced.
    iterator.return?.();
    return entries;
  }

  /** If the thread has failed, this resolves at once, and ranges are read on the event loop. */
  async prefetch(range: EngineKeyRange): Promise<void> {
    if (this.#hasExited) return;
    const thread = (this.#thread ??= this.#start());
    // A view would be sent with the whole buffer of its pool.
    const options = this.#optionsOf(range, new Uint8Array(range.gte), new Uint8Array(range.lt));
    thread.ref();
    await new Promise<void>((resolve) => {
      this.#waiting.push(resolve);
      thread.postMessage(options);
    });
    if (this.#waiting.length === 0) thread.unref();
  }

  async close(): Promise<void> {
    this.#thread?.ref();
    this.#thread?.postMessage(null);
    await this.#exited;
  }

  #optionsOf({ reverse, limit }: EngineKeyRange, gte: Uint8Array, lt: Uint8Array): GetRangeOptions {
    const [start, end] = reverse ? [lt, gte] : [gte, lt];
    const flag = reverse && this.#source.reversesFlags;
    return {
      start,
      end,
      reverse,
      exclusiveStart: flag,
      inclusiveEnd: flag,
      limit,
      fillCache: true,
    };
  }

  #start(): Worker {
    const resourceLimits = { maxYoungGenerationSizeMb: 3 };
    const options = {
      eval: true,
      workerData: this.#source.threadData(),
      execArgv: [],
      resourceLimits,
    };
    const thread = new Worker(PROGRAM, options);
    thread.on("message", () => this.#waiting.shift()?.()).on("error", () => {});
    this.#exited = new Promise((exited) => {
      thread.on("exit", () => {
        this.#hasExited = true;
        for (const resolve of this.#waiting.splice(0)) resolve();
        exited();
      });
    });
    return thread;
  }
}

/** The RocksDB package would convert any other array to text. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
