/**
 * A running 64-bit hash of every event in a run, used to check determinism.
 *
 * The same seed and options must give the same hash, both within one process and on every
 * JavaScript engine. Each event contributes its instant, kind, source and target, and a digest of
 * its message. Two 32-bit lanes mix each word with different constants, using only integer
 * arithmetic.
 */
import { ByteWriter } from "../../core/base/bytes.ts";
import { hash32, hash32OfString } from "../../core/base/hashes/hash.ts";
import { type Message, unbatched } from "../../core/node/messages.ts";
import type { WrittenRows } from "../../core/protocol/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { GcMessage } from "../../core/repair/tombstone-gc/messages.ts";
import { writeBody } from "../../core/wire/request-codec.ts";
import type { EventKind } from "./scheduler.ts";

const BYTES_SEED = 0x5eed;

export class Trace {
  #high = 0x6a09e667;
  #low = 0xbb67ae85 | 0;

  event(step: number, kind: EventKind, source: number, target: number): void {
    this.#word(step | 0);
    this.#word((step / 0x1_0000_0000) | 0);
    this.#word((kind << 24) ^ (source << 12) ^ target);
  }

  message(message: Message): void {
    this.#word(messageDigest(message));
  }

  outcome(outcome: Outcome): void {
    this.#word(outcomeDigest(outcome));
  }

  word(value: number): void {
    this.#word(value | 0);
  }

  /** The hash as 16 hexadecimal digits. */
  get hash(): string {
    return hex(this.#high) + hex(this.#low);
  }

  #word(word: number): void {
    const high = Math.imul(this.#high ^ word, 0x9e3779b1);
    const low = Math.imul(this.#low + word, 0x85ebca6b | 0);
    this.#high = high ^ (low >>> 15);
    this.#low = ((low << 13) | (low >>> 19)) ^ high;
  }
}

function rowsDigest(start: number, { key, delta, more }: WrittenRows): number {
  let digest = mix(mix(start, textDigest(key)), bytesDigest(delta));
  for (const row of more) digest = mix(mix(digest, textDigest(row.key)), bytesDigest(row.delta));
  return digest;
}

/** Returns a 32-bit digest of the main fields of a message. */
export function messageDigest(message: Message): number {
  switch (message.kind) {
    case "hello":
      return mix(mix(mix(1, message.generation), message.layoutEpoch), message.gcEpoch);
    case "goodbye":
      return 2;
    case "located":
      return mix(textDigest(message.address), message.generation);
    case "write":
      return rowsDigest(mix(3, message.id), message);
    case "write-ack":
      return mix(4, message.id);
    case "read":
    case "range-read":
      return mix(mix(mix(5, message.id), textDigest(message.key)), message.digestLow);
    case "index-read":
      return mix(mix(96, message.id), textDigest(JSON.stringify(message.entry)));
    case "digest-match":
      return mix(6, message.id);
    case "request-batch":
    case "write-relay":
    case "ack-batch":
      return unbatched(message).reduce((digest, each) => mix(digest, messageDigest(each)), 35);
    case "read-response":
      return mix(mix(7, message.id), bytesDigest(message.record));
    case "rejected":
      return mix(mix(mix(8, message.id), message.epoch), textDigest(message.reason));
    case "read-repair":
      return mix(mix(mix(9, message.epoch), textDigest(message.key)), bytesDigest(message.record));
    case "hint":
      return rowsDigest(mix(14, message.id), message);
    case "hint-read":
      return mix(mix(15, message.id), textDigest(message.key));
    case "forward-request":
      return mix(10, requestDigest(message.request));
    case "forward-response":
      return mix(mix(11, message.id), outcomeDigest(message.outcome));
    case "membership":
      return mix(mix(16, textDigest(message.payload.kind)), message.payload.sender.incarnation);
    case "anti-entropy":
      return mix(mix(17, textDigest(message.payload.kind)), message.payload.id);
    case "tombstone-gc":
      return mix(18, gcDigest(message.payload));
    case "stream":
    case "key-watch":
    case "size-limit":
      return mix(52, textDigest(message.payload.kind));
    case "collection":
      return mix(
        mix(50, textDigest(message.payload.kind)),
        "id" in message.payload ? message.payload.id : 0,
      );
    case "slow-node":
      return mix(39, message.degradedMs);
    case "disk-health":
      return mix(mix(19, message.latencyMs), message.isDegraded ? 1 : 0);
    case "rebalance":
      return mix(22, textDigest(message.payload.kind));
    case "commit-log":
      return message.messages.reduce((sum, { kind }) => mix(sum, textDigest(kind)), 24);
    case "clock":
    case "journal-part":
    case "journal-part-ack":
      return mix(56, textDigest(message.kind));
    case "condition":
    case "layout-request":
      return 12;
    case "layout-response":
      return mix(13, message.layout.epoch);
    default:
      return mix(textDigest(message.kind), "id" in message ? message.id : 0);
  }
}

function gcDigest(payload: GcMessage): number {
  return mix(
    textDigest(payload.kind),
    payload.kind === "gc-epoch-notice" ? payload.gcEpoch : payload.id,
  );
}

function requestDigest(request: ClientRequest): number {
  const header = mix(request.id, textDigest(request.operation));
  const key = mix(textDigest(request.key), bytesDigest(payloadOf(request)));
  return mix(mix(header, key), bytesDigest(request.context));
}

function payloadOf(request: ClientRequest): Uint8Array {
  if (request.body === undefined) return request.value;
  const writer = new ByteWriter();
  writeBody(writer, request);
  return writer.finish();
}

function outcomeDigest(outcome: Outcome): number {
  let digest = mix(textDigest(outcome.kind), bytesDigest(outcome.context));
  if (outcome.kind === "failed") return mix(mix(digest, textDigest(outcome.code)), outcome.got);
  digest = mix(mix(digest, outcome.receipt.answered), outcome.receipt.stored);
  if (outcome.kind !== "found") return digest;
  for (const sibling of outcome.siblings) {
    digest = mix(mix(digest, sibling.writtenMs), bytesDigest(sibling.value));
  }
  return digest;
}

function mix(digest: number, word: number): number {
  const mixed = Math.imul(digest ^ (word | 0) ^ Math.floor(word / 0x1_0000_0000), 0xcc9e2d51 | 0);
  return ((mixed << 15) | (mixed >>> 17)) + 0x1b87;
}

function textDigest(text: string): number {
  return hash32OfString(text, BYTES_SEED);
}

function bytesDigest(bytes: Uint8Array): number {
  return hash32(bytes, 0, bytes.length, BYTES_SEED);
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, "0");
}
