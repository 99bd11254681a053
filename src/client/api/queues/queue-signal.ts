/**
 * Tells an idle worker that its queue has changed. Each member holds a request until its journal of
 * the queue has a new entry. The entries themselves are never sent, and the journal is on only
 * while some worker is idle.
 */
import type { NodeId } from "../../../core/model/node-id.ts";
import { FROM_NOW } from "../../../core/journal/reads.ts";
import { pause } from "../named-consumer.ts";
import type { JobStore } from "./job-store.ts";

const LEASE_MS = 3_000;
const WAITING_TIMEOUT_MS = 5_000;
/** A member that cannot report changes causes a signal at this interval instead. */
const RETRY_MS = 1_000;
/** The changes of a busy queue cause at most one signal per member in this time. */
const GAP_MS = 10;

export class QueueSignal {
  readonly #jobs: JobStore;
  readonly #stopped: AbortSignal;
  readonly #onChange: () => void;
  /** For each member, the cluster time up to which its entries have caused a signal. */
  readonly #seen: Map<NodeId, number> = new Map();
  readonly #waiting: Set<NodeId> = new Set();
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
    const query = { journal: this.#jobs.access.name, author: "", after, bytesMax: 0 } as const;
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
    return "changed";
  }
}
