/**
 * The messages of `message-codec.ts` that clients also use. They have their own module, so that a
 * client does not load the codecs of the protocols between nodes.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { LayoutResponse } from "../cluster/rebalance/messages.ts";
import type { NodeId } from "../model/node-id.ts";
import { readName } from "../codec/field-codec.ts";
import type { ForwardRequest, ForwardResponse } from "../protocol/messages.ts";
import { readLayout, writeLayout } from "../protocol/layout-codec.ts";
import { readOutcome, writeOutcome } from "../protocol/outcome-codec.ts";
import { hasTransactionTiming, NO_WAITS, type RequestTiming } from "../protocol/request-timing.ts";
import { writeRequest } from "./request-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

/** Returns undefined if the frame is malformed or of another kind. */
export function decodeResponse(
  kind: number,
  reader: ByteReader,
): ForwardResponse | LayoutResponse | undefined {
  switch (kind) {
    case FRAME_KIND.clientResponse:
      return decodeClientResponse(reader);
    case FRAME_KIND.layoutResponse:
    case FRAME_KIND.provisionalLayout:
      return decodeLayoutResponse(reader, kind === FRAME_KIND.provisionalLayout);
    default:
      return undefined;
  }
}

export function encodeClientRequest(writer: ByteWriter, message: ForwardRequest): void {
  const { digest } = message;
  const frame = beginFrame(writer, FRAME_KIND[digest ? "requestWithDigest" : "clientRequest"]);
  if (digest !== undefined) {
    writer.varint(digest.epoch);
    writer.u32(digest.high);
    writer.u32(digest.low);
  }
  writeRequest(writer, message.request);
  endFrame(writer, frame);
}

export function encodeClientResponse(writer: ByteWriter, message: ForwardResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.clientResponse);
  writer.u64(message.id);
  writeOutcome(writer, message.outcome);
  if (message.timing !== undefined) writeTiming(writer, message.timing);
  endFrame(writer, frame);
}

function decodeClientResponse(reader: ByteReader): ForwardResponse | undefined {
  const id = reader.u64();
  const outcome = readOutcome(reader);
  const timing = reader.remaining > 0 ? readTiming(reader) : undefined;
  return outcome !== undefined && reader.finished
    ? { kind: "forward-response", id, outcome, timing }
    : undefined;
}

function writeTiming(writer: ByteWriter, timing: RequestTiming): void {
  const { queueMs, scriptMs, diskMs, replicaMs, forwardMs, replicas } = timing;
  for (const ms of [queueMs, scriptMs, diskMs, replicaMs, forwardMs]) writeMs(writer, ms);
  writer.u8(replicas.length);
  for (const replica of replicas) writer.binary(replica);
  if (!hasTransactionTiming(timing)) return;
  writer.varint(timing.scopes);
  writeMs(writer, timing.prepareMs);
  writeMs(writer, timing.holdMs);
}

function writeMs(writer: ByteWriter, ms: number): void {
  writer.u32(Math.min(Math.round(ms * 1_000), 0xffff_ffff));
}

function readTiming(reader: ByteReader): RequestTiming {
  const queueMs = reader.u32() / 1_000;
  const scriptMs = reader.u32() / 1_000;
  const diskMs = reader.u32() / 1_000;
  const replicaMs = reader.u32() / 1_000;
  const forwardMs = reader.u32() / 1_000;
  const replicas: NodeId[] = [];
  for (let count = reader.u8(); count > 0; count--) replicas.push(readName(reader) as NodeId);
  const timing = { ...NO_WAITS, queueMs, scriptMs, diskMs, replicaMs, replicas, forwardMs };
  if (reader.remaining === 0) return timing;
  const scopes = reader.varint();
  const added = { scopes, prepareMs: reader.u32() / 1_000, holdMs: reader.u32() / 1_000 };
  if (!hasTransactionTiming(added)) reader.fail();
  return { ...timing, ...added };
}

export function encodeLayoutRequest(writer: ByteWriter): void {
  endFrame(writer, beginFrame(writer, FRAME_KIND.layoutRequest));
}

export function encodeLayoutResponse(writer: ByteWriter, message: LayoutResponse): void {
  const kind = message.isProvisional ? FRAME_KIND.provisionalLayout : FRAME_KIND.layoutResponse;
  const frame = beginFrame(writer, kind);
  writeLayout(writer, message.layout);
  endFrame(writer, frame);
}

function decodeLayoutResponse(
  reader: ByteReader,
  isProvisional: boolean,
): LayoutResponse | undefined {
  const layout = readLayout(reader);
  return layout !== undefined && reader.finished
    ? { kind: "layout-response", layout, isProvisional }
    : undefined;
}
