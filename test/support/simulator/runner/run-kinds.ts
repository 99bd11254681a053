/**
 * The kinds of run, which are the flags of `npm run sim`. Each kind changes the options that a seed
 * has drawn, for example to add commands. A mixed run also draws its kinds from the seed, so that
 * a sweep tries the features in every combination that the checkers support.
 */
import { Random } from "#src/core/base/random.ts";
import { withCache } from "./cache-run.ts";
import {
  withBlocking,
  withCommands,
  withLinearizable,
  withNarrowWindows,
  withOverwrites,
  withSecondBucket,
  withSingleFaults,
  withSpreadKeys,
  withOutagesInBucket,
  withPlannedOperations,
} from "./command-run.ts";
import { withDeaths } from "./death-run.ts";
import { drawElasticRun } from "./elastic-run.ts";
import { drawFullRun } from "./full-run.ts";
import { withIndexes } from "./index-run.ts";
import { withJournal } from "./journal-run.ts";
import { withLongFaults } from "./long-fault-run.ts";
import { withMoves } from "./move-run.ts";
import { withOrderedKeys } from "./ordered-run.ts";
import { withRegions } from "./region-run.ts";
import { drawRun, type RunOptions } from "./swarm.ts";

export type RunKind =
  | "full"
  | "elastic"
  | "ordered"
  | "linearizable"
  | "cache"
  | "commands"
  | "overwrites"
  | "blocking"
  | "planned"
  | "outages"
  | "long-faults"
  | "regions"
  | "indexes"
  | "journal"
  | "moves"
  | "deaths";

interface KindOfRun {
  readonly description: string;
  /** The probability that a mixed run has this kind, unless an earlier kind excludes it. */
  readonly share: number;
  readonly excludes?: readonly RunKind[];
  readonly apply: (drawn: RunOptions) => RunOptions;
}

/** A run applies its kinds in this order. The first two draw all options anew. */
export const RUN_KINDS: Readonly<Record<RunKind, KindOfRun>> = {
  full: {
    description: "use five nodes, clock skew, disk loss, and at least 30 s and 40 faults",
    share: 0.15,
    apply: ({ simulation }) => drawFullRun(simulation.seed),
  },
  elastic: {
    description: "like --full, while members join, leave and are replaced",
    share: 0.2,
    apply: ({ simulation }) => drawElasticRun(simulation.seed),
  },
  linearizable: {
    description: "like --commands, in a linearizable bucket, with faults in narrow windows",
    share: 0.25,
    apply: (drawn) => withNarrowWindows(withLinearizable(drawn)),
  },
  "long-faults": {
    description: "like --commands, with the real client and single faults that outlast a call",
    share: 0.1,
    // These add faults, other settings, or clients that do not use the library.
    excludes: [
      "full",
      "elastic",
      "outages",
      "planned",
      "blocking",
      "ordered",
      "cache",
      "regions",
      "moves",
      "deaths",
    ],
    apply: withLongFaults,
  },
  outages: {
    description: "like --commands, with the default settings and one failed node at a time",
    share: 0.25,
    excludes: ["full", "elastic", "regions"],
    apply: (drawn) =>
      drawn.simulation.seed % 2 === 0 ? withSingleFaults(drawn) : withOutagesInBucket(drawn),
  },
  planned: {
    description: "like --commands, with only graceful restarts and layout changes",
    share: 0.2,
    excludes: ["full", "elastic", "outages", "regions"],
    apply: withPlannedOperations,
  },
  commands: {
    description: "also check collections, streams, scripts and transactions",
    share: 0.5,
    apply: withCommands,
  },
  overwrites: {
    description: "overwrite values, counters and sets through lagging nodes with skewed clocks",
    share: 0.2,
    excludes: ["linearizable", "long-faults"],
    apply: withOverwrites,
  },
  blocking: {
    description: "like --commands, with blocking pops",
    share: 0.12,
    apply: withBlocking,
  },
  ordered: {
    description: "use tuple keys and check ranges and atomic batches",
    share: 0.2,
    // Its clients use contexts and levels. The commands have ranges and batches of their own.
    excludes: ["linearizable"],
    apply: withOrderedKeys,
  },
  cache: {
    description: "limit the size of buckets and check eviction",
    share: 0.12,
    apply: withCache,
  },
  regions: {
    description: "use several regions, with cut links and a lost region",
    share: 0.2,
    apply: withRegions,
  },
  indexes: {
    description: "also check the queries of secondary indexes",
    share: 0.25,
    apply: withIndexes,
  },
  journal: {
    description: "also check change feeds and restored backups",
    share: 0.25,
    apply: withJournal,
  },
  moves: {
    description: "also move the buckets, and shard their groups",
    share: 0.12,
    apply: withMoves,
  },
  deaths: {
    description: "also let nodes die for good or return late, and check their replacement",
    share: 0.3,
    // These change the members or limit the faults, or evict the keys that it checks.
    excludes: ["elastic", "outages", "planned", "cache"],
    apply: withDeaths,
  },
};

export const RUN_KIND_NAMES = Object.keys(RUN_KINDS) as readonly RunKind[];

/** Returns the kinds with which a kind cannot be combined. */
export function conflictsOf(kind: RunKind): readonly RunKind[] {
  const one = RUN_KINDS[kind];
  return RUN_KIND_NAMES.filter((name) => {
    const other = RUN_KINDS[name];
    return one.excludes?.includes(name) === true || other.excludes?.includes(kind) === true;
  });
}

/** Returns the options of a seed with the given kinds. */
export function drawRunOf(
  seed: number,
  kinds: readonly RunKind[],
  draw: (seed: number) => RunOptions = drawRun,
): RunOptions {
  const ordered = RUN_KIND_NAMES.filter((name) => kinds.includes(name));
  const run = ordered.reduce((options, name) => RUN_KINDS[name].apply(options), draw(seed));
  if (!run.workload.buckets.includes("linearizable")) return run;
  // A move would separate the two buckets.
  return withSpreadKeys(kinds.includes("moves") ? run : withSecondBucket(run));
}

/** Draws the kinds of a mixed run. */
export function drawKinds(seed: number): readonly RunKind[] {
  const random = new Random(seed).fork("kinds");
  const kinds: RunKind[] = [];
  for (const name of RUN_KIND_NAMES) {
    const isExcluded = conflictsOf(name).some((other) => kinds.includes(other));
    if (!isExcluded && random.fork(name).chance(RUN_KINDS[name].share)) kinds.push(name);
  }
  return kinds;
}
