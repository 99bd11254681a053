/** The kinds of run that the seed tests use, and the format of their findings. */
import { withBlocking } from "#src/sim/runner/blocking-run.ts";
import { withCache } from "#src/sim/runner/cache-run.ts";
import { withLinearizable } from "#src/sim/runner/linearizable-run.ts";
import { withCollections } from "#src/sim/runner/collection-run.ts";
import { withOrderedKeys } from "#src/sim/runner/ordered-run.ts";
import { withRegions } from "#src/sim/runner/region-run.ts";
import type { RunResult } from "#src/sim/runner/run.ts";
import { withSequentialClient } from "#src/sim/runner/sequential-run.ts";
import type { RunOptions } from "#src/sim/runner/swarm.ts";
import { withTransactions } from "#src/sim/runner/transaction-run.ts";

type Mode =
  | "ordered"
  | "collections"
  | "blocking"
  | "transactions"
  | "cache"
  | "linearizable"
  | "regions"
  | "sequential";

export const MODES: Record<Mode, (drawn: RunOptions) => RunOptions> = {
  ordered: withOrderedKeys,
  collections: withCollections,
  blocking: withBlocking,
  transactions: withTransactions,
  cache: withCache,
  linearizable: withLinearizable,
  regions: withRegions,
  sequential: withSequentialClient,
};

export function violationsOf({ seed, findings }: RunResult, flags = ""): readonly string[] {
  const command = `gramme sim --seed ${seed}${flags}`;
  return findings.map(({ checker, detail }) => `${command}: ${checker} ${detail}`);
}
