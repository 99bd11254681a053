/**
 * Combines the writes, reads and acknowledgments that one input produces for the same peer.
 *
 *     write, write, read ──▶ one `request-batch`
 *     write-relay, write-relay, for the same targets ──▶ one `write-relay`
 *     write-ack, write-ack, digest-match ──▶ one `ack-batch`
 *
 * The node opens the outbox only for an input that has several requests or completions. Other
 * messages pass at once, and so may overtake the batch, which the protocol tolerates.
 */
import type { NodeId } from "../model/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import {
  ackBatch,
  BATCH_ENTRIES_MAX,
  BATCHED_BYTES_MAX,
  digestMatch,
  type ReadMessage,
  requestBatch,
  writeAck,
  type WriteMessage,
  type WriteRelay,
  writeRelay,
} from "../protocol/messages.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";

/** A batch is sent when it reaches this size, so that it cannot delay other traffic for long. */
const BATCH_BYTES_MAX = 128 * 1024;

class PeerBatch {
  requests: (WriteMessage | ReadMessage)[] = [];
  bytes = 0;
  written: number[] = [];
  matched: number[] = [];
  /** The writes to relay, by their targets. */
  relays: Map<string, RelayBatch> | undefined = undefined;
}

interface RelayBatch extends Pick<WriteRelay, "origin" | "targets"> {
  readonly writes: WriteMessage[];
  bytes: number;
}

export class Outbox {
  /** The node's effects, with a `send` that passes through the outbox. */
  readonly effects: Effects<Message, CoreEvent>;
  readonly #target: Effects<Message, CoreEvent>;
  /** Undefined while the outbox is closed. */
  #batches: Map<NodeId, PeerBatch> | undefined = undefined;

  constructor(target: Effects<Message, CoreEvent>) {
    this.#target = target;
    this.effects = {
      send: (to, message, isLowPriority) => this.#send(to, message, isLowPriority),
      contact: (address, member) => target.contact(address, member),
      reply: (request, outcome, timing) => target.reply(request, outcome, timing),
      emit: (event) => target.emit(event),
      persist: (writes, token) => target.persist(writes, token),
    };
  }

  open(): void {
    this.#batches ??= new Map();
  }

  /** Sends the batches. */
  close(): void {
    const batches = this.#batches;
    this.#batches = undefined;
    for (const [to, batch] of batches ?? []) {
      this.#sendRequests(to, batch);
      this.#sendAcks(to, batch);
      for (const relay of batch.relays?.values() ?? []) this.#sendRelay(to, relay);
    }
  }

  #send(to: NodeId, message: Message, isLowPriority: boolean | undefined): void {
    if (this.#batches === undefined || isLowPriority === true) {
      return this.#target.send(to, message, isLowPriority);
    }
    if (message.kind === "write-ack" || message.kind === "digest-match") {
      const batch = this.#batchFor(to);
      (message.kind === "write-ack" ? batch.written : batch.matched).push(message.id);
      const count = batch.written.length + batch.matched.length;
      if (count === BATCH_ENTRIES_MAX) this.#sendAcks(to, batch);
    } else if (message.kind === "read") {
      this.#addRequest(to, message, 0);
    } else if (message.kind === "write-relay" && message.targets.length > 0) {
      this.#addRelay(to, message);
    } else if (message.kind !== "write") {
      this.#target.send(to, message);
    } else if (bytesOf(message) <= BATCHED_BYTES_MAX) {
      this.#addRequest(to, message, bytesOf(message));
    } else {
      // A write that overtook an earlier one of its key would leave a gap in the replica's context.
      this.#sendRequests(to, this.#batchFor(to));
      this.#target.send(to, message);
    }
  }

  #addRequest(to: NodeId, message: WriteMessage | ReadMessage, deltaBytes: number): void {
    const batch = this.#batchFor(to);
    const count = batch.requests.push(message);
    batch.bytes += message.key.length + deltaBytes;
    if (count === BATCH_ENTRIES_MAX || batch.bytes >= BATCH_BYTES_MAX) {
      this.#sendRequests(to, batch);
    }
  }

  #addRelay(to: NodeId, { origin, targets, writes }: WriteRelay): void {
    const relays = (this.#batchFor(to).relays ??= new Map<string, RelayBatch>());
    const name = targets.join();
    const relay = relays.get(name) ?? { origin, targets, writes: [], bytes: 0 };
    relays.set(name, relay);
    for (const write of writes) {
      relay.writes.push(write);
      relay.bytes += write.key.length + bytesOf(write);
      const isFull = relay.writes.length === BATCH_ENTRIES_MAX || relay.bytes >= BATCH_BYTES_MAX;
      if (isFull) this.#sendRelay(to, relay);
    }
  }

  #sendRelay(to: NodeId, relay: RelayBatch): void {
    const { origin, targets, writes } = relay;
    relay.bytes = 0;
    if (writes.length > 0) this.#target.send(to, writeRelay(origin, targets, writes.splice(0)));
  }

  #batchFor(to: NodeId): PeerBatch {
    let batch = this.#batches!.get(to);
    if (batch === undefined) this.#batches!.set(to, (batch = new PeerBatch()));
    return batch;
  }

  #sendRequests(to: NodeId, batch: PeerBatch): void {
    const { requests } = batch;
    if (requests.length === 0) return;
    batch.requests = [];
    batch.bytes = 0;
    this.#target.send(to, requests.length === 1 ? requests[0]! : requestBatch(requests));
  }

  #sendAcks(to: NodeId, batch: PeerBatch): void {
    const { written, matched } = batch;
    const count = written.length + matched.length;
    if (count === 0) return;
    batch.written = [];
    batch.matched = [];
    if (count > 1) this.#target.send(to, ackBatch(written, matched));
    else if (written.length === 1) this.#target.send(to, writeAck(written[0]!));
    else this.#target.send(to, digestMatch(matched[0]!));
  }
}

function bytesOf({ delta, more }: WriteMessage): number {
  let bytes = delta.length;
  for (const row of more) bytes += row.key.length + row.delta.length;
  return bytes;
}
