/**
 * Decides how to restore a large collection of a Dynamo bucket. The decision is made once, from its
 * header, and applies to all of its chunks.
 *
 *     in the cluster     default                 with overwrite
 *     no record          the backup's rows       new writes
 *     the same marker    present                 present
 *     anything else      skipped                 a delete, and then new writes
 *
 * While a journal is on, a collection without a record gets new writes. See `restore-plan.ts`.
 *
 * Every write renews the marker, so the same marker means that the collection has not changed. Its
 * chunks are still sent, because an interrupted restore may have stored only some of them.
 *
 * New writes use an identity of which one half is a hash of the saved rows, and the other half is
 * random. A later restore recognizes the marker of such a write, and can repeat its chunks.
 */
import { createHash, randomBytes } from "node:crypto";
import type { ActorId } from "../../core/model/causality/actor.ts";
import {
  type CausalRecord,
  type Dot,
  MARKER,
  compareDots,
} from "../../core/model/causality/record.ts";
import { isDead } from "../../core/model/causality/register.ts";
import type { SavedKey } from "./snapshot.ts";

export type CollectionPlan =
  | "changed"
  | "deleted"
  | {
      /** If true, the cluster has the header already. */
      readonly isPresent: boolean;
      /** The identity of the new writes, or undefined to send the backup's rows. */
      readonly writer: ActorId | undefined;
    };

export function planCollectionRestore(
  saved: SavedKey,
  current: CausalRecord,
  wallMs: number,
  { overwrite, isJournaled }: { readonly overwrite: boolean; readonly isJournaled: boolean },
): CollectionPlan {
  const [ours, theirs] = [markersOf(saved.record), markersOf(current)];
  const high = hashOf(saved);
  if (ours.length === theirs.length) {
    const isCopy = ours.every((dot, index) => compareDots(dot, theirs[index]!) === 0);
    if (isCopy) return { isPresent: true, writer: undefined };
    const { low } = theirs[0]!;
    const isRewritten = theirs.every((dot) => dot.high === high && dot.low === low);
    if (isRewritten) return { isPresent: true, writer: { high, low } };
  }
  const isAbsent = current.context.length === 0;
  if (overwrite || (isAbsent && isJournaled)) {
    return { isPresent: false, writer: { high, low: randomBytes(4).readInt32BE() } };
  }
  if (isAbsent) return { isPresent: false, writer: undefined };
  return isDead(current, wallMs) ? "deleted" : "changed";
}

function markersOf({ dots }: CausalRecord): readonly Dot[] {
  return dots.filter(({ kind }) => kind === MARKER);
}

function hashOf({ bytes, chunks }: SavedKey): number {
  const hash = createHash("sha256").update(bytes);
  for (const { key, record } of chunks) hash.update(key).update(record);
  return hash.digest().readInt32BE();
}
