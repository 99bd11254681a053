/**
 * Adds journals to a run of any kind, for `npm run sim -- --journal`. Every bucket gets a consumer
 * of its change feed, and a continuous backup starts at some point of the fault phase.
 */
import type { Random } from "#src/core/base/random.ts";
import {
  ContinuousBackup,
  FeedConsumer,
  SIMULATED_RETENTION_MS,
} from "#src/sim/cluster/journal-clients.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";

const OPEN_WITHIN_MS = 30_000;
const CATCH_UP_WITHIN_MS = 120_000;
/** A delete on a full disk takes its journal entries from the reserve. */
const RESERVE_BYTES = 256 * 1024;

/** Apply this last, because it keeps the settings of the buckets. */
export function withJournal(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  const journal = { retentionMs: SIMULATED_RETENTION_MS };
  const names = new Set([...workload.buckets, "strict"]);
  const buckets = Object.fromEntries(
    [...names].map((name) => {
      const declared = name === "linearizable" && ({ kind: "linearizable" } as const);
      return [name, { ...simulation.buckets?.[name], ...declared, journal }];
    }),
  );
  const log = { ...simulation.log, reserveBytes: RESERVE_BYTES, reserveBytesMin: RESERVE_BYTES };
  return { ...drawn, hasJournal: true, simulation: { ...simulation, buckets, log } };
}

export class JournalReaders {
  readonly #sim: Simulation;
  readonly #clients: readonly (FeedConsumer | ContinuousBackup)[];

  constructor(sim: Simulation, random: Random, safetyMs: number) {
    const consumers = Object.keys(sim.settings.buckets).map((bucket) => {
      return new FeedConsumer(sim, random.fork(bucket), bucket);
    });
    const backup = new ContinuousBackup(
      sim,
      random.fork("backup"),
      random.integer(Math.ceil(safetyMs / 3)),
    );
    // The clients start once the feeds are open.
    const areOpen = (): boolean => consumers.every(({ record }) => record.openedAt < Infinity);
    sim.runUntil(areOpen, { within: OPEN_WITHIN_MS });
    sim.journalHistory.feeds.push(...consumers.map(({ record }) => record));
    sim.journalHistory.archives.push(backup.record);
    this.#sim = sim;
    this.#clients = [...consumers, backup];
  }

  /**
   * Lets the readers catch up, until no row changes meanwhile, as one does when its value expires.
   * Returns a message for each reader that could not.
   */
  finish(): readonly string[] {
    const sim = this.#sim;
    const end = sim.now + CATCH_UP_WITHIN_MS;
    const targets = new Map<FeedConsumer | ContinuousBackup, number | undefined>();
    sim.observe({ onPersist: () => targets.clear() });
    const behind = (): readonly (FeedConsumer | ContinuousBackup)[] =>
      this.#clients.filter((client) => {
        targets.set(client, targets.get(client) ?? client.timeNow());
        return !client.hasReached(targets.get(client) ?? Infinity);
      });
    while (behind().length > 0 && sim.now < end && sim.exceptions.length === 0) sim.runFor(500);
    for (const client of this.#clients) client.stop();
    return behind().map(({ record }) => {
      const name = "bucket" in record ? `the feed of ${record.bucket}` : "the backup";
      return `${name} did not catch up in ${CATCH_UP_WITHIN_MS} ms`;
    });
  }
}
