/**
 * Sends some misplaced rows to the present replicas of their keys, because the move of their bucket
 * went on without this member. The replicas store them like hints. It is valid for one layout.
 */
import type { Instant } from "../../../base/instant.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import type { NodeId } from "../../../model/ring/node-id.ts";
import type { RowAddress, RowReader } from "../../../storage/engine.ts";
import { recordBytesOf } from "../../../storage/row.ts";
import type { Push, PushJob } from "../../../stream/push.ts";
import type { Pushes } from "../../../stream/pushes.ts";

export interface MissedRowsDeps {
  readonly rows: RowReader;
  readonly layout: () => Layout;
  readonly pushes: Pushes;
  readonly job: PushJob;
}

export class MissedRows {
  readonly rows: readonly RowAddress[];
  readonly #deps: MissedRowsDeps;
  readonly #pushes: Map<NodeId, Push<RowAddress>> = new Map();
  /** The number of replicas that must still store each row. */
  readonly #needed: Map<RowAddress, number> = new Map();
  readonly #skipped: (readonly [NodeId, RowAddress])[] = [];

  constructor(now: Instant, deps: MissedRowsDeps, rows: readonly RowAddress[]) {
    const layout = deps.layout();
    this.rows = rows;
    this.#deps = deps;
    for (const row of rows) {
      const { coOwners, all } = layout.holders(layout.partitioner.of(row.key));
      this.#needed.set(row, coOwners.length > 0 ? all.length : (all.length >> 1) + 1);
      for (const node of all) this.#pushTo(now, node).add(now, row);
    }
  }

  get isStored(): boolean {
    return [...this.#needed.values()].every((count) => count <= 0);
  }

  /** Repeats the rows that a replica has not stored, as when its disk is full. */
  resendSkipped(now: Instant): void {
    for (const [node, row] of this.#skipped.splice(0)) this.#pushTo(now, node).add(now, row);
  }

  close(now: Instant): void {
    for (const push of this.#pushes.values()) push.close(now);
  }

  #pushTo(now: Instant, to: NodeId): Push<RowAddress> {
    const { pushes, job, rows, layout } = this.#deps;
    const address = { to, subjectKind: "hints", tag: layout().epoch } as const;
    const push =
      this.#pushes.get(to) ??
      pushes.open<RowAddress>(now, address, {
        job,
        read: (_now, each) => {
          const row = rows.get(each.partition, each.key);
          if (typeof row !== "object") return void this.#needed.set(each, 0);
          return { key: each.key, record: recordBytesOf(row) };
        },
        onStored: (_now, stored, skipped) => {
          for (const each of stored) this.#needed.set(each, this.#needed.get(each)! - 1);
          for (const each of skipped) this.#skipped.push([to, each]);
        },
      });
    this.#pushes.set(to, push);
    return push;
  }
}
