/**
 * The admin and status frames of a client connection. The host handles them, not the core.
 *
 *     admin-request     │ id u64 │ method name │ parameters │
 *     admin-response    │ id u64 │ method name │ result │
 *     status-request    empty
 *     status-response   │ status │
 *
 * Parameters, results and the status are UTF-8 JSON documents that extend to the end of the frame.
 * This module bounds their size. `net/admin-methods.ts` validates parameters and results.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { utf8Decode, utf8Encode } from "../base/utf8.ts";
import { readName } from "../codec/field-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

export interface AdminFrame {
  /** The client chooses the id, and the response repeats it along with the method. */
  readonly id: number;
  readonly method: string;
  readonly json: string;
}

type AdminFrameKind = "adminRequest" | "adminResponse";

/** The limits fit the largest layout change and the largest report. */
export const ADMIN_JSON_BYTES_MAX: Readonly<Record<AdminFrameKind, number>> = {
  adminRequest: 512 * 1024,
  adminResponse: 1536 * 1024,
};

export function encodeAdmin(writer: ByteWriter, kind: AdminFrameKind, admin: AdminFrame): void {
  const frame = beginFrame(writer, FRAME_KIND[kind]);
  writer.u64(admin.id);
  writer.binary(admin.method);
  writer.raw(utf8Encode(admin.json));
  endFrame(writer, frame);
}

/** Returns undefined if the body is malformed or its JSON document is too long. */
export function decodeAdmin(
  kind: AdminFrameKind,
  bytes: Uint8Array,
  start: number,
  end: number,
): AdminFrame | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const method = readName(reader);
  if (reader.failed || reader.remaining > ADMIN_JSON_BYTES_MAX[kind]) return undefined;
  const json = utf8Decode(bytes, reader.offset, end);
  return json === undefined ? undefined : { id, method, json };
}

export const STATUS_BYTES_MAX: number = 1024 * 1024;

export function encodeStatusRequest(writer: ByteWriter): void {
  endFrame(writer, beginFrame(writer, FRAME_KIND.statusRequest));
}

/** Returns true if the body is a valid status request, which is empty. */
export function decodeStatusRequest(start: number, end: number): boolean {
  return start === end;
}

/**
 * Returns false and writes nothing if the status exceeds the limit. Its size depends on the
 * cluster, so this is not an assertion.
 */
export function encodeStatusResponse(writer: ByteWriter, json: Uint8Array): boolean {
  if (json.length > STATUS_BYTES_MAX) return false;
  const frame = beginFrame(writer, FRAME_KIND.statusResponse);
  writer.raw(json);
  endFrame(writer, frame);
  return true;
}

/** Returns a view of the JSON document, or undefined if it exceeds the limit. */
export function decodeStatusResponse(
  bytes: Uint8Array,
  start: number,
  end: number,
): Uint8Array | undefined {
  return end - start > STATUS_BYTES_MAX ? undefined : bytes.subarray(start, end);
}
