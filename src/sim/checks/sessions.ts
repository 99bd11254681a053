/**
 * S8: what a client has seen, it goes on seeing.
 *
 *     read your writes   a read knows every write of this client that was acknowledged before it
 *     monotonic reads    a read knows everything that an earlier read of this client knew
 *     session reads      one that begins after another ended, whoever made it, knows all of that
 *
 * The first two as far as quorums carry them: the owners that held the write, or that held exactly
 * what the earlier read returned, and the owners that the later read asked must be more than there
 * are. (A read at a quorum can return what only one owner holds. Without blocking repair a second
 * read may miss that owner, and this rule does not apply to the pair.) The third as it stands: a
 * session read answers when a majority holds what it returns, and asks a majority.
 *
 * Where it holds: for writes, while no owner of the key lost durable rows in between. For reads,
 * while none crashed either, since a read may return what is not durable yet; and two reads by the
 * same step of a layout, unless they are session reads: others are asked after the next one.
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

/** What one client knows of one key, by the number of owners that hold it for certain. */
interface ClientView {
  losses: number;
  /** Of the partition, when it was read. */
  epoch: number;
  readonly contexts: CausalContext[];
}

interface Expectation {
  readonly writes: CausalContext;
  readonly reads: CausalContext;
  readonly readsEpoch: number;
  readonly sessions: CausalContext;
}

/** What session reads of a key returned, joined, since an owner forgot something. */
interface SessionReadState {
  readonly losses: number;
  readonly context: CausalContext;
}

/** Acknowledged writes are on whoever is asked, whatever the layout. */
const ANY_EPOCH = 0;

export function sessions(run: RunView): Checker {
  return new SessionsChecker(run);
}

class SessionsChecker extends BaseChecker {
  readonly id = "S8";
  readonly rule =
    "a client's read knows its own acknowledged writes and what it read before;" +
    " a session read, what any had returned";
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
    if (!isLost) this.#expect(entry, expected.writes, "a write of its own");
    if (this.#losses.anyLossSince(entry)) return;
    const { epoch } = entry.receipt!;
    const replicaCount = storedCount(this.run, entry);
    if (epoch === expected.readsEpoch) {
      this.#expect(entry, expected.reads, "what it had read before");
    }
    recordContext(
      this.#read,
      entry,
      { losses: this.#losses.anyLosses(entry.key), epoch },
      replicaCount,
    );
  }

  /** Owners proper have answered it, in the number that it asked for, whoever else did. */
  #onSessionRead(entry: HistoryEntry, expected: CausalContext): void {
    if (this.#losses.anyLossSince(entry)) return;
    this.#expect(entry, expected, "what another session read had returned");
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
      `${read.key}: get ${read.sequence} of ${read.client} at ${read.node}` +
        ` does not know ${description}`,
    );
  }
}

/** What at least `enough` owners hold of what this client knows, and have not lost since. */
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
