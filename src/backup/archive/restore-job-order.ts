/**
 * Restores the lists of ordered jobs, while workers and producers may use their queue. A job runs
 * only if its tenant's list has an entry for it, and a worker removes each entry that has no job. A
 * list is therefore restored after all jobs, keeps the entries of newer jobs, and gets a trigger.
 */
import { decodeRecord, isInternalKey } from "../../core/commands/job-record.ts";
import { callOf } from "../../core/commands/command.ts";
import {
  LPUSH_SIGNATURE,
  READ_PARTS_SIGNATURE,
  READ_RANGE_SIGNATURE,
} from "../../core/commands/signatures.ts";
import { TENANT_LIMIT_MAX } from "../../core/model/buckets/catalogue.ts";
import { isQueue } from "../../core/model/buckets/index-definition.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import { internalKey, orderEntryOf, triggerItem } from "../../core/protocol/enqueue-items.ts";
import type { KeyClient } from "./key-client.ts";
import { contentOf, restoreThroughCommitLog } from "./restore-linearizable.ts";
import type { KeyRestoreResult } from "./restore-tally.ts";
import type { SavedKey, Snapshot } from "./snapshot.ts";

const PAGE_ENTRIES = 512;
const READ_JOB = callOf(READ_PARTS_SIGNATURE, { dataType: "text", names: [""] });

export class JobOrderRestore {
  readonly #client: KeyClient;
  readonly #queues: ReadonlySet<string>;

  constructor(client: KeyClient, { buckets }: Snapshot) {
    this.#client = client;
    this.#queues = new Set(buckets.filter(([, each]) => isQueue(each)).map(([name]) => name));
  }

  is(name: "order" | "trigger", key: Key): boolean {
    return this.#queues.has(bucketOf(key)) && isInternalKey(key) && key === internalKey(key, name);
  }

  /** Only an exact restore may replace a list, because only it removes the newer jobs. */
  async restoreList(saved: SavedKey, exact: boolean, dryRun: boolean): Promise<KeyRestoreResult> {
    const client = this.#client;
    const result = await restoreThroughCommitLog(client, saved, { overwrite: exact, dryRun });
    const prepends = result === "changed" || result === "deleted";
    if (dryRun) return prepends ? "replaced" : result;
    // The saved jobs are older than those of the cluster, so their entries must come first.
    // A repeated entry does no harm, because its job has ended by the time it is the first.
    const parts = prepends
      ? contentOf(saved.record, saved.chunks, Date.now())!.parts.toReversed()
      : [];
    for (let at = 0; at < parts.length; at += PAGE_ENTRIES) {
      const entries = parts.slice(at, at + PAGE_ENTRIES).map(([, entry]) => entry);
      // A job that has started must stay among the first, or more jobs than the limit would run.
      const started = await this.#startedEntries(saved.key);
      await client.run(saved.key, callOf(LPUSH_SIGNATURE, [...entries, ...started.toReversed()]));
    }
    const trigger = triggerItem(saved.key);
    if (trigger.operation === "mutate") await client.run(trigger.key, trigger.body);
    return prepends ? "replaced" : result;
  }

  async #startedEntries(list: Key): Promise<Uint8Array[]> {
    const range = { by: "rank", start: 0, stop: 2 * TENANT_LIMIT_MAX } as const;
    const query = callOf(READ_RANGE_SIGNATURE, { dataType: "list", range });
    const started = new Map<string, Uint8Array>();
    for (const [, entry] of (await this.#client.run(list, query)).parts) {
      const { key, entryId } = orderEntryOf(list, entry);
      const [part] = (await this.#client.run(key, READ_JOB)).parts;
      const job = part && decodeRecord(part[1]);
      if (job?.isStarted === true && job.entryId === entryId) started.set(entryId, entry);
    }
    return [...started.values()];
  }
}
