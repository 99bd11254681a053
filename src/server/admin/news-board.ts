/**
 * What is new at this node, for whoever asks: the keys whose writes it has coordinated, and
 * messages that were published through it.
 *
 *     … 7 8 9 10 11 12 │            ask from 10: told 10 to 12, and to go on from 13
 *       first          next         ask from 13: waits a moment for more
 *                                   ask from 3: told that there is a gap
 *
 * Nothing is kept for anybody in particular, so a slow listener costs nothing, and one that lost
 * its connection goes on where it was. While nobody asks, nothing is kept at all.
 */
import { randomInt } from "node:crypto";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { isFailureCode } from "../../core/protocol/outcomes.ts";
import { onlyReads } from "../../core/protocol/requests.ts";
import { FROM_NOW, type NewsAsk, type NewsItem, type NewsTold } from "../../core/wire/news-codec.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import type { Host } from "../runtime/host.ts";

interface Waiter {
  readonly ask: NewsAsk;
  readonly tell: (told: NewsTold) => void;
  /** All before was looked at. */
  from: number;
}

const KEPT_BYTES_MAX = 32 * 1024 * 1024;
const TOLD_BYTES_MAX = 1024 * 1024;
const ITEM_OVERHEAD_BYTES = 256;
const WAITERS_MAX = 4_096;
/** Who waits is answered so often in any case, and knows by it that the node is there. */
const BEAT_MS = 1_000;
const UNASKED_BEATS_MAX = 30;

export class NewsBoard {
  readonly #host: Pick<Host, "layout" | "onFact">;
  #items: NewsItem[] = [];
  #bytes = 0;
  /** The number of the first item. Drawn, so that those of another life mean nothing. */
  #first = FROM_NOW;
  #waiters: Waiter[] = [];
  #isScheduled = false;
  #unaskedBeats = 0;
  /** Nothing while nobody asks. */
  #stop: (() => void) | undefined = undefined;

  constructor(host: Pick<Host, "layout" | "onFact">) {
    this.#host = host;
  }

  get isFull(): boolean {
    return this.#waiters.length >= WAITERS_MAX;
  }

  ask(ask: NewsAsk, tell: Waiter["tell"]): void {
    this.#stop ??= this.#start();
    this.#unaskedBeats = 0;
    const waiter = { ask, tell, from: ask.from };
    if (!this.#answer(waiter, false)) this.#waiters.push(waiter);
  }

  post(item: NewsItem): void {
    if (this.#stop === undefined) return;
    if (this.#bytes > KEPT_BYTES_MAX) this.#forgetDownTo(KEPT_BYTES_MAX / 2);
    this.#items.push(item);
    this.#bytes += bytesOf(item);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#answerAll(false);
    });
  }

  #start(): () => void {
    this.#first = randomInt(1, 2 ** 48);
    const stopListening = this.#host.onFact((fact) => this.#onFact(fact));
    const beat = setInterval(() => this.#onBeat(), BEAT_MS).unref();
    return () => {
      stopListening();
      clearInterval(beat);
    };
  }

  /** When it is answered: whoever reads then at quorum finds it. */
  #onFact(fact: HostFact): void {
    if (fact.kind !== "request-finished" || fact.isSentOn || onlyReads(fact.operation)) return;
    if (isFailureCode(fact.outcome) && fact.outcome !== "OUTCOME_UNKNOWN") return;
    this.post({ topic: fact.key, body: EMPTY_BYTES });
  }

  #onBeat(): void {
    this.#answerAll(true);
    if (++this.#unaskedBeats < UNASKED_BEATS_MAX) return;
    this.#stop?.();
    this.#stop = undefined;
    this.#forgetDownTo(0);
  }

  #answerAll(isDue: boolean): void {
    this.#waiters = this.#waiters.filter((waiter) => !this.#answer(waiter, isDue));
  }

  /** False when it waits on. */
  #answer(waiter: Waiter, isDue: boolean): boolean {
    const { id, from, under } = waiter.ask;
    const end = this.#first + this.#items.length;
    const isKnown = waiter.from >= this.#first && waiter.from <= end;
    if (!isKnown) waiter.from = end;
    const items: NewsItem[] = [];
    for (let bytes = 0; waiter.from < end && bytes < TOLD_BYTES_MAX; waiter.from++) {
      const item = this.#items[waiter.from - this.#first]!;
      if (!item.topic.startsWith(under)) continue;
      items.push(item);
      bytes += bytesOf(item);
    }
    if (isKnown && items.length === 0 && !isDue) return false;
    const { epoch } = this.#host.layout();
    const hasGap = !isKnown && from !== FROM_NOW;
    waiter.tell({ kind: "news-told", id, epoch, next: waiter.from, hasGap, items });
    return true;
  }

  #forgetDownTo(bytes: number): void {
    let count = 0;
    while (this.#bytes > bytes) this.#bytes -= bytesOf(this.#items[count++]!);
    this.#items = this.#items.slice(count);
    this.#first += count;
  }
}

function bytesOf({ topic, body }: NewsItem): number {
  return topic.length + body.length + ITEM_OVERHEAD_BYTES;
}
