/**
 * What a crash of the machine leaves of one file.
 *
 *     seen      ├─ clean ─┤ a │ b │ c │ d ┤       dirty: each sector has its own fate
 *     left      ├─ clean ─┤ a │ 0 │ c₁┤           a kept, b lost, c torn, d lost with the length
 *
 * The system writes dirty sectors when it likes and in any order, so a later one may be there and
 * an earlier one not. A lost sector is a hole of zeros, or what was there before a cut, or the file
 * ends before it. A torn one is a prefix, by bytes. The clean bytes are left alone even where a
 * dirty sector begins among them: what was synced is never lost, unless a fault takes it.
 *
 * How much is kept is drawn once for a file: if each sector were as likely kept as lost, one would
 * never see all of many kept, nor all lost.
 */
import type { Random } from "../../../core/base/random.ts";
import type { DiskFault } from "./disk-faults.ts";
import type { SimulatedFile } from "./simulated-file.ts";
import { SECTOR_BYTES, sectorOf, sectorsOf } from "./simulated-file.ts";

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

/** A sector anywhere in a file with clean bytes holds garbage. */
export function garble(file: SimulatedFile, random: Random): void {
  const at = random.integer(sectorsOf(file.cleanBytes)) * SECTOR_BYTES;
  const garbage = Uint8Array.from({ length: SECTOR_BYTES }, () => random.integer(256));
  file.overwrite(at, garbage);
}
