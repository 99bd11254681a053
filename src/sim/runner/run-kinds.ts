/**
 * The kinds of run, which are the flags of `gramme sim`. Each kind changes the options that a seed
 * has drawn, for example to add a workload. A mixed run also draws its kinds from the seed, so that
 * a sweep tries the features in every combination that the checkers support.
 */
import { Random } from "../../core/base/random.ts";
import { withBlocking } from "./blocking-run.ts";
import { withCache } from "./cache-run.ts";
import { withCollections } from "./collection-run.ts";
import { drawElasticRun } from "./elastic-run.ts";
import { drawFullRun } from "./full-run.ts";
import { withIndexes } from "./index-run.ts";
import { withJournal } from "./journal-run.ts";
import { withLinearizable } from "./linearizable-run.ts";
import { withOrderedKeys } from "./ordered-run.ts";
import { withRegions } from "./region-run.ts";
import { withSequentialClient } from "./sequential-run.ts";
import { drawRun, type RunOptions } from "./swarm.ts";
import { withTransactions } from "./transaction-run.ts";

export type RunKind =
  | "full"
  | "elastic"
  | "ordered"
  | "linearizable"
  | "cache"
  | "collections"
  | "blocking"
  | "transactions"
  | "sequential"
  | "regions"
  | "indexes"
  | "journal";

interface KindOfRun {
  readonly description: string;
  /** The probability that a mixed run has this kind. */
  readonly share: number;
  /** A kind that selects the clients excludes every other such kind. */
  readonly selectsClients?: true;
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
  ordered: {
    description: "use tuple keys and check ranges and atomic batches",
    share: 0.15,
    selectsClients: true,
    apply: withOrderedKeys,
  },
  linearizable: {
    description: "use a linearizable bucket and check strict serializability",
    share: 0.2,
    selectsClients: true,
    apply: withLinearizable,
  },
  cache: {
    description: "limit the size of buckets and check eviction",
    share: 0.08,
    selectsClients: true,
    apply: withCache,
  },
  collections: {
    description: "also check large collections",
    share: 0.12,
    selectsClients: true,
    apply: withCollections,
  },
  blocking: {
    description: "also check blocking pops",
    share: 0.08,
    selectsClients: true,
    apply: withBlocking,
  },
  transactions: {
    description: "like --collections, with scripts",
    share: 0.12,
    selectsClients: true,
    apply: withTransactions,
  },
  sequential: {
    description: "compare the commands of one client with a single server",
    share: 0.1,
    selectsClients: true,
    excludes: ["full", "elastic", "regions"],
    apply: withSequentialClient,
  },
  regions: {
    description: "use several regions, with cut links and a lost region",
    share: 0.2,
    apply: withRegions,
  },
  indexes: {
    description: "also check the queries of secondary indexes",
    share: 0.25,
    excludes: ["cache", "sequential"],
    apply: withIndexes,
  },
  journal: {
    description: "also check change feeds and restored backups",
    share: 0.25,
    apply: withJournal,
  },
};

export const RUN_KIND_NAMES = Object.keys(RUN_KINDS) as readonly RunKind[];

/** Returns the kinds with which a kind cannot be combined. */
export function conflictsOf(kind: RunKind): readonly RunKind[] {
  const one = RUN_KINDS[kind];
  return RUN_KIND_NAMES.filter((name) => {
    const other = RUN_KINDS[name];
    if (one.selectsClients && other.selectsClients) return name !== kind;
    return one.excludes?.includes(name) === true || other.excludes?.includes(kind) === true;
  });
}

/** Returns the options of a seed with the given kinds. */
export function drawRunOf(seed: number, kinds: readonly RunKind[]): RunOptions {
  const ordered = RUN_KIND_NAMES.filter((name) => kinds.includes(name));
  return ordered.reduce((options, name) => RUN_KINDS[name].apply(options), drawRun(seed));
}

/** Draws the kinds of a mixed run: first its clients, and then the kinds that these allow. */
export function drawKinds(seed: number): readonly RunKind[] {
  const random = new Random(seed).fork("kinds");
  let left = random.fraction();
  const clients = RUN_KIND_NAMES.find((name) => {
    return RUN_KINDS[name].selectsClients && (left -= RUN_KINDS[name].share) < 0;
  });
  const excluded = clients === undefined ? [] : conflictsOf(clients);
  return RUN_KIND_NAMES.filter((name) => {
    if (RUN_KINDS[name].selectsClients) return name === clients;
    return !excluded.includes(name) && random.fork(name).chance(RUN_KINDS[name].share);
  });
}
