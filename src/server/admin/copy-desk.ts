/**
 * Where a node serves backups, restores and scans: it reads out what it stores, and joins what it
 * gets.
 *
 *     rows-ask, keys-ask ─▶ waits ─▶ a slice, then a rest ─▶ rows-told
 *     join-ask ─▶ node.receive(write), one for each record ─▶ durable ─▶ join-told
 *     register-keys-ask ─▶ waits ─▶ node.receive(registers-ask), then a rest ─▶ register-keys-told
 *     news-ask ─▶ news-board.ts ─▶ news-told
 *
 * Reading takes little of a turn, and a ninth of the time while clients are served, or less when
 * they have to wait, however much is asked for at once: so requests go on beside it.
 *
 * A record to join goes the way of a peer's write, from a sender that no node can be: so the rules
 * of the replica hold for it, above all the one about dots of its own that come from elsewhere, and
 * it is told only when it is durable (law 1). A damaged row is not replaced: what is in a backup
 * may be older than what other owners still hold, and this owner would vouch for it.
 *
 * Whoever asks says by which layout. A later one does not matter where it leaves a partition as it
 * was.
 */
import { Numbered } from "../../core/base/numbered.ts";
import { type RegistersTold, casTalk } from "../../core/consensus/cas/messages.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import { type Refusal, write } from "../../core/protocol/messages.ts";
import type { BackgroundKind } from "../../core/replication/admission/background-budget.ts";
import type { ScanPosition } from "../../core/storage/engine.ts";
import { type CopyAnswer, type CopyAsk, type CopyRefusal, type JoinAsk, type JoinResult, type KeyRecord, type KeysAsk, type RegisterKeysAsk, type RowsAsk, type RowsTold, DAMAGED_KEYS_MAX } from "../../core/wire/copy-codec.ts";
import type { Host } from "../runtime/host.ts";
import { NewsBoard } from "./news-board.ts";
import { RowPositions } from "./row-position.ts";
import { type RowTelling, tellingOf } from "./row-telling.ts";

/** Who the node believes to have sent the records: no node has such an id. */
export const COPIER: NodeId = "(copier)" as NodeId;

/** Whoever asked. Told once for each question, maybe while the node runs: it only records. */
export interface CopyAsker {
  tell(answer: CopyAnswer): void;
}

const MIB = 1024 * 1024;
/** Questions that take no longer than this together are answered in one turn. */
const SHORT_MS = 0.5;
/** A scan is asked for so many rows at a time: they may be much longer than those before. */
const SCAN_ROWS_MAX = 32;
const WAITING_MAX = 256;
/** Of one asker, who may not read the answers: a row in each of them is as long as it is. */
const WAITING_EACH_MAX = 8;
/** Records that are being joined. A question comes in one frame, which is shorter. */
const JOIN_BYTES_MAX: number = 64 * MIB;
/** Nobody gives up on it. */
const REMAINING_MS: number = Number.MAX_SAFE_INTEGER;

interface WaitingAsk {
  readonly ask: RowsAsk | KeysAsk | RegisterKeysAsk;
  readonly asker: CopyAsker;
}

/** A join-ask whose records are not all durable yet. */
interface Joining {
  readonly asker: CopyAsker;
  readonly id: number;
  readonly bytes: number;
  readonly results: JoinResult[];
  leftCount: number;
}

interface JoiningRecord {
  readonly joining: Joining;
  readonly index: number;
}

export class CopyDesk {
  readonly news: NewsBoard;
  readonly #host: Host;
  readonly #positions: RowPositions = new RowPositions();
  readonly #waiting: WaitingAsk[] = [];
  readonly #records: Numbered<JoiningRecord> = new Numbered();
  #joinBytes = 0;
  /** What the node has just said of its registers. */
  #registersTold: RegistersTold | undefined = undefined;
  #isScheduled = false;
  /** A slice that took long is followed by a rest that is longer. */
  #restEndsAt = 0;

  constructor(host: Host) {
    this.#host = host;
    this.news = new NewsBoard(host);
  }

