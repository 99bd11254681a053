/** Opens the row store of a stopped node, for the commands that change it. */
import { prefixBounds } from "../../core/model/keys/key.ts";
import { indexWrite, STATES } from "../../core/replica/secondary-index/local-index.ts";
import {
  type BuiltInEngineKind,
  type Engine,
  INDEX_PARTITION,
  type RowWrite,
} from "../../core/storage/engine.ts";
import { DirectoryError } from "./directory/directory-error.ts";
import { type OpenedEngine, openEngine } from "./open-engine.ts";
import { STORAGE_DEFAULTS } from "./resolved-storage.ts";

const MIB = 1024 * 1024;
const BATCH = { rows: 2_048, bytes: 4 * MIB };
/** Each row is read once, so the engines need only small caches. */
const ENGINE_MEMORY_BYTES = 128 * MIB;

/** Makes the next start build all secondary indexes again. */
export async function discardSecondaryIndexes(store: OfflineStore): Promise<void> {
  const { from, to } = prefixBounds(STATES);
  for (const { key } of store.engine.range(INDEX_PARTITION, from, to, false, BATCH.rows)) {
    store.add(indexWrite(key, undefined), key.length);
  }
  await store.commit();
}

export async function withStore<Result>(
  path: string,
  engine: BuiltInEngineKind,
  use: (store: OfflineStore) => Promise<Result>,
): Promise<Result> {
  const settings = { ...STORAGE_DEFAULTS, dir: path, engine, tailCacheBytes: BATCH.bytes };
  const store = new OfflineStore(path, await openEngine(path, settings, ENGINE_MEMORY_BYTES));
  let result: Result;
  try {
    result = await use(store);
  } finally {
    await store.close();
  }
  store.throwIfFailed();
  return result;
}

/** A started engine that writes one batch at a time. */
export class OfflineStore {
  readonly opened: OpenedEngine;
  readonly engine: Engine;
  readonly #path: string;
  readonly #batch = { rows: 0, bytes: 0 };
  #problem: string | undefined = undefined;
  #wake: () => void = () => {};

  constructor(path: string, opened: OpenedEngine) {
    this.#path = path;
    this.opened = opened;
    this.engine = opened.start({
      completed: () => {
        if (--this.#batch.rows === 0) this.#wake();
      },
      failed: (problem) => {
        this.#problem ??= problem;
        this.#wake();
      },
    });
  }

  /** Returns true if the batch is full. */
  add(write: RowWrite, bytes: number): boolean {
    this.#batch.rows++;
    this.#batch.bytes += bytes;
    if (!this.engine.write([write], 0)) {
      const remedy = "free some disk space; for more keys than log can hold, use --engine rocksdb";
      throw new DirectoryError(this.#path, "the engine has no space for more rows", remedy);
    }
    return this.#batch.rows >= BATCH.rows || this.#batch.bytes >= BATCH.bytes;
  }

  async commit(): Promise<void> {
    this.throwIfFailed();
    if (this.#batch.rows > 0) {
      await new Promise<void>((wake) => {
        this.#wake = wake;
        this.engine.flush();
      });
    }
    this.#batch.bytes = 0;
    this.throwIfFailed();
  }

  async close(): Promise<void> {
    if (this.#problem === undefined) await new Promise<void>((done) => this.engine.close(done));
    const result = await this.opened.close();
    if (result !== "done") this.#problem ??= result.problem;
  }

  throwIfFailed(): void {
    if (this.#problem === undefined) return;
    throw new DirectoryError(this.#path, this.#problem, "check the disk and its free space");
  }
}
