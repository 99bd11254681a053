/** Counts the requests that work only because their bucket is in a group. */
import { bucketOf, type Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { slotOf } from "../../model/ring/slot.ts";
import { GROUP_USE_KEPT_MS, type GroupUse } from "./status.ts";
import { isInSlotOf } from "../../plans/batch-rules.ts";
import { isPrefixOfSlot } from "../../protocol/range.ts";
import type { ClientRequest } from "../../protocol/requests.ts";

interface CountedUse extends Pick<GroupUse, "bucket" | "kind"> {
  count: number;
  lastAt: number;
}

export class GroupUses {
  /** Only a bucket in a group has entries, so the catalogue bounds their number. */
  readonly #uses: Map<string, CountedUse> = new Map();
  readonly #layout: () => Layout;

  constructor(layout: () => Layout) {
    this.#layout = layout;
  }

  /** The ranges of a transaction are requests of their own, so its batch does not count them. */
  onRequest(now: number, request: ClientRequest): void {
    if (request.operation === "range") {
      if (!isPrefixOfSlot(request.key)) this.count(now, request.key, "range");
    } else if (request.operation === "batch") {
      const { checks, items } = request.body;
      for (const { key, index } of checks) {
        if (index !== undefined && !isInSlotOf(key, index)) this.count(now, key, "query");
      }
      if (items.length < 2 || this.#layout().catalogue.rulesOf(request.key).isLinearizable) return;
      const slot = slotOf(items[0]!.key);
      if (items.some(({ key }) => slotOf(key) !== slot)) this.count(now, request.key, "batch");
    }
  }

  count(now: number, key: Key, kind: GroupUse["kind"]): void {
    if (this.#layout().partitioner.groupPartitionOf(key) === undefined) return;
    const bucket = bucketOf(key);
    const use = this.#uses.get(`${kind} ${bucket}`) ?? { bucket, kind, count: 0, lastAt: now };
    use.count++;
    use.lastAt = now;
    this.#uses.set(`${kind} ${bucket}`, use);
  }

  list(now: number): readonly GroupUse[] {
    for (const [name, { bucket, lastAt }] of this.#uses) {
      const isOver =
        now >= lastAt + GROUP_USE_KEPT_MS || this.#layout().catalogue.isSharded(bucket);
      if (isOver) this.#uses.delete(name);
    }
    return Array.from(this.#uses.values(), ({ lastAt, ...use }) => {
      return { ...use, agoMs: Math.max(0, Math.round(now - lastAt)) };
    });
  }
}
