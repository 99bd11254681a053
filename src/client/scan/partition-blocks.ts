/**
 * Reads the rows of partitions as streams of blocks (see `core/stream/`). Each message of the
 * receiver is a request, and the responses carry those of the sender.
 */
import { secureRandom } from "../../net/auth/secure-random.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { NO_CURSOR } from "../../core/storage/page-reader.ts";
import { type Block, type BlockRow, sizeOfRows } from "../../core/stream/block.ts";
import type { ReceiverMessage, SenderMessage } from "../../core/stream/messages.ts";
import {
  type BlockSink,
  type OnBlockStored,
  StreamReceiver,
  type StreamReceiverDeps,
} from "../../core/stream/stream-receiver.ts";
import { StreamWindow } from "../../core/stream/stream-window.ts";

/** Sends a message to the node, and returns those in its response. */
export type StreamCall = (message: ReceiverMessage) => Promise<readonly SenderMessage[]>;

/** The keys from a bound on, until their rows have about `bytesMax` bytes. */
export interface Section {
  readonly from: string;
  readonly bytesMax: number;
}

const SUBJECT = { subjectKind: "backup", subject: EMPTY_BYTES } as const;

/** The streams of one instance share a window. */
export class PartitionBlocks {
  readonly #window: StreamWindow = new StreamWindow();
  #streamCount = 0;

  /**
   * Yields the rows of each block, in key order. Returns the bound of the remaining keys, which is
   * `NO_CURSOR` at the end of the partition, or undefined if the node cannot read all keys. The
   * first error of `exchange` ends the stream.
   */
  async *read(
    exchange: StreamCall,
    { from, bytesMax }: Section,
  ): AsyncGenerator<readonly BlockRow[], string | undefined> {
    let bytesLeft = bytesMax;
    const calls = new Set<Promise<void>>();
    const taken: [Block, OnBlockStored][] = [];
    const send = (message: ReceiverMessage): void => {
      const call = exchange(message).then((messages) => {
        calls.delete(call);
        for (const each of messages) receiver.receive(performance.now(), each);
      });
      // A call that fails stays in the set, so the next wait throws its error.
      call.catch(() => {});
      calls.add(call);
    };
    const sink: BlockSink = {
      store: (_now, block, done) => void taken.push([block, done]),
      readyAt: () => 0,
      onEnd: () => {},
    };
    const receiver = new StreamReceiver(
      this.#depsOf(send, () => bytesLeft),
      SUBJECT,
      sink,
      from,
    );
    this.#streamCount++;
    try {
      while (!receiver.isClosed) {
        if (receiver.storeAt < Infinity) receiver.storeBlock(performance.now());
        else if (calls.size === 0) receiver.request(performance.now());
        else await Promise.race(calls);
        for (const [{ rows, next, isLast }, done] of taken.splice(0)) {
          yield rows;
          const bytes = sizeOfRows(rows);
          this.#window.onStored(performance.now(), bytes);
          // The node ends a stream after its last block, or after ten seconds without a request.
          if (isLast) return NO_CURSOR;
          if ((bytesLeft -= bytes) <= 0) {
            receiver.close();
            return next;
          }
          done(performance.now(), true);
        }
      }
      return undefined;
    } finally {
      this.#streamCount--;
    }
  }

  #depsOf(send: StreamReceiverDeps["send"], bytesLeft: () => number): StreamReceiverDeps {
    return {
      send,
      nextId: () => Math.floor(secureRandom() * Number.MAX_SAFE_INTEGER),
      windowBytes: (now) => Math.min(bytesLeft(), this.#window.share(now, this.#streamCount)),
      blockBytes: (now) => this.#window.blockBytes(now),
      // A backup keeps the values of its time, whatever is deleted later.
      isGcEpochExpired: () => false,
      // The node delays its response to a probe, so `read` needs no timer.
      repeatMs: 0,
    };
  }
}
