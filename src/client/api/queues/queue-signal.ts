/**
 * Tells an idle worker that its queue has changed. Each member holds a request until its journal of
 * the queue has a new entry. The response has the entry only if it is small, and the journal is on
 * only while some worker is idle.
 */
import { decodeRecord } from "../../../core/commands/job-record.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import { FROM_NOW } from "../../../core/journal/reads.ts";
import { onlyDotOf } from "../../../core/model/causality/simple-overwrite.ts";
import { versionOfDot } from "../../../core/model/crdt/key-version.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { decodeEntries } from "../../../core/journal/entry.ts";
import { pause } from "../named-consumer.ts";
import type { JobStore, StoredJob } from "./job-store.ts";

const LEASE_MS = 3_000;
const WAITING_TIMEOUT_MS = 5_000;
/** A member that cannot report changes causes a signal at this interval instead. */
const RETRY_MS = 1_000;
/** The changes of a busy queue cause at most one signal per member in this time. */
const GAP_MS = 10;
const ENTRY_BYTES_MAX = 4_096;

export class QueueSignal {
  readonly #jobs: JobStore;
  readonly #stopped: AbortSignal;
  readonly #onChange: () => void;
  /** For each member, the cluster time up to which its entries have caused a signal. */
  readonly #seen: Map<NodeId, number> = new Map();
  readonly #waiting: Set<NodeId> = new Set();
  /** The rows of the entries that have caused the last signal. */
  #rows: Map<Key, Uint8Array> = new Map();
  #isWanted = false;

  constructor(jobs: JobStore, stopped: AbortSignal, onChange: () => void) {
    this.#jobs = jobs;
    this.#stopped = stopped;
    this.#onChange = onChange;
  }

  /** Asks for one call of `onChange`, once the queue has a change after the previous call. */
  request(): void {
    this.#isWanted = true;
    const layout = this.#jobs.rows.layout();
    const partition = layout.partitioner.groupPartitionOf(`${this.#jobs.access.name}/`);
    const members =
      partition === undefined ? layout.nodes.map(({ id }) => id) : layout.owners(partition);
    for (const member of members) if (!this.#waiting.has(member)) void this.#listen(member);
  }

  /** Returns a ready job of the last signal, at most once. The job may have changed since. */
  takeJob(key: Key): StoredJob | undefined {
    const row = this.#rows.get(key);
    this.#rows.delete(key);
    const dot = row && onlyDotOf(row, 0);
    const record = dot && decodeRecord(dot.value);
    return record?.state === "ready" ? { key, record, version: versionOfDot(dot!) } : undefined;
  }

  async #listen(member: NodeId): Promise<void> {
    const { clock, rows } = this.#jobs;
    const { epoch } = rows.layout();
    this.#waiting.add(member);
    while (this.#isWanted && !this.#stopped.aborted && rows.layout().epoch === epoch) {
      const result = await this.#wait(member);
      if (result === "quiet") continue;
      this.#isWanted = false;
      this.#onChange();
      await pause(clock, result === "failed" ? RETRY_MS : GAP_MS, this.#stopped);
    }
    this.#waiting.delete(member);
    // A new layout may have other members.
    if (this.#isWanted && !this.#stopped.aborted) this.request();
  }

  async #wait(member: NodeId): Promise<"changed" | "quiet" | "failed"> {
    const after = this.#seen.get(member) ?? FROM_NOW;
    const query = {
      journal: this.#jobs.access.name,
      author: "",
      after,
      bytesMax: ENTRY_BYTES_MAX,
    } as const;
    const rest = { prefix: "", leaseMs: LEASE_MS, consumer: "", consumerTime: 0 };
    const request = {
      kind: "journal-request",
      ...query,
      ...rest,
      waits: after !== FROM_NOW,
    } as const;
    // The queries that follow the signal report an error, such as a missing grant.
    const response = await this.#jobs.rows
      .copy(member, request, WAITING_TIMEOUT_MS)
      .catch(() => undefined);
    if (response?.kind !== "journal-response" || !response.isKept) return "failed";
    if (after !== FROM_NOW && !response.hasMore) return "quiet";
    this.#seen.set(member, response.time);
    const rows = decodeEntries(response.entries)?.flatMap((entry) => entry.rows) ?? [];
    this.#rows = new Map(rows.map(({ key, record }) => [key, record]));
    return "changed";
  }
}
