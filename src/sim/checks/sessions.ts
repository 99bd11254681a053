/**
 * Checker S8: session guarantees.
 *
 *     read your writes   a read covers every earlier acknowledged write of the same client
 *     monotonic reads    a read covers every earlier read of the same client
 *     session reads      a session read covers every earlier session read of any client
 *
 * The first two hold only if the quorums overlap: the replicas that held the write, or exactly the
 * earlier result, plus the R of the later read must exceed N. (A quorum read can return a value
 * that only one replica holds. Read repair does not block, so a second read may miss it.) The third
 * is unconditional, because a session read queries a majority and responds only once a majority
 * holds its result.
 *
 * Applies to writes while no replica of the key loses durable rows. For reads, no replica may crash
 * either, since a read can return data that is not durable yet. Reads outside a session must also
 * be in the same layout epoch, because the next epoch may query different replicas.
 */
import type { CausalContext } from "../../core/model/causality/context.ts";
import { descends, EMPTY_CONTEXT, joinContexts } from "../../core/model/causality/context.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { storedCount, hintedCount, minReplicasWritten, readQuorumOf } from "./quorum-sizes.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";
import { CollectedTombstones } from "./collected-tombstones.ts";

/** The contexts that a client has seen for a key, indexed by their guaranteed number of holders. */
interface ClientView {
  losses: number;
  /** The layout epoch of the partition at the time of the read. */
  epoch: number;
  readonly contexts: CausalContext[];
}

interface Expectation {
  readonly writes: CausalContext;
  readonly reads: CausalContext;
  readonly readsEpoch: number;
  readonly sessions: CausalContext;
}

/** The joined results of a key's session reads since a replica last lost any rows. */
interface SessionReadState {
  readonly losses: number;
  readonly context: CausalContext;
}

/** Used for acknowledged writes, which must be visible in every layout epoch. */
const ANY_EPOCH = 0;

export function sessions(run: RunView): Checker {
  return new SessionsChecker(run);
}

class SessionsChecker extends BaseChecker {
  readonly id = "S8";
  readonly rule =
    "a read covers the client's own writes and reads, and a session read covers all " +
    "earlier session reads";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #written: Map<string, ClientView> = new Map();
  readonly #read: Map<string, ClientView> = new Map();
  readonly #sessionState: Map<Key, SessionReadState> = new Map();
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
    const replicas = this.run.replicas(entry.key).length;
    const overlapMin =
      entry.operation === "get" ? replicas + 1 - readQuorumOf(this.run, entry) : Infinity;
    this.#expected.set(entry, {
      writes: requiredContext(this.#written, entry, lost, overlapMin),
      reads: requiredContext(this.#read, entry, anyLosses, overlapMin),
      readsEpoch: this.#read.get(nameOf(entry))?.epoch ?? ANY_EPOCH,
      sessions: entry.session ? this.#sessionContextOf(entry.key, anyLosses) : EMPTY_CONTEXT,
    });
  }

  #onReply(entry: HistoryEntry): void {
    const expected = this.#expected.get(entry);
    this.#expected.delete(entry);
    const { context } = entry;
    if (expected === undefined || entry.status !== "ok" || context === undefined) return;
    const isLost = this.#losses.durableLossSince(entry);
    if (entry.operation !== "get") {
      if (isLost) return;
      const losses = this.#losses.durableLosses(entry.key);
      recordContext(
        this.#written,
        entry,
        { losses, epoch: ANY_EPOCH },
        minReplicasWritten(this.run, entry),
      );
      return;
    }
    if (entry.session) this.#onSessionRead(entry, expected.sessions);
    if (hintedCount(entry) > 0) return;
    if (!isLost) this.#expect(entry, expected.writes, "the client's own write");
    if (this.#losses.anyLossSince(entry)) return;
    const { epoch } = entry.receipt!;
    const replicaCount = storedCount(this.run, entry);
    if (epoch === expected.readsEpoch) {
      this.#expect(entry, expected.reads, "the result of the client's earlier read");
    }
    recordContext(
      this.#read,
      entry,
      { losses: this.#losses.anyLosses(entry.key), epoch },
      replicaCount,
    );
  }

  /** A session read always has a quorum of primary replicas, even if fallbacks also responded. */
  #onSessionRead(entry: HistoryEntry, expected: CausalContext): void {
    if (this.#losses.anyLossSince(entry)) return;
    this.#expect(entry, expected, "the result of an earlier session read");
    const losses = this.#losses.anyLosses(entry.key);
    const context = joinContexts(this.#sessionContextOf(entry.key, losses), entry.context!);
    this.#sessionState.set(entry.key, { losses, context });
  }

  #sessionContextOf(key: Key, losses: number): CausalContext {
    const sessionState = this.#sessionState.get(key);
    return sessionState?.losses === losses ? sessionState.context : EMPTY_CONTEXT;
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

/** Joins the client's contexts that at least `overlapMin` replicas hold and have not lost since. */
function requiredContext(
  views: ReadonlyMap<string, ClientView>,
  entry: HistoryEntry,
  losses: number,
  overlapMin: number,
): CausalContext {
  const known = views.get(nameOf(entry));
  if (known === undefined || known.losses !== losses) return EMPTY_CONTEXT;
  let context = EMPTY_CONTEXT;
  for (let replicaCount = overlapMin; replicaCount < known.contexts.length; replicaCount++) {
    context = joinContexts(context, known.contexts[replicaCount]!);
  }
  return context;
}

function recordContext(
  views: Map<string, ClientView>,
  entry: HistoryEntry,
  since: Pick<ClientView, "losses" | "epoch">,
  replicaCount: number,
): void {
  let known = views.get(nameOf(entry));
  if (known === undefined || known.losses !== since.losses || known.epoch !== since.epoch) {
    known = { ...since, contexts: [] };
    views.set(nameOf(entry), known);
  }
  while (known.contexts.length <= replicaCount) known.contexts.push(EMPTY_CONTEXT);
  known.contexts[replicaCount] = joinContexts(known.contexts[replicaCount]!, entry.context!);
}

function nameOf(entry: HistoryEntry): string {
  return `${entry.client}\n${entry.key}`;
}
