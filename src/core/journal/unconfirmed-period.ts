/**
 * The latest period in which a member has dated journal entries without an agreed time. Its clock
 * may have been behind, and a restore of an earlier moment would then include those writes. The
 * member learns the error together with the agreed time, and reports it to readers.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { WallTime } from "../base/wall-time.ts";
import type { Key } from "../model/keys/key.ts";
import { JOURNAL_PARTITION, type RowWrite } from "../storage/engine.ts";
import { US_PER_MS } from "./cluster-clock.ts";
import type { JournalRows } from "./journal.ts";

export interface UnconfirmedTimes {
  /** The time of the first entry. */
  readonly from: number;
  /** The cluster time at which the member got an agreed time. It is 0 until then. */
  readonly to: number;
  /** How far the time of the first entry was behind the agreed time. It is 0 until `to` is set. */
  readonly behindUs: number;
}

const KEY = "@/unconfirmed" as Key;
const FIELDS = ["from", "to", "behindUs", "clockMs"] as const;

export class UnconfirmedPeriod {
  readonly #wall: WallTime;
  /** `clockMs` is the reading of the member's own clock at the first entry. */
  #stored = { from: 0, to: 0, behindUs: 0, clockMs: 0 };
  /** The origin of that clock. After a restart, the clock is assumed to have kept its error. */
  #clockOrigin: number | undefined = undefined;

  constructor(wall: WallTime) {
    this.#wall = wall;
  }

  load(rows: JournalRows): void {
    const row = rows.get(JOURNAL_PARTITION, KEY);
    if (typeof row !== "object") return;
    const reader = new ByteReader(row);
    for (const name of FIELDS) this.#stored[name] = reader.varint();
  }

  get isOpen(): boolean {
    return this.#stored.from > 0 && this.#stored.to === 0;
  }

  /** Returns the period, unless it has no entries after this time. */
  after(time: number): UnconfirmedTimes | undefined {
    const { from, to, behindUs } = this.#stored;
    return this.isOpen || to > time ? { from, to, behindUs } : undefined;
  }

  /** The caller must store the result before the entry with this time. */
  open(from: number): RowWrite {
    this.#clockOrigin = this.#wall.ownOrigin;
    this.#stored = { from, to: 0, behindUs: 0, clockMs: Math.round(this.#wall.ms) };
    return this.#write();
  }

  /** Call this once the member has an agreed time. */
  close(to: number): RowWrite {
    const { agreedOrigin, ownOrigin } = this.#wall;
    const { from, clockMs } = this.#stored;
    const agreedMs = clockMs + agreedOrigin! - (this.#clockOrigin ?? ownOrigin!);
    const behindUs = Math.max(0, Math.round(agreedMs * US_PER_MS) - from);
    this.#stored = { from, to, behindUs, clockMs };
    return this.#write();
  }

  #write(): RowWrite {
    const writer = new ByteWriter();
    for (const name of FIELDS) writer.varint(this.#stored[name]);
    return { partition: JOURNAL_PARTITION, key: KEY, row: writer.finish(), canUseReserve: true };
  }
}
