/** Injected bugs in ranges. */
import { RangePage } from "#src/core/protocol/range-page.ts";
import { RangeOperation } from "#src/core/dynamo/range.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { withOrderedKeys } from "../runner/ordered-run.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { briefOutages, onStaleReplicas } from "./targeted-run.ts";

export const RANGE_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "range-short-read",
    {
      description: "a range returns keys beyond the end of one replica's page",
      checker: "ranges",
      apply: () => patchMethod(RangePage.prototype, "covers", () => () => true),
      provoke: withStaleReplicas,
    },
  ],
  [
    "range-omits-tombstones",
    {
      description: "a replica leaves tombstones out of its page",
      checker: "ranges",
      apply: omitTombstones,
      provoke: withStaleReplicas,
    },
  ],
  [
    "range-repeats-key",
    {
      description: "a page continues before its last key, so the next page repeats that key",
      checker: "ranges",
      apply: continueTooEarly,
      provoke: withOrderedKeys,
    },
  ],
]);

/** Two replicas of a read often lack different keys. */
function withStaleReplicas(base: RunOptions): RunOptions {
  const workload = { gets: 0, deletes: 2, thinkMsMean: 100 };
  return withOrderedKeys(onStaleReplicas(base, { workload, nemesis: briefOutages("stop", 400) }));
}

function omitTombstones(): Undo {
  return patchMethod(Replica.prototype, "page", (original) => {
    return function (this: Replica, prefix, query, wallMs) {
      const local = original.call(this, prefix, query, wallMs);
      if (local === DAMAGED) return local;
      const { page, digest } = local;
      const rows = page.rows.filter(({ record, isDamaged }) => isDamaged || !record.isTombstone);
      return { page: new RangePage(page.reverse, rows, page.isFull && rows.length > 0), digest };
    };
  });
}

function continueTooEarly(): Undo {
  return patchMethod(RangeOperation.prototype, "resultOf", (original) => {
    return function (this: RangeOperation, page) {
      const { entries, next } = original.call(this, page);
      return { entries, next: next === undefined ? next : (entries.at(-2)?.suffix ?? next) };
    };
  });
}
