/** Combines what several members report about their journals. */
import { BACKUP_CONSUMER, type JournalReport } from "../../replication/journal/reads.ts";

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
