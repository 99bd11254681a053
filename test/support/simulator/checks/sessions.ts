/**
 * Checker `sessions`: session guarantees.
 *
 *     read your writes   a read covers every earlier acknowledged write of the same client
 *     monotonic reads    a read covers every earlier read of the same client
 *     session reads      a session read covers every earlier session read of any client
 *
 * The first two hold only if the quorums overlap: the replicas that held the write, or exactly the
 * earlier result, plus the R of the later read must exceed N. (A quorum read can return a value
 * that only one replica holds. Read repair does not block, so a second read may miss it.) The third
 * always holds, because a session read queries a majority and responds only once a majority holds
 * its result. With regions, those majorities must overlap too.
 *
 * Applies to writes while no replica of the key loses durable rows. For reads, no replica may crash
 * either, since a read can return data that is not durable yet. Reads outside a session must also
 * be in the same layout epoch, because the next epoch may query different replicas.
 */
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { descends, EMPTY_CONTEXT, joinContexts } from "#src/core/model/causality/context.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import {
  hintedCount,
  overlap,
  type ReplicaCounts,
  replicasRead,
  replicasStored,
  replicasWritten,
} from "./traffic/quorum-sizes.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { CollectedTombstones } from "./storage/collected-tombstones.ts";

/** The contexts that a client has seen for a key, joined by their guaranteed holders. */
interface ClientView {
  losses: number;
  /** The layout epoch of the partition at the time of the read. */
  epoch: number;
  readonly contexts: { readonly holders: ReplicaCounts; context: CausalContext }[];
}

interface Expectation {
  readonly writes: CausalContext;
  readonly reads: CausalContext;
  readonly readsEpoch: number;
  readonly sessions: CausalContext;
}

/** Used for acknowledged writes, which must be visible in every layout epoch. */
const ANY_EPOCH = 0;

export function sessions(run: RunView): Checker {
  return new SessionsChecker(run);
}

class SessionsChecker extends BaseChecker {
  readonly id = "sessions";
  readonly rule =
    "a read covers the client's own writes and reads, and a session read covers all " +
    "earlier session reads";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #written: Map<string, ClientView> = new Map();
  readonly #read: Map<string, ClientView> = new Map();
  /** The results of the session reads of all clients, by key. */
  readonly #sessionReads: Map<string, ClientView> = new Map();
  readonly #expected: Map<HistoryEntry, Expectation> = new Map();
  readonly #collected: CollectedTombstones = this.track(new CollectedTombstones());

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => this.#onInvoke(entry),
      onReply: (entry) => this.#onReply(entry),
    });
  }

  #onInvoke(entry: HistoryEntry): void {
    const lost = this.#losses.durableLosses(entry.key);
    const anyLosses = this.#losses.anyLosses(entry.key);
    if (entry.operation !== "get") return;
    const queried = replicasRead(this.run, entry);
    /** Joins the contexts whose holders overlap the read, and have not lost them since. */
    const required = (view: ClientView | undefined, losses: number): CausalContext =>
      (view?.losses === losses ? view.contexts : [])
        .filter(({ holders }) => overlap(this.run, entry.key, holders, queried))
        .reduce((joined, { context }) => joinContexts(joined, context), EMPTY_CONTEXT);
    this.#expected.set(entry, {
      writes: required(this.#written.get(nameOf(entry)), lost),
      reads: required(this.#read.get(nameOf(entry)), anyLosses),
      readsEpoch: this.#read.get(nameOf(entry))?.epoch ?? ANY_EPOCH,
      sessions: required(entry.session ? this.#sessionReads.get(entry.key) : undefined, anyLosses),
    });
  }

  #onReply(entry: HistoryEntry): void {
    const expected = this.#expected.get(entry);
    this.#expected.delete(entry);
    const { context } = entry;
    if (entry.status !== "ok" || context === undefined) return;
    const isLost = this.#losses.durableLossSince(entry);
    if (expected === undefined) {
      if (isLost) return;
      const since = { losses: this.#losses.durableLosses(entry.key), epoch: ANY_EPOCH };
      const holders = replicasWritten(this.run, entry);
      return recordContext(this.#written, nameOf(entry), since, { holders, context });
    }
    if (entry.session) this.#onSessionRead(entry, expected.sessions);
    if (hintedCount(entry) > 0) return;
    if (!isLost) this.#expect(entry, expected.writes, "the client's own write");
    if (this.#losses.anyLossSince(entry)) {
      this.skipped++;
      return;
    }
    const { epoch } = entry.receipt!;
    const holders = replicasStored(this.run, entry);
    if (epoch === expected.readsEpoch) {
      this.#expect(entry, expected.reads, "the result of the client's earlier read");
    } else if (expected.reads.length > 0) this.skipped++;
    const since = { losses: this.#losses.anyLosses(entry.key), epoch };
    recordContext(this.#read, nameOf(entry), since, { holders, context });
  }

  /** A session read always has a quorum of primary replicas, even if fallbacks also responded. */
  #onSessionRead(entry: HistoryEntry, expected: CausalContext): void {
    if (this.#losses.anyLossSince(entry)) {
      this.skipped++;
      return;
    }
    this.#expect(entry, expected, "the result of an earlier session read");
    const since = { losses: this.#losses.anyLosses(entry.key), epoch: ANY_EPOCH };
    // Only a majority has to store the result, even if more replicas were read.
    const level = entry.r === "default" ? this.run.config.r : entry.r;
    const r = typeof level === "number" || level === "all" ? "quorum" : level;
    const holders = replicasRead(this.run, { ...entry, r });
    recordContext(this.#sessionReads, entry.key, since, { holders, context: entry.context! });
  }

  #expect(read: HistoryEntry, context: CausalContext, description: string): void {
    if (context.length === 0) return;
    this.checked++;
    if (descends(this.#collected.with(read.key, read.context!), context)) return;
    this.violations.push(
      `${read.key}: get ${read.sequence} of ${read.client} at ${read.node} misses ` +
        `${description}`,
    );
  }
}

function recordContext(
  views: Map<string, ClientView>,
  name: string,
  since: Pick<ClientView, "losses" | "epoch">,
  seen: ClientView["contexts"][number],
): void {
  let known = views.get(name);
  if (known === undefined || known.losses !== since.losses || known.epoch !== since.epoch) {
    known = { ...since, contexts: [] };
    views.set(name, known);
  }
  const same = known.contexts.find(({ holders }) => holders.join() === seen.holders.join());
  if (same === undefined) known.contexts.push(seen);
  else same.context = joinContexts(same.context, seen.context);
}

function nameOf(entry: HistoryEntry): string {
  return `${entry.client}\n${entry.key}`;
}
