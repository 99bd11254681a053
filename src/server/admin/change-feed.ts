/**
 * The change feed of a node: the keys of the writes that it coordinated, and the messages published
 * through it. Clients read it by long polling.
 *
 *     … 7 8 9 10 11 12 │            poll from 10: returns 10 to 12, and 13 as the next position
 *       first          next         poll from 13: waits briefly for new items
 *                                   poll from 3: reports a gap
 *
 * All clients share one buffer, so a slow client costs no extra memory and a client that reconnects
 * resumes where it left off. Without clients, nothing is buffered.
 *
 * The number of waiting polls is limited. At the limit, the client with the most polls loses one,
 * so that it cannot lock out the others.
 */
import { randomInt } from "node:crypto";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { prefixSubject } from "../../core/model/ring/tuple.ts";
import { isFailureCode } from "../../core/protocol/outcomes.ts";
import { isReadOnly } from "../../core/protocol/requests.ts";
import {
  FROM_NOW,
  type ChangeFeedRequest,
  type ChangeFeedItem,
  type ChangeFeedResponse,
} from "../../core/wire/change-feed-codec.ts";
import { FairSlots, type FairSlotOwner } from "../../net/auth/fair-slots.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host } from "../runtime/host.ts";

interface LongPoll {
  readonly request: ChangeFeedRequest;
  /** Receives undefined if the poll is rejected because too many are waiting. */
  readonly respond: (response: ChangeFeedResponse | undefined) => void;
  /** The next sequence number to examine. */
  from: number;
}

const BUFFER_BYTES_MAX = 32 * 1024 * 1024;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const ITEM_OVERHEAD_BYTES = 256;
const POLLS_MAX = 4_096;
/** Waiting polls get a response at least this often, which shows that the node is alive. */
const HEARTBEAT_MS = 1_000;
const IDLE_HEARTBEATS_MAX = 30;

/** The topic of a keyspace event is this prefix and the key, and its body is the event's name. */
export const KEY_EVENT_TOPICS = "#k";

export function keyEventItem(key: Key, event: string): ChangeFeedItem {
  return { topic: KEY_EVENT_TOPICS + key, body: utf8Encode(event) };
}

export class ChangeFeed {
  readonly #host: Pick<Host, "layout" | "onEveryEvent">;
  #items: ChangeFeedItem[] = [];
  #bytes = 0;
  /**
   * The sequence number of the first item. It starts at a random value, so that positions from an
   * earlier run are recognized as a gap.
   */
  #firstSequence = FROM_NOW;
  readonly #polls: FairSlots<LongPoll> = new FairSlots(POLLS_MAX, (poll) =>
    poll.respond(undefined),
  );
  #isScheduled = false;
  #idleHeartbeats = 0;
  /** Stops the recording. Undefined while the feed is inactive. */
  #stop: (() => void) | undefined = undefined;

  constructor(host: Pick<Host, "layout" | "onEveryEvent">) {
    this.#host = host;
  }

  poll(request: ChangeFeedRequest, client: FairSlotOwner, respond: LongPoll["respond"]): void {
    this.#stop ??= this.#start();
    this.#idleHeartbeats = 0;
    const poll = { request, respond, from: request.from };
    if (this.#tryRespond(poll, false)) return;
    if (this.#polls.tryReserve(client)) this.#polls.add(client, poll);
    else respond(undefined);
  }

  publish(item: ChangeFeedItem): void {
    if (this.#stop === undefined) return;
    if (this.#bytes > BUFFER_BYTES_MAX) this.#trimTo(BUFFER_BYTES_MAX / 2);
    this.#items.push(item);
    this.#bytes += bytesOf(item);
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#respondToAll(false);
    });
  }

  #start(): () => void {
    this.#firstSequence = randomInt(1, 2 ** 48);
    const stopListening = this.#host.onEveryEvent((event) => this.#onEvent(event));
    const heartbeat = setInterval(() => this.#onHeartbeat(), HEARTBEAT_MS).unref();
    return () => {
      stopListening();
      clearInterval(heartbeat);
    };
  }

  /** Publishes a write when it finishes, so that a quorum read after the notification sees it. */
  #onEvent(event: NodeEvent): void {
    if (event.kind === "key-dropped") this.publish(keyEventItem(event.key, event.cause));
    if (event.kind === "batch-written") {
      for (const key of event.keys) this.publish({ topic: key, body: EMPTY_BYTES });
    }
    if (event.kind !== "request-finished" || event.isForwarded || isReadOnly(event.operation)) {
      return;
    }
    if (event.operation === "batch" || event.operation === "transaction") return;
    if (isFailureCode(event.outcome) && event.outcome !== "OUTCOME_UNKNOWN") return;
    this.publish({ topic: event.key, body: EMPTY_BYTES });
  }

  #onHeartbeat(): void {
    this.#respondToAll(true);
    if (++this.#idleHeartbeats < IDLE_HEARTBEATS_MAX) return;
    this.#stop?.();
    this.#stop = undefined;
    this.#trimTo(0);
  }

  #respondToAll(isDue: boolean): void {
    for (const poll of [...this.#polls]) {
      if (this.#tryRespond(poll, isDue)) this.#polls.delete(poll);
    }
  }

  /** Returns false if the poll must keep waiting. */
  #tryRespond(poll: LongPoll, isDue: boolean): boolean {
    const { id, from, prefix } = poll.request;
    const end = this.#firstSequence + this.#items.length;
    const isKnown = poll.from >= this.#firstSequence && poll.from <= end;
    if (!isKnown) poll.from = end;
    const items: ChangeFeedItem[] = [];
    for (let bytes = 0; poll.from < end && bytes < RESPONSE_BYTES_MAX; poll.from++) {
      const item = this.#items[poll.from - this.#firstSequence]!;
      if (!prefixSubject(item.topic).startsWith(prefix)) continue;
      items.push(item);
      bytes += bytesOf(item);
    }
    if (isKnown && items.length === 0 && !isDue) return false;
    const { epoch } = this.#host.layout();
    const hasGap = !isKnown && from !== FROM_NOW;
    poll.respond({ kind: "change-feed-response", id, epoch, next: poll.from, hasGap, items });
    return true;
  }

  #trimTo(bytes: number): void {
    let count = 0;
    while (this.#bytes > bytes) this.#bytes -= bytesOf(this.#items[count++]!);
    this.#items = this.#items.slice(count);
    this.#firstSequence += count;
  }
}

function bytesOf({ topic, body }: ChangeFeedItem): number {
  return topic.length + body.length + ITEM_OVERHEAD_BYTES;
}
