/** The statistics of a queue, from a bounded number of positions in its index. */
import type { Key } from "../../../core/model/ring/key.ts";
import { toUserKey, type UserKey } from "../../request/user-key.ts";
import { isInternal, tenantOf } from "./job-record.ts";
import { afterLane, type JobStore, type Listed } from "./job-store.ts";
import type { JobState } from "./queue-contract.ts";

/** The result of {@link Queue.stats}. */
export interface QueueStats<K extends UserKey = UserKey> {
  /** The number of jobs in each state. */
  readonly counts: Readonly<Record<JobState, number>>;
  /** The states whose count is only a lower bound, because counting stops at 10,000 records. */
  readonly capped: readonly JobState[];
  /**
   * The job that has waited longest since its time. An expired lease and a schedule whose time has
   * passed count too, because both wait for a worker. If `ready` is capped and has many first key
   * parts, an older job may exist.
   */
  readonly oldestDue:
    | { readonly key: K; readonly state: JobState; readonly ageMs: number }
    | undefined;
}

interface StateSurvey {
  readonly state: JobState;
  readonly count: number;
  readonly isCapped: boolean;
  /** The job with the earliest time. */
  readonly first: Listed | undefined;
}

export const JOB_STATES: readonly JobState[] = [
  "delayed",
  "waiting",
  "ready",
  "running",
  "dead",
  "scheduled",
];

const COUNTED = { pages: 10, limit: 1_000 };
/** Ready jobs are sorted by time only within a lane, so further pages each start at a new lane. */
const SAMPLED = { pages: 32, limit: 32 };

export async function readStats(jobs: JobStore): Promise<QueueStats> {
  const surveys = await Promise.all(JOB_STATES.map((state) => survey(jobs, state)));
  const { nowMs } = jobs;
  const due = surveys.flatMap(({ state, first }) => {
    if (state === "dead" || first === undefined || first.at > nowMs) return [];
    const key = toUserKey(isInternal(first.key) ? tenantOf(first.key) : first.key);
    return [{ key, state, ageMs: Math.floor(nowMs - first.at) }];
  });
  const counts = Object.fromEntries(surveys.map(({ state, count }) => [state, count]));
  return {
    counts: counts as QueueStats["counts"],
    capped: surveys.filter(({ isCapped }) => isCapped).map(({ state }) => state),
    oldestDue: due.sort((one, other) => other.ageMs - one.ageMs)[0],
  };
}

async function survey(jobs: JobStore, state: JobState): Promise<StateSurvey> {
  // Replicas may list one job with different times.
  const keys = new Set<Key>();
  const pageCount = COUNTED.pages + (state === "ready" ? SAMPLED.pages : 0);
  let [first, last]: (Listed | undefined)[] = [];
  let isCapped = false;
  for (let page = 0; page < pageCount; page++) {
    const { listed, hasMore } = await jobs.list(
      state,
      isCapped
        ? { limit: SAMPLED.limit, after: afterLane(last!) }
        : { limit: COUNTED.limit, after: last?.position },
    );
    for (const each of listed) {
      if (state !== "scheduled" && isInternal(each.key)) continue;
      if (!isCapped) keys.add(each.key);
      if (each.at < (first?.at ?? Infinity)) first = each;
    }
    if (!hasMore) break;
    last = listed.at(-1);
    isCapped = page + 1 >= COUNTED.pages;
  }
  return { state, count: keys.size, isCapped, first };
}