  ask(ask: CopyAsk, asker: CopyAsker): void {
    if (ask.kind === "join-ask") return this.#join(ask, asker);
    if (ask.kind === "news-ask") {
      if (this.news.isFull) return this.#refuse(ask, asker, "busy");
      return this.news.ask(ask, (told) => asker.tell(told));
    }
    if (!this.#hasRoomFor(asker)) return this.#refuse(ask, asker, "busy");
    this.#waiting.push({ ask, asker });
    this.#schedule();
  }

  /** What the node says to whoever sent it a record. */
  onReply(message: Message): void {
    if (message.kind === "cas-talk" && message.talk.kind === "registers-told") {
      this.#registersTold = message.talk;
    }
    if (message.kind !== "written" && message.kind !== "refused") return;
    const record = this.#records.take(message.id);
    if (record === undefined) return;
    const { joining, index } = record;
    this.#settle(joining, index, message.kind === "written" ? "held" : resultOf(message.reason));
  }

  #hasRoomFor(asker: CopyAsker): boolean {
    if (this.#waiting.length >= WAITING_MAX) return false;
    let count = 0;
    for (const waiting of this.#waiting) if (waiting.asker === asker) count++;
    return count < WAITING_EACH_MAX;
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    const waitMs = this.#restEndsAt - performance.now();
    if (waitMs < 1) setImmediate(this.#serve);
    else setTimeout(this.#serve, waitMs).unref();
  }

  readonly #serve = (): void => {
    this.#isScheduled = false;
    const startedAt = performance.now();
    let endedAt = startedAt;
    do {
      const { ask, asker } = this.#waiting.shift()!;
      if (ask.kind === "register-keys-ask") this.#nameRegisters(ask, asker);
      else this.#read(ask, asker);
      endedAt = performance.now();
    } while (this.#waiting.length > 0 && endedAt - startedAt < SHORT_MS);
    const restMs = (endedAt - startedAt) / this.#share();
    this.#restEndsAt = Math.max(this.#restEndsAt, endedAt) + restMs;
    this.#schedule();
  };

  /**
   * It is many rows at once, as when a partition moves, and gives way as that does; and since it
   * takes processor time alone, it gives way once more when that is scarce.
   */
  #share(): number {
    const { shares } = this.#host.load();
    const shareOf = (what: BackgroundKind): number => {
      return shares.find(({ kind }) => kind === what)!.share;
    };
    return shareOf("moves") * shareOf("storage");
  }

  #read(ask: RowsAsk | KeysAsk, asker: CopyAsker): void {
    const { epoch, partition, position } = ask;
    const layout = this.#host.layout();
    // For others anybody may keep something.
    const isKept = ask.kind === "keys-ask" && ask.isKept;
    const isKnown = partition < layout.partitionCount;
    const isOwner = isKnown && (isKept || layout.isOwner(this.#host.id, partition));
    if (!isOwner) return this.#refuse(ask, asker, "not-owner");
    if (layout.epochOf(partition) > epoch) return this.#refuse(ask, asker, "stale-epoch");
    const telling = tellingOf(ask);
    const isFirst = position.length === 0;
    const from = isFirst ? undefined : this.#positions.open(telling.place, position);
    if (!isFirst && from === undefined) return this.#refuse(ask, asker, "unknown-position");
    asker.tell(this.#slice(ask.id, telling, from) ?? this.#refusal(ask, "busy"));
  }

  /** The node answers at once, or not at all: then it does not know that list. */
  #nameRegisters(ask: RegisterKeysAsk, asker: CopyAsker): void {
    const { id, partition, list, page } = ask;
    const layout = this.#host.layout();
    const isHolder = partition < layout.partitionCount && layout.isHolder(this.#host.id, partition);
    if (!isHolder) return this.#refuse(ask, asker, "not-owner");
    const epoch = layout.epochOf(partition);
    if (epoch > ask.epoch) return this.#refuse(ask, asker, "stale-epoch");
    this.#registersTold = undefined;
    const question = { kind: "registers-ask", id: list, partition, epoch, page } as const;
    this.#host.receive(COPIER, casTalk(question));
    if (this.#registersTold === undefined) return this.#refuse(ask, asker, "unknown-position");
    const { isLast, isUsed, isWhole, keys } = this.#registersTold as RegistersTold;
    const isNone = !this.#host.registers.isUsed;
    asker.tell({ kind: "register-keys-told", id, isNone, isLast, isUsed, isWhole, keys });
  }

  /**
   * A step that turns out much longer than asked for is taken again, row by row: a scan can only
   * stop between two of its slices.
   */
  #slice(
    id: number,
    { place, bytesMax, msMax, isWanted, recordIn }: RowTelling,
    from: ScanPosition | undefined,
  ): RowsTold | undefined {
    const endsAt = performance.now() + msMax;
    const records: KeyRecord[] = [];
    const damaged: Key[] = [];
    let position = from;
    let rows = 0;
    let bytes = 0;
    let limit = 1;
    let limitMax = SCAN_ROWS_MAX;
    do {
      const slice = this.#host.scan(place, position, limit);
      if (slice === undefined) return undefined;
      let sliceBytes = 0;
      for (const { key, row } of slice.entries) sliceBytes += key.length + row.length;
      if (limit > 1 && bytes + sliceBytes > 2 * bytesMax) {
        limit = limitMax = 1;
        continue;
      }
      for (const { key, row } of slice.entries) {
        const record = isWanted(key) ? recordIn(row) : undefined;
        if (record !== undefined) records.push({ key, record });
      }
      for (const key of slice.damaged ?? []) if (isWanted(key)) damaged.push(key);
      rows += slice.entries.length + (slice.damaged?.length ?? 0);
      bytes += sliceBytes;
      position = slice.next;
      // As many as there is room for, if they are like those before.
      const fitting = bytes === 0 ? limitMax : Math.floor(((bytesMax - bytes) * rows) / bytes);
      limit = Math.max(1, Math.min(limitMax, fitting));
    } while (
      position !== undefined &&
      bytes < bytesMax &&
      damaged.length <= DAMAGED_KEYS_MAX - SCAN_ROWS_MAX &&
      performance.now() < endsAt
    );
    const next = this.#positions.seal(place, position);
    return { kind: "rows-told", id, next, damaged, records };
  }

  #join(ask: JoinAsk, asker: CopyAsker): void {
    const { id, records } = ask;
    const layout = this.#host.layout();
    let bytes = 0;
    for (const { key, record } of records) bytes += key.length + record.length;
    if (this.#joinBytes + bytes > JOIN_BYTES_MAX) return this.#refuse(ask, asker, "busy");
    this.#joinBytes += bytes;
    const results = new Array<JoinResult>(records.length).fill("malformed");
    const joining: Joining = { asker, id, bytes, results, leftCount: records.length };
    for (const [index, { key, record }] of records.entries()) {
      if (decodeRecord(record) === undefined) {
        this.#settle(joining, index, "malformed");
        continue;
      }
      const epoch = layout.epochOf(layout.partitioner.of(key));
      // Others may have to hold it too since that layout, and are not told by who asks.
      if (epoch > ask.epoch) {
        this.#settle(joining, index, "stale-epoch");
        continue;
      }
      const number = this.#records.next();
      this.#records.set(number, { joining, index });
      this.#host.receive(COPIER, write(number, epoch, this.#host.era, REMAINING_MS, key, record));
    }
  }

  #settle(joining: Joining, index: number, result: JoinResult): void {
    const { asker, id, bytes, results } = joining;
    results[index] = result;
    joining.leftCount--;
    if (joining.leftCount > 0) return;
    this.#joinBytes -= bytes;
    asker.tell({ kind: "join-told", id, results });
  }

  #refuse(ask: CopyAsk, asker: CopyAsker, reason: CopyRefusal): void {
    asker.tell(this.#refusal(ask, reason));
  }

  #refusal({ id }: CopyAsk, reason: CopyRefusal): CopyAnswer {
    return { kind: "copy-refused", id, reason, epoch: this.#host.layout().epoch };
  }
}

/** An era that has ended meanwhile is a reason to ask again, as an epoch is. */
function resultOf(reason: Refusal): JoinResult {
  return reason === "late" ? "stale-epoch" : reason;
}
