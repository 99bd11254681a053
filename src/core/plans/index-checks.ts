/**
 * The checks of the index queries that a transaction has made in a linearizable bucket. As for a
 * range, the version of a query's span is the sum of the versions of the keys that match.
 *
 * A value that matches is pending, or in the leader's rows, or in the rows of a majority. The
 * candidates come from all three, and each is then prepared like any other key.
 */
import { siblingsOf } from "../model/causality/register.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import {
  ABSENT_VERSION,
  addVersions,
  type KeyVersion,
  valueVersionOf,
} from "../model/crdt/key-version.ts";
import { type IndexSpan, positionIn } from "../model/buckets/index-entry.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import type { AtomicCheck } from "../protocol/atomic-batch.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import { type Failed, failed, INDEX_UNUSABLE_DETAIL } from "../protocol/outcomes.ts";
import { DAMAGED } from "../storage/engine.ts";
import { damagedRow } from "./local-rows.ts";
import { type PlannedWrite, planTimeOf } from "./plan.ts";

/** The plan reads the rows of all candidates at once. */
const CANDIDATES_MAX = 10_000;
const TOO_MANY: Failed = failed(
  "VALUE_TOO_LARGE",
  `the index queries of the transaction have more than ${CANDIDATES_MAX} keys; nothing was ` +
    "written, so select fewer or set a limit",
);

export class IndexChecks {
  readonly lookups: readonly IndexLookup[];
  readonly #checks: readonly AtomicCheck[];
  readonly #candidates: Map<AtomicCheck, ReadonlySet<Key>> = new Map();

  /** Every check has an `index`. */
  constructor(checks: readonly AtomicCheck[]) {
    this.#checks = checks;
    this.lookups = checks.map(({ key, index }) => {
      return { key, paths: index!.paths, entry: index!.positions };
    });
  }

  /** Returns the keys that may match any of the checks now. `versionOf` reads those. */
  findCandidates(write: PlannedWrite): readonly Key[] | Failed {
    const { env, admitted, keys } = write;
    const all: Key[] = [];
    for (const [at, check] of this.#checks.entries()) {
      const lookup = this.lookups[at]!;
      const local = env.indexes.holdersOf(admitted.rowId.partition, lookup);
      if (local === undefined) {
        const problem = `${INDEX_UNUSABLE_DETAIL} ${bucketOf(check.key)}`;
        const detail = `node ${env.self} ${problem} now; nothing was written`;
        return failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 50 });
      }
      const pending = this.pendingMatches(write, check);
      const candidates = keys.entries.holders(lookup, [...local, ...pending]);
      if (all.length + candidates.size > CANDIDATES_MAX) return TOO_MANY;
      this.#candidates.set(check, candidates);
      all.push(...candidates);
    }
    return all;
  }

  /** A change counts even if a later one replaces it, because the later one may be dropped. */
  pendingMatches({ env }: PlannedWrite, check: AtomicCheck): readonly Key[] {
    const { partitioner } = env.layout();
    const bucket = bucketOf(check.key);
    return [...env.pending.keys()].filter((key) => {
      if (bucketOf(key) !== bucket || !partitioner.areTogether(key, check.key)) return false;
      return env.pending.changesOf(key).some(({ delta }) => matches(check.index!, key, delta, 0));
    });
  }

  versionOf({ env, admitted, keys }: PlannedWrite, check: AtomicCheck): KeyVersion | Failed {
    const wallMs = planTimeOf(env, admitted);
    let version = ABSENT_VERSION;
    for (const key of this.#candidates.get(check)!) {
      const row = keys.row(key);
      if (row === DAMAGED) return damagedRow(env);
      if (!matches(check.index!, key, row.record, wallMs)) continue;
      version = addVersions(version, valueVersionOf(row.record, wallMs));
    }
    return version;
  }
}

function matches(span: IndexSpan, key: Key, record: CausalRecord, wallMs: number): boolean {
  const [newest] = siblingsOf(record, wallMs);
  return newest !== undefined && positionIn(span, key, newest.value) !== undefined;
}
