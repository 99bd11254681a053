/** The statistics of a queue, from a bounded number of positions in its index. */
import { isInternalKey, type JobState } from "../../../core/commands/job-record.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { mapConcurrent } from "../../request/map-concurrent.ts";
import type { UserKey } from "../../request/user-key.ts";
import { afterLane, type JobStore, type Listed } from "./job-store.ts";
import { shownKeyOf } from "./job-writes.ts";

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
  readonly jobs: readonly Listed[];
}

export const JOB_STATES: readonly JobState[] = [
  "delayed",
  "waiting",
  "ready",
  "running",
  "stopping",
  "dead",
  "scheduled",
];

const COUNTED = { pages: 10, limit: 1_000 };
/** Ready jobs are sorted by time only within a lane, so further pages each start at a new lane. */
const SAMPLED = { pages: 32, limit: 32 };

/** The triggers of tenants have states too, but are not jobs. */
export function isShown(state: JobState, key: Key): boolean {
  return state === "scheduled" || state === "dead" || !isInternalKey(key);
}

export async function readStats(jobs: JobStore): Promise<QueueStats> {
  const surveys = await Promise.all(JOB_STATES.map((state) => survey(jobs, state)));
  const { nowMs } = jobs;
  const due = surveys.flatMap(({ state, jobs: listed }) => {
    return state === "dead"
      ? []
      : listed.filter(({ at }) => at <= nowMs).map((each) => ({ ...each, state }));
  });
  const oldest = await firstCurrent(
    jobs,
    due.sort((one, other) => one.at - other.at),
  );
  const counts = Object.fromEntries(surveys.map(({ state, count }) => [state, count]));
  return {
    counts: counts as QueueStats["counts"],
    capped: surveys.filter(({ isCapped }) => isCapped).map(({ state }) => state),
    oldestDue: oldest && {
      key: shownKeyOf(oldest.key),
      state: oldest.state,
      ageMs: Math.floor(nowMs - oldest.at),
    },
  };
}

/** A replica that has missed writes lists old jobs until it is repaired. They must not alert. */
async function firstCurrent<Due extends Listed & { readonly state: JobState }>(
  jobs: JobStore,
  due: readonly Due[],
): Promise<Due | undefined> {
  for (let start = 0; start < due.length; start = 2 * start + 1) {
    const some = due.slice(start, 2 * start + 1);
    const found = await mapConcurrent(some, async ({ key, state, at }) => {
      const record = (await jobs.read(key))?.record;
      return record?.state === state && record.at === at;
    });
    if (found.includes(true)) return some[found.indexOf(true)];
  }
  return undefined;
}

async function survey(jobs: JobStore, state: JobState): Promise<StateSurvey> {
  // Replicas may list one job with different times.
  const keys = new Set<Key>();
  const pageCount = COUNTED.pages + (state === "ready" ? SAMPLED.pages : 0);
  const found: Listed[] = [];
  let last: Listed | undefined;
  let isCapped = false;
  for (let page = 0; page < pageCount; page++) {
    const { listed, hasMore } = await jobs.list(
      state,
      isCapped
        ? { limit: SAMPLED.limit, after: afterLane(last!) }
        : { limit: COUNTED.limit, after: last?.position },
    );
    for (const each of listed) {
      if (!isShown(state, each.key)) continue;
      if (!isCapped) keys.add(each.key);
      found.push(each);
    }
    if (!hasMore) break;
    last = listed.at(-1);
    isCapped = page + 1 >= COUNTED.pages;
  }
  return { state, count: keys.size, isCapped, jobs: found };
}
