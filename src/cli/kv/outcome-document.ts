/**
 * Converts request outcomes to `--json` output. The fields are stable and always present.
 *
 * Values are text if they are valid UTF-8. If any value of a key is not, all of them are base64.
 * The `encoding` field states which, so a script never has to guess.
 */
import type { SuccessOutcome } from "../../client/request/call.ts";
import { Context } from "../../client/request/context.ts";
import { utf8Decode } from "../../core/base/utf8.ts";
import type { CoreReceipt } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";

export interface ReceiptDocument {
  readonly coordinator: NodeId;
  readonly epoch: number;
  readonly needed: number;
  /** The ids of the replicas that responded in time. */
  readonly answered: readonly string[];
  /** The replicas that stored the write, or that have exactly the data that was read. */
  readonly stored: readonly string[];
  /** The unreachable replicas for which another node stored a hint. */
  readonly hinted: readonly string[];
}

export interface ValuesDocument {
  readonly encoding: "utf8" | "base64";
  readonly values: readonly string[];
}

/** Resolves a receipt's bit masks, which index the partition's replicas, to node ids. */
export function receiptDocument(
  receipt: CoreReceipt,
  request: ClientRequest,
  layout: Layout,
): ReceiptDocument {
  // If the client does not have the receipt's layout, only the positions are known.
  const partition = layout.partitioner.of(request.key);
  const isKnown = layout.epochOf(partition) === receipt.epoch;
  const owners = isKnown ? layout.holders(partition).all : [];
  return {
    coordinator: receipt.coordinator,
    epoch: receipt.epoch,
    needed: receipt.needed,
    answered: namesInMask(receipt.answered, owners),
    stored: namesInMask(receipt.stored, owners),
    hinted: namesInMask(receipt.hinted, owners),
  };
}

export function valuesDocument(done: SuccessOutcome): ValuesDocument {
  return encodeValues(done.kind === "found" ? done.siblings.map(({ value }) => value) : []);
}

export function encodeValues(values: readonly Uint8Array[]): ValuesDocument {
  const texts = values.map((value) => utf8Decode(value));
  if (texts.every((text) => text !== undefined)) return { encoding: "utf8", values: texts };
  return {
    encoding: "base64",
    values: values.map((value) => Buffer.from(value).toString("base64")),
  };
}

export function formatContext(done: SuccessOutcome): string {
  return new Context(done.context).toString();
}

function namesInMask(mask: number, owners: readonly NodeId[]): readonly string[] {
  const names: string[] = [];
  for (let index = 0; mask >>> index !== 0; index++) {
    if ((mask & (1 << index)) !== 0) names.push(owners[index] ?? `owner-${index}`);
  }
  return names;
}
