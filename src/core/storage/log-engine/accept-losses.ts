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
import type { AppendResult, Disk } from "../disk.ts";
import type { DiskTask } from "./disk-task.ts";
import { runTask } from "./disk-task.ts";
import { collectSegmentIndex, storeSegmentIndex } from "./segment-index-job.ts";
import type { KeyIndex } from "./key-index.ts";
import type { RecoveredSegments } from "./recovery.ts";
import type { Segment } from "./segment.ts";

/** The log must not be in use by an engine. */
export function acceptLosses(
  disk: Disk,
  log: RecoveredSegments,
  onDone: (result: AppendResult) => void,
): void {
  runTask(accept(disk, log), onDone);
}

function* accept(
  disk: Disk,
  { segments, index, manifest }: RecoveredSegments,
): DiskTask<AppendResult> {
  for (const segment of segments) {
    if (segment.isIndexed || !segments.isBeforeLoss(segment.number, 0)) continue;
    const stored = yield* storeSegmentIndex(
      disk,
      segment,
      collectSegmentIndexSync(disk, segment, index),
    );
    if (stored !== "done") return stored;
  }
  segments.acceptLoss();
  return yield (done) => manifest.save(done);
}

/**
 * Runs without pausing, because no requests are waiting. Unlike `segmentIndexJob`, it need not wait
 * for a sync, because all recovered records are durable.
 */
function collectSegmentIndexSync(disk: Disk, segment: Segment, index: KeyIndex): Uint8Array {
  const collecting = collectSegmentIndex(disk, segment, index);
  let step = collecting.next();
  while (step.done !== true) step = collecting.next();
  return step.value.bytes;
}
