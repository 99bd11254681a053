/** What the checkers of commands share. No command spans two groups, so each is checked alone. */
import { headerKeyOf, type Key } from "#src/core/model/keys/key.ts";
import type { RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { type CommandEntry, groupOf } from "#src/sim/cluster/commands.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "../base-checker.ts";
import { DataLossTracker } from "../storage/data-loss-tracker.ts";
import {
  isSloppy,
  overlap,
  type ReplicaCounts,
  replicasRead,
  replicasWritten,
} from "../traffic/quorum-sizes.ts";

export abstract class CommandChecker extends BaseChecker {
  protected readonly losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  /** The time from which each key may have been evicted. */
  protected readonly evictedAt: Map<Key, number> = new Map();
  readonly #quorums: Map<HistoryEntry, readonly ReplicaCounts[] | undefined> = new Map();

  constructor(run: RunView) {
    super(run);
    const onEvicted = (key: Key): void => {
      if (!this.evictedAt.has(key)) this.evictedAt.set(key, run.now);
    };
    this.observe({
      onEvent: (_node, event) => {
        if (event.kind === "key-evicted") onEvicted(event.key);
      },
      // A node reports the eviction of a key with chunks only once it has succeeded.
      onPersist: (_node, writes) => {
        for (const { key } of writes) {
          if (headerKeyOf(key) === key || run.layout.catalogue.of(key)?.policy !== "lru") continue;
          onEvicted(headerKeyOf(key));
        }
      },
    });
  }

  /** Returns the commands of each group that have not failed, in the order of their ends. */
  protected groups(): readonly (readonly CommandEntry[])[] {
    const groups = new Map<string, CommandEntry[]>();
    for (const entry of this.run.commandHistory) {
      if (entry.status === "fail") continue;
      const name = groupOf(entry);
      if (!groups.get(name)?.push(entry)) groups.set(name, [entry]);
    }
    return [...groups.values()];
  }

  protected mayBeEvicted({ call, reply }: CommandEntry, name: string): boolean {
    const at = this.evictedAt.size === 0 ? undefined : this.evictedAt.get(keyIn(call.bucket, name));
    return at !== undefined && (reply === undefined || at <= call.completedAt!);
  }

  /** Whether a replica lost durable rows of the key between one command and the end of another. */
  protected hasLoss(name: string, { call: from }: CommandEntry, to: CommandEntry): boolean {
    const times = this.losses.durableLossTimes(keyIn(from.bucket, name));
    return times.some((at) => at >= from.invokedAt && at <= to.call.completedAt!);
  }

  /** Whether the command reads and writes a majority of all replicas, without fallbacks. */
  protected usesMajorities(entry: Pick<CommandEntry, "call">): boolean {
    const replicas = this.run.replicas(entry.call.key).length;
    return this.#quorumsOf(entry)?.every(([total]) => 2 * total! > replicas) === true;
  }

  /** Whether the quorums of a command overlap that of a write that was acknowledged before it. */
  protected sees(later: CommandEntry, write: CommandEntry): boolean {
    if (write.status !== "ok" || write.endedAt >= later.sentAt) return false;
    const [own, written] = [this.#quorumsOf(later), this.#quorumsOf(write)];
    if (own === undefined || written === undefined) return false;
    return own.every((one) => {
      return written.every((other) => overlap(this.run, write.call.key, one, other));
    });
  }

  /**
   * Returns the read and the write quorum, unless fallbacks may count toward them. A write needs
   * both: it may learn of other writes from either, and stores nothing if it finds no change.
   */
  #quorumsOf({ call }: Pick<CommandEntry, "call">): readonly ReplicaCounts[] | undefined {
    const { run } = this;
    if (!this.#quorums.has(call)) {
      const hasFallbacks = run.nodes.length > run.layout.ownersEach;
      const isStrict = call.session || !hasFallbacks || !isSloppy(run, call.key, call.bucket);
      const quorums = isStrict ? [replicasRead(run, call), replicasWritten(run, call)] : undefined;
      this.#quorums.set(call, quorums);
    }
    return this.#quorums.get(call);
  }
}
