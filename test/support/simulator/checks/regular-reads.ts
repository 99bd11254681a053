/**
 * Checker `regular-reads`: a read covers every write that was acknowledged before the read started.
 *
 * This holds across clients whenever the quorums must overlap (R + W > N). "Covers" means that the
 * context of the read includes the context of the acknowledgement: the read returns the value or
 * its replacement, and no value that the write replaced or deleted. A concurrent write may or may
 * not be visible, so the guarantee is regularity, not linearizability.
 *
 * The rule survives the loss of one replica's disk at a time, because that replica does not count
 * until it is refilled. After any other loss (see `refill-tracker.ts`), only writes that start
 * later are considered. Operations that overlap a loss are not checked.
 */
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { descends } from "#src/core/model/causality/context.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { hintedCount } from "./traffic/quorum-sizes.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { AcknowledgedWrites } from "./acknowledged-writes.ts";
import { RefillTracker } from "./storage/refill-tracker.ts";
import { CollectedTombstones } from "./storage/collected-tombstones.ts";

export function regularReads(run: RunView): Checker {
  return new RegularReadsChecker(run);
}

class RegularReadsChecker extends BaseChecker {
  readonly id = "regular-reads";
  readonly rule = "when R + W > N, a read covers every write acknowledged before it started";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #acknowledged: AcknowledgedWrites = new AcknowledgedWrites(
    this.run,
    this.#losses,
    this.track(new RefillTracker(this.run)),
  );
  /** The context that each pending read must cover, and the losses of its key at the start. */
  readonly #expected: Map<HistoryEntry, { context: CausalContext; lossCount: number }> = new Map();
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => {
        if (entry.operation !== "get") return;
        const context = this.#acknowledged.contextFor(entry);
        this.#expected.set(entry, { context, lossCount: this.#acknowledged.lossCount(entry.key) });
      },
      onReply: (entry) => {
        const expected = this.#expected.get(entry);
        this.#expected.delete(entry);
        if (entry.status !== "ok" || entry.context === undefined) return;
        const isLost = this.#losses.durableLossSince(entry);
        if (expected === undefined) return isLost ? undefined : this.#acknowledged.add(entry);
        if (hintedCount(entry) > 0 || expected.context.length === 0) return;
        const isIntact = !isLost && expected.lossCount === this.#acknowledged.lossCount(entry.key);
        if (this.counts(isIntact)) this.#check(entry, expected.context);
      },
    });
  }

  #check(read: HistoryEntry, expected: CausalContext): void {
    if (descends(this.#collected.with(read.key, read.context!), expected)) return;
    this.violations.push(
      `${read.key}: get ${read.sequence} at ${read.node} with r ${read.r} misses a ` +
        `write that was acknowledged before ${read.invokedAt} ms`,
    );
  }
}
