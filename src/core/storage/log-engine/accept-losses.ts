/**
 * Implements `gramme inspect --accept-losses`. After records with unknown keys are lost, every key
 * that may have been among them reads as damaged. Only an operator can decide that the remaining
 * records are authoritative instead.
 *
 *     recover the log ─▶ write segment indexes up to the loss ─▶ save a manifest without the loss
 *
 * The segment indexes come first because they list the contents of a segment without its corrupt
 * regions, so a later recovery does not detect the loss again. After a crash before the manifest is
 * saved, the loss is still recorded.
 */
import { complete } from "../../base/steps.ts";
import type { AppendResult, Disk } from "../disk.ts";
import { type DiskTask, runTask } from "./disk-task.ts";
import { collectEntries, storeSegmentIndex } from "./segment-index-job.ts";
import type { RecoveredSegments } from "./recovery.ts";

/** The log must not be in use by an engine. */
export function acceptLosses(
  disk: Disk,
  log: RecoveredSegments,
  onDone: (result: AppendResult) => void,
): void {
  runTask(accept(disk, log), onDone);
}

function* accept(disk: Disk, log: RecoveredSegments): DiskTask<AppendResult> {
  const { segments, index, manifest } = log;
  for (const segment of segments) {
    if (segment.isIndexed || !segments.isBeforeLoss(segment.number, 0)) continue;
    // No requests are waiting, so this need not pause. Unlike `segmentIndexJob`, it need not wait
    // for a sync either, because all recovered records are durable.
    const { bytes } = complete(collectEntries(disk, segment, index));
    const stored = yield* storeSegmentIndex(disk, segment, bytes);
    if (stored !== "done") return stored;
  }
  segments.acceptLoss();
  return yield (done) => manifest.save(done);
}
