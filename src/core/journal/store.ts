/** Holds all journals of a member, and the cluster time by which they are written and trimmed. */
import type { Deadline, DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { ActorId } from "../model/causality/actor.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { type Completions, NO_TOKEN, type OnCompleted } from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import type { CombinedWrites, RowWrite } from "../storage/engine.ts";
import { ClusterClock, US_PER_MS } from "./cluster-clock.ts";
import { Journal, journalId, type JournalRows } from "./journal.ts";
import type { JournalMessage } from "./messages.ts";
import type { JournalResult } from "./reads.ts";
import { UnconfirmedPeriod } from "./unconfirmed-period.ts";
import type { WallTime } from "../base/wall-time.ts";

export interface JournalDeps {
  readonly self: NodeId;
  readonly actor: ActorId;
  readonly config: Pick<NodeConfig, "w" | "valueBytesMax">;
  readonly rows: JournalRows;
  readonly combinedWrites: CombinedWrites;
  readonly effects: Pick<Effects<JournalMessage>, "send" | "persist">;
  readonly deadlines: DeadlineWheel;
  readonly completions: Completions;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  /** The time of the current input. */
  readonly now: () => Instant;
  readonly wall: WallTime;
  readonly logsOf: (bucket: string | undefined) => Pick<JournalResult, "logs" | "hasLostLogs">;
  /** Whether the member has no agreed time, and most clocks that it reaches differ from its own. */
  readonly isClockDisputed: () => boolean;
}

export const TRIM = { intervalMs: 1_000, busyMs: 2, pages: 4 } as const;
/** Cluster time never goes back, so an unconfirmed clock may advance it by at most this. */
const DOWNTIME_MS_MAX = 7 * 24 * 60 * 60 * 1_000;

export class JournalStore {
  readonly clock: ClusterClock = new ClusterClock();
  /** All journals by ID, including those that are off and still have rows. */
  readonly all: Map<string, Journal> = new Map();
  /** The own journals that are on, by name. */
  readonly on: Map<string, Journal> = new Map();
  /** Those of them that backups read, by bucket. That of all buckets has the key undefined. */
  readonly backups: Map<string | undefined, Journal> = new Map();
  readonly unconfirmed: UnconfirmedPeriod;
  readonly #deps: JournalDeps;
  /** The timer that trims the journals. */
  readonly #deadline: Deadline;

  constructor(deps: JournalDeps, deadline: Deadline) {
    this.#deps = deps;
    this.#deadline = deadline;
    for (const journal of Journal.load(deps.rows, deps.actor)) {
      this.all.set(journalId(journal.name, journal.author), journal);
    }
    this.unconfirmed = new UnconfirmedPeriod(deps.wall);
    if (this.all.size > 0) this.unconfirmed.load(deps.rows);
  }

  open(name: string, author?: NodeId): Journal {
    const { rows, actor, deadlines, now } = this.#deps;
    const id = journalId(name, author);
    const journal = this.all.get(id) ?? new Journal(rows, actor, name, author);
    this.all.set(id, journal);
    if (!this.#deadline.isSet) deadlines.set(this.#deadline, now() + TRIM.intervalMs);
    return journal;
  }

  time(): number {
    const now = this.#deps.now();
    this.clock.onWall(now, this.#deps.wall.confirmedMs);
    const time = this.clock.next(now);
    if (this.unconfirmed.isOpen && this.#deps.wall.isAgreed) {
      this.write([this.unconfirmed.close(time)]);
    }
    return time;
  }

  /**
   * Without an agreed time, cluster time lacks the member's downtime. The entry is then dated by
   * the member's own clock, and `unconfirmed` lets readers correct that.
   */
  timeOfWrite(): number {
    const { wall, now, isClockDisputed } = this.#deps;
    if (wall.isAgreed) return this.time();
    const isPlausible = wall.ms <= this.time() / US_PER_MS + DOWNTIME_MS_MAX;
    if (isPlausible && !isClockDisputed()) this.clock.onWall(now(), wall.ms);
    const time = this.time();
    if (!this.unconfirmed.isOpen) this.write([this.unconfirmed.open(time)]);
    return time;
  }

  /**
   * Returns the time that decides whether a period of this length has ended. A jump of cluster time
   * within the period may come from a wrong clock, so the agreed time must confirm it.
   */
  expiryTime(time: number, periodMs: number): number {
    const { wall, now } = this.#deps;
    if (now() - this.clock.jumpedAt > periodMs) return time;
    return Math.min(time, wall.confirmedMs * US_PER_MS);
  }

  /** Returns true if more may be due. */
  trim(journal: Journal, time: number): boolean {
    for (let count = 0; count < TRIM.pages; count++) {
      const writes = journal.trim(this.expiryTime(time, journal.head.retentionMs));
      if (writes === undefined || !this.write(writes)) return false;
    }
    return true;
  }

  write(writes: readonly RowWrite[], onCompleted?: OnCompleted): boolean {
    const { effects, completions } = this.#deps;
    return effects.persist(writes, onCompleted ? completions.tokenFor({ onCompleted }) : NO_TOKEN);
  }
}

/** An inherited journal is complete once its last part has arrived. */
export function isComplete({ author, head }: Journal): boolean {
  return author === undefined || head.end > 0;
}
