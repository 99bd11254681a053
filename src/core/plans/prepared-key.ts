/** One key of a write: its local row, and how far the prepare has brought that up to date. */
import type { Instant } from "../base/instant.ts";
import { descends } from "../model/causality/context.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import type { Collection } from "../model/crdt/collection.ts";
import { hasMarker } from "../model/crdt/data-type.ts";
import type { Key } from "../model/keys/key.ts";
import type { Failed } from "../protocol/outcomes.ts";
import type { LocalCollection, LocalRow, RowId } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { PlanEnv } from "./env.ts";
import { isLarge, loadRow } from "./local-rows.ts";
import type { OpenKey } from "./open-keys.ts";

/** What the leader of a commit log knows of its rows, as implemented by `Term`. */
export interface ReadTerm {
  readonly agreement: { isReached(): boolean };
  isCurrent(key: Key): boolean;
  markCurrent(key: Key): void;
}

/** `PreparedKeys`, as its parts see it. */
export interface PrepareState {
  readonly env: PlanEnv;
  readonly admitted: AdmittedRequest;
  readonly term: ReadTerm | undefined;
  readonly deadlineAt: Instant;
  readonly isClosed: boolean;
  /** Called when the last read has ended, or when one has failed. */
  readonly onReady: (now: Instant, failure: Failed | undefined) => void;
  of(key: Key): PreparedKey;
}

/** The local state of a key's own row. */
export interface PreparedRow {
  /** The stored row with its pending changes. The next dot follows from it. */
  readonly stored: LocalRow;
  /** The stored record, joined with everything else that this node knows of it. */
  readonly record: CausalRecord;
}

export class PreparedKey implements RowId {
  readonly partition: number;
  readonly key: Key;
  readonly open: OpenKey;
  /** The key that the write has first used after this one. */
  next: PreparedKey | undefined = undefined;
  /** The `generationOf` a large collection at its read, or -1 for the read of a single row. */
  readAt: number | undefined = undefined;
  isReadByQuorum = false;
  /** Whether an agreement stands for the read. Unlike a read, that can end. */
  isAgreed = false;
  /** Whether the replicas returned different rows, so that too few of them may have the merge. */
  hadMismatch = false;
  /** Whether a run of the write's program has tried to change the key. */
  isMutated = false;
  readonly #env: PlanEnv;
  /** These two are cached for one version of the key. */
  #row: PreparedRow | undefined = undefined;
  #isLarge: boolean | undefined = undefined;
  #cachedVersion = 0;

  constructor(env: PlanEnv, partition: number, key: Key) {
    this.#env = env;
    this.partition = partition;
    this.key = key;
    this.open = env.openKeys.acquire(key);
  }

  /** Whether R replicas have responded to a read of the key, or have had the same root. */
  get hasQuorum(): boolean {
    return this.isReadByQuorum || this.isAgreed;
  }

  row(): PreparedRow | typeof DAMAGED {
    this.#dropOutdated();
    if (this.#row !== undefined) return this.#row;
    const stored = loadRow(this.#env, this.partition, this.key);
    if (stored === DAMAGED) return stored;
    return (this.#row = { stored, record: stored.record.join(this.open.known) });
  }

  /** Returns the state of the key if it is a large collection. */
  collection(now: Instant): LocalCollection | undefined {
    const { partition, key, open } = this;
    const env = this.#env;
    this.#dropOutdated();
    this.#isLarge ??=
      open.hasChunks ||
      hasMarker(open.known) ||
      env.pending.hasChunks(key) ||
      isLarge(now, env, this);
    return this.#isLarge ? env.collections.use(now, partition, key) : undefined;
  }

  /** Whether this node or a replica has chunks of a key whose header has lost its marker. */
  hasUnmarkedChunks(): boolean {
    this.#dropOutdated();
    if (this.open.hasChunks) return true;
    if (this.#isLarge === false) return false;
    return this.#env.collections.hasUnmarkedChunks(this.partition, this.key);
  }

  /** Whether the index of a large collection has everything that this node knows of its header. */
  isCurrent({ header }: Collection): boolean {
    return descends(header.context, this.open.known.context);
  }

  /** Whether the key is one row, and the disk has all that this node knows of it. */
  isStored(now: Instant): boolean {
    const row = this.#env.localReplica.load(this.partition, this.key);
    if (row === DAMAGED || !row.record.absorbs(this.open.known)) return false;
    return this.collection(now) === undefined;
  }

  #dropOutdated(): void {
    if (this.#cachedVersion === this.open.version) return;
    this.#cachedVersion = this.open.version;
    this.#row = this.#isLarge = undefined;
  }
}
