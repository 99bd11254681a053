/**
 * The part of `message-codec.ts` that clients also use. It has its own module, so that a client
 * does not load the codecs that only nodes need.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { LayoutResponse } from "../cluster/rebalance/messages.ts";
import type { NodeId } from "../model/node-id.ts";
import { readName } from "../codec/field-codec.ts";
import type { ForwardRequest, ForwardResponse } from "../protocol/messages.ts";
import { readLayout } from "../protocol/layout-codec.ts";
import { readOutcome } from "../protocol/outcome-codec.ts";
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

function decodeClientResponse(reader: ByteReader): ForwardResponse | undefined {
  const id = reader.u64();
  const outcome = readOutcome(reader);
  const timing = reader.remaining > 0 ? readTiming(reader) : undefined;
  return outcome !== undefined && reader.finished
    ? { kind: "forward-response", id, outcome, timing }
    : undefined;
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

function decodeLayoutResponse(
  reader: ByteReader,
  isProvisional: boolean,
): LayoutResponse | undefined {
  const layout = readLayout(reader);
  return layout !== undefined && reader.finished
    ? { kind: "layout-response", layout, isProvisional }
    : undefined;
}
