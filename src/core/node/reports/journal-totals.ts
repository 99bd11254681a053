/** Combines what several members report about their journals. */
import { BACKUP_CONSUMER, type JournalReport } from "../../journal/reads.ts";
import type { CoreCondition } from "../condition.ts";

/** A running backup reports at least every five seconds, and a minute allows for its restart. */
const LAG_MS_MAX = { backup: 60_000, consumer: 300_000 };

/**
 * Returns one report per journal, sorted by name. A consumer has the smallest of its lags, because
 * a member that it could not reach has an older report.
 */
export function combineJournals(reports: readonly JournalReport[]): readonly JournalReport[] {
  const totals = new Map<string, { bytes: number; readonly lags: Map<string, number> }>();
  for (const { name, bytes, consumers } of reports) {
    const total = totals.get(name) ?? { bytes: 0, lags: new Map<string, number>() };
    totals.set(name, total);
    total.bytes += bytes;
    for (const { name: consumer, lagMs } of consumers) {
      total.lags.set(consumer, Math.min(lagMs, total.lags.get(consumer) ?? Infinity));
    }
  }
  return [...totals.keys()].sort().map((name) => {
    const { bytes, lags } = totals.get(name)!;
    const consumers = [...lags.keys()].sort();
    return {
      name,
      bytes,
      consumers: consumers.map((each) => ({ name: each, lagMs: lags.get(each)! })),
    };
  });
}

/** Returns the age of the newest moment that all continuous backups have, or null without one. */
export function backupAgeMs(reports: readonly JournalReport[]): number | null {
  const backups = reports.flatMap(({ consumers }) => {
    return consumers.filter(({ name }) => name === BACKUP_CONSUMER);
  });
  return backups.length === 0 ? null : Math.max(...backups.map(({ lagMs }) => lagMs));
}

/** Returns `CoreCondition.consumers`. It has no times, so that it rarely changes. */
export function consumerStates(reports: readonly JournalReport[]): CoreCondition["consumers"] {
  return reports.flatMap(({ name: journal, consumers }) =>
    consumers.map(({ name, lagMs }) => {
      const lagMsMax = name === BACKUP_CONSUMER ? LAG_MS_MAX.backup : LAG_MS_MAX.consumer;
      return [journal, name, lagMs > lagMsMax] as const;
    }),
  );
}

/** Returns the consumers that are behind for every member that knows them, in sorted order. */
export function laggingConsumers(
  members: readonly CoreCondition[],
): readonly { readonly journal: string; readonly name: string }[] {
  const states = members.flatMap(({ consumers }) => consumers);
  const lagging = new Map(
    states.map(([journal, name]) => [`${journal}/${name}`, { journal, name }]),
  );
  for (const [journal, name, isBehind] of states) {
    if (!isBehind) lagging.delete(`${journal}/${name}`);
  }
  return [...lagging.keys()].sort().map((id) => lagging.get(id)!);
}
