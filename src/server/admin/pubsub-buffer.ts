/**
 * The Redis pub/sub messages and keyspace events that were published through a node. The nodes with
 * subscribers read them by long polling.
 *
 *     … 7 8 9 10 11 12 │            poll from 10: returns 10 to 12, and 13 as the next position
 *       first          next         poll from 13: waits briefly for new items
 *                                   poll from 3: returns no items, and 13 as the next position
 *
 * All readers share one buffer, so a slow reader costs no extra memory and a reader that reconnects
 * resumes where it left off. An item is kept for 30 seconds. Without readers, nothing is
 * buffered.
 *
 * The number of waiting polls is limited. At the limit, the client with the most polls loses one,
 * so that it cannot lock out the others.
 */
import { randomInt } from "node:crypto";
import { utf8Encode } from "../../core/base/utf8.ts";
import type { Key } from "../../core/model/keys/key.ts";
import {
  FROM_NOW,
  type PubSubRequest,
  type PubSubMessage,
  type PubSubResponse,
} from "../../core/wire/pubsub-codec.ts";
import { FairLimit, type PermitOwner } from "../../net/auth/fair-limit.ts";
import type { Host } from "../runtime/host.ts";

interface LongPoll {
  readonly request: PubSubRequest;
  /** Receives undefined if the poll is rejected because too many are waiting. */
  readonly respond: (response: PubSubResponse | undefined) => void;
}

const BUFFER_BYTES_MAX = 32 * 1024 * 1024;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const ITEM_OVERHEAD_BYTES = 256;
const POLLS_MAX = 4_096;
/** Waiting polls get a response at least this often, which shows that the node is alive. */
const HEARTBEAT_MS = 1_000;
/** A reader that stays away for this many heartbeats misses items. */
const KEPT_HEARTBEATS = 30;

/** The topic of a keyspace event is this prefix and the key, and its body is the event's name. */
export const KEY_EVENT_TOPICS = "#k";

export function keyEventItem(key: Key, event: string): PubSubMessage {
  return { topic: KEY_EVENT_TOPICS + key, body: utf8Encode(event) };
}

export class PubSubBuffer {
  readonly #host: Pick<Host, "layout" | "onEvent">;
  #items: PubSubMessage[] = [];
  #bytes = 0;
  /**
   * The sequence number of the first item. It starts at a random value, so that positions from an
   * earlier run are recognized.
   */
  #firstSequence = FROM_NOW;
  readonly #polls: FairLimit<LongPoll> = new FairLimit(POLLS_MAX, (poll) =>
    poll.respond(undefined),
  );
  #isScheduled = false;
  #idleHeartbeats = 0;
  /** The next sequence number at each of the recent heartbeats, oldest first. */
  #heartbeatEnds: number[] = [];
  /** Stops the recording. Undefined while there are no readers. */
  #stop: (() => void) | undefined = undefined;

  constructor(host: Pick<Host, "layout" | "onEvent">) {
    this.#host = host;
  }

  poll(request: PubSubRequest, client: PermitOwner, respond: LongPoll["respond"]): void {
    this.#stop ??= this.#start();
    this.#idleHeartbeats = 0;
    const poll = { request, respond };
    if (this.#tryRespond(poll, false)) return;
    if (this.#polls.tryReserve(client)) this.#polls.add(client, poll);
    else respond(undefined);
  }

  publish(item: PubSubMessage): void {
    if (this.#stop === undefined) return;
    if (this.#bytes > BUFFER_BYTES_MAX) this.#trim(BUFFER_BYTES_MAX / 2);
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
    this.#heartbeatEnds = [];
    const stopListening = this.#host.onEvent((event) => {
      if (event.kind === "key-dropped") this.publish(keyEventItem(event.key, event.cause));
    });
    const heartbeat = setInterval(() => this.#onHeartbeat(), HEARTBEAT_MS).unref();
    return () => {
      stopListening();
      clearInterval(heartbeat);
    };
  }

  #onHeartbeat(): void {
    this.#respondToAll(true);
    const count = this.#heartbeatEnds.push(this.#firstSequence + this.#items.length);
    if (count > KEPT_HEARTBEATS) this.#trim(Infinity, this.#heartbeatEnds.shift());
    if (++this.#idleHeartbeats < KEPT_HEARTBEATS) return;
    this.#stop?.();
    this.#stop = undefined;
    this.#trim(0);
  }

  #respondToAll(isDue: boolean): void {
    for (const poll of [...this.#polls]) {
      if (this.#tryRespond(poll, isDue)) this.#polls.delete(poll);
    }
  }

  /** Returns false if the poll must keep waiting. */
  #tryRespond(poll: LongPoll, isDue: boolean): boolean {
    const { id, from } = poll.request;
    const end = this.#firstSequence + this.#items.length;
    if (from === end && !isDue) return false;
    let next = from >= this.#firstSequence && from <= end ? from : end;
    const items: PubSubMessage[] = [];
    for (let bytes = 0; next < end && bytes < RESPONSE_BYTES_MAX; next++) {
      const item = this.#items[next - this.#firstSequence]!;
      items.push(item);
      bytes += bytesOf(item);
    }
    poll.respond({ kind: "pubsub-response", id, epoch: this.#host.layout().epoch, next, items });
    return true;
  }

  /** Drops the oldest items until the rest fits in `bytes` and starts at `sequence` or later. */
  #trim(bytes: number, sequence = 0): void {
    let count = 0;
    while (this.#bytes > bytes || this.#firstSequence + count < sequence) {
      this.#bytes -= bytesOf(this.#items[count++]!);
    }
    this.#items = this.#items.slice(count);
    this.#firstSequence += count;
  }
}

function bytesOf({ topic, body }: PubSubMessage): number {
  return topic.length + body.length + ITEM_OVERHEAD_BYTES;
}
