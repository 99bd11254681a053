/** Progress and warnings that `backup`, `verify` and `restore` share. */
import { formatCount } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { formatMoment } from "../../backup/archive/chains.ts";
import {
  countBelowQuorum,
  lacksTransactionRows,
  lostRows,
  type Manifest,
  missingPartitions,
} from "../../backup/archive/manifest.ts";

/** Counts the objects of a backup, and then its keys. The rows show the progress in between. */
export class SnapshotProgress implements Disposable {
  #progress: Progress | undefined = undefined;
  #unit = "";
  #rows = 0;
  #extra = "";

  readonly onObject = (_name: string, total: number): void => this.step(total, "objects verified");

  readonly onRows = (count: number): void => {
    this.#extra = `${(this.#rows += count)} rows processed`;
    this.#progress?.update(this.#extra);
  };

  step(total: number, unit: string): void {
    if (unit !== this.#unit) [this.#progress, this.#unit] = [new Progress(total, unit), unit];
    this.#progress!.step(this.#extra);
  }

  [Symbol.dispose](): void {
    this.#progress?.end();
  }
}

/** Returns null for a backup that is not consistent, and so has no moment. */
export function momentField(momentMs: number | undefined): string | null {
  return momentMs === undefined ? null : formatMoment(momentMs);
}

/** Describes each way in which a backup may lack data. */
export function backupWarnings(
  manifest: Manifest,
  incompleteBuckets: readonly string[],
): readonly string[] {
  const warnings = incompleteBuckets.map((bucket) => {
    return `the bucket ${bucket} is incomplete: it may lack writes that only unreachable nodes had`;
  });
  const missing = missingPartitions(manifest);
  if (missing.length > 0) {
    warnings.push(`the backup is partial: missing partitions ${missing.join(" ")}`);
  }
  const count = countBelowQuorum(manifest);
  if (count > 0) {
    const problem =
      `it read ${formatCount(count, "partition")} from less than a quorum of replicas, so ` +
      "acknowledged writes may be missing";
    warnings.push(
      manifest.owners === "one"
        ? `the backup used --replicas one: ${problem}`
        : `the backup is incomplete: ${problem}; take another backup when more nodes are up`,
    );
  }
  if (manifest.end === undefined) {
    const cause = warnings.length > 0 ? "" : "too many members were unreachable, so ";
    warnings.push(`${cause}the backup is not consistent: it may hold part of a transaction`);
  } else if (lacksTransactionRows(manifest)) {
    warnings.push("the state of a transaction was unreadable, so the backup may hold part of it");
  }
  const lost = new Set(lostRows(manifest).map(({ bucket, key }) => `${bucket}/${key}`));
  if (lost.size > 0) {
    warnings.push(`the backup lacks ${formatCount(lost.size, "row")} that no replica could read`);
  }
  return warnings;
}
