/**
 * Decides which bytes of a file survive a power loss.
 *
 *     cached    ├─ clean ─┤ a │ b │ c │ d ┤       each dirty sector is drawn separately
 *     after     ├─ clean ─┤ a │ 0 │ c₁┤           a kept, b lost, c torn, d lost with the length
 *
 * The operating system writes dirty sectors at any time and in any order, so a later one may
 * survive an earlier one. A lost sector reads as zeros or as the contents before a truncation, or
 * the file ends before it. A torn sector keeps a byte prefix. Clean bytes are untouched even if
 * they share a sector with dirty ones: only an injected fault destroys synced data.
 *
 * The survival rate is drawn once per file. With a fixed rate of one half, a large file would
 * practically never keep or lose all of its dirty sectors.
 */
import type { Random } from "../../../core/base/random.ts";
import type { DiskFault } from "./disk-faults.ts";
import { type SimulatedFile, SECTOR_BYTES, sectorOf, sectorsOf } from "./simulated-file.ts";

const SURVIVAL_RATES = [0, 0.5, 0.9, 1];
const TORN_RATE = 0.25;

export function losePower(
  file: SimulatedFile,
  random: Random,
  onFault: (fault: DiskFault) => void,
): void {
  const { cached, stored, dirtyFrom } = file;
  if (dirtyFrom < stored.length) {
    if (random.chance(0.5)) stored.cut(dirtyFrom);
    else onFault("truncation-undone");
  }
  const survivalRate = random.pick(SURVIVAL_RATES);
  const isWholeLength = random.chance(0.5);
  let isAnyLost = false;
  for (let from = dirtyFrom, to = from; from < cached.length; from = to) {
    to = Math.min((sectorOf(from) + 1) * SECTOR_BYTES, cached.length);
    if (random.chance(survivalRate)) {
      stored.write(from, cached.view(from, to));
      if (isAnyLost) onFault("sector-reordered");
      continue;
    }
    isAnyLost = true;
    const survivingBytes = random.chance(TORN_RATE) ? random.integer(to - from) : 0;
    if (survivingBytes > 0) stored.write(from, cached.view(from, from + survivingBytes));
    onFault(survivingBytes > 0 ? "sector-torn" : "sector-lost");
  }
  if (isWholeLength) stored.extend(cached.length);
  file.remount();
}

/** Fills a random sector among the file's clean bytes with garbage. */
export function garble(file: SimulatedFile, random: Random): void {
  const at = random.integer(sectorsOf(file.cleanBytes)) * SECTOR_BYTES;
  const garbage = Uint8Array.from({ length: SECTOR_BYTES }, () => random.integer(256));
  file.overwrite(at, garbage);
}
