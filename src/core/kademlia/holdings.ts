/**
 * What a look-up for a record has found: the N closest that answered, and what everybody knows
 * together.
 *
 * Only the closest count towards a quorum. But whoever was asked on the way and holds something is
 * listened to: after nodes came and went, an acknowledged write may lie with somebody who was close
 * and is not any more.
 */
import type { Instant } from "../base/instant.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type Record, EMPTY_RECORD } from "../model/causality/record.ts";
import { compareDistance } from "./distance.ts";
import type { LookUpResult } from "./look-up.ts";
import type { Contact, Reply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { RecordStore } from "./record-store.ts";
import { type Seat, isClient } from "./seat.ts";

export interface Holder {
  readonly contact: Contact;
  readonly record: Record;
  readonly remainingMs: number;
}

export interface Holdings {
  readonly closest: readonly Holder[];
  readonly joined: Record;
  readonly remainingMs: number;
}

export function holdingsOf(
  now: Instant,
  seat: Seat,
  records: RecordStore,
  place: OverlayId,
  { answered }: LookUpResult,
): Holdings {
  const holders: Holder[] = [];
  for (const { contact, reply } of answered) {
    const holder = holderOf(contact, reply, seat.config.recordBytesMax);
    if (holder !== undefined) holders.push(holder);
  }
  if (!isClient(seat)) {
    const own = records.get(now, place);
    const remainingMs = own === undefined ? 0 : own.expiresAt - now;
    holders.push({ contact: seat.self, record: own?.record ?? EMPTY_RECORD, remainingMs });
  }
  let joined = EMPTY_RECORD;
  let remainingMs = 0;
  for (const holder of holders) {
    joined = joined.join(holder.record);
    remainingMs = Math.max(remainingMs, holder.remainingMs);
  }
  const closest = holders
    .sort((left, right) => compareDistance(place, left.contact.id, right.contact.id))
    .slice(0, seat.config.ownersCount);
  return { closest, joined, remainingMs };
}

/**
 * Undefined for an answer that cannot be read, or is larger than what anybody should hold: it is no
 * word about the key, not even "nothing".
 */
function holderOf(
  contact: Contact,
  reply: Reply | undefined,
  bytesMax: number,
): Holder | undefined {
  if (reply?.kind !== "value" || reply.record.length > bytesMax) return undefined;
  const { record: bytes, remainingMs } = reply;
  const record = bytes.length === 0 ? EMPTY_RECORD : decodeRecord(bytes);
  return record === undefined ? undefined : { contact, record, remainingMs };
}
