/**
 * Messages of a later layout than this node has: kept for the moment until it has learned that one,
 * in place of a refusal, after which their senders would have to begin anew.
 *
 *     peer at epoch 7 ──write (7)──▶ node at epoch 6: kept   ──▶ served
 *                     ◀──layout-ask─                        │
 *                     ──layout-told (7)──▶ made durable ────┘
 *
 * What waits too long, or finds no room, is lost, as messages may be.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Hint, HintedAsk, Read, Repair, Write } from "../protocol/messages.ts";

/** Messages that bear the epoch of a partition. */
export type PartitionMessage = Write | Read | Repair | Hint | HintedAsk;

export interface EarlyMessage {
  readonly from: NodeId;
  readonly message: PartitionMessage;
}

interface Kept extends EarlyMessage {
  readonly at: Instant;
}

const MESSAGES_MAX = 4_096;
const BYTES_MAX: number = 16 * 1024 * 1024;
const WAIT_MS_MAX = 2_000;

export class EarlyMessages {
  #kept: Kept[] = [];
  #bytes = 0;

  add(at: Instant, from: NodeId, message: PartitionMessage): void {
    if (this.#kept.length > 0 && at - this.#kept[0]!.at > WAIT_MS_MAX) this.#clear();
    if (this.#kept.length === MESSAGES_MAX || this.#bytes > BYTES_MAX) return;
    this.#kept.push({ at, from, message: ownCopy(message) });
    this.#bytes += bytesOf(message).length;
  }

  /** All that somebody may still wait for. Those that are early still will come again. */
  take(now: Instant): readonly EarlyMessage[] {
    const kept = this.#kept;
    this.#clear();
    return kept.flatMap(({ at, from, message }): EarlyMessage[] => {
      if (message.kind === "repair") return [{ from, message }];
      const remainingMs = message.remainingMs - Math.ceil(now - at);
      return remainingMs > 0 ? [{ from, message: { ...message, remainingMs } }] : [];
    });
  }

  #clear(): void {
    this.#kept = [];
    this.#bytes = 0;
  }
}

const NO_BYTES = new Uint8Array(0);

function bytesOf(message: PartitionMessage): Uint8Array {
  if (message.kind === "repair") return message.record;
  return message.kind === "write" || message.kind === "hint" ? message.delta : NO_BYTES;
}

/** Bytes in a message are views of a frame that is used again. */
function ownCopy(message: PartitionMessage): PartitionMessage {
  if (message.kind === "repair") return { ...message, record: message.record.slice() };
  if (message.kind === "write" || message.kind === "hint") {
    return { ...message, delta: message.delta.slice() };
  }
  return message;
}
