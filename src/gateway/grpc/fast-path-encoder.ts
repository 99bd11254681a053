/**
 * Hand-written protobuf encoders for the `Get`, `Put` and `Delete` responses. The generic encoder
 * allocates a message and two buffers per response. Field numbers follow `kv.proto` and
 * `call.proto`, and a test compares the output of both encoders.
 */
import type { Receipt } from "../../client/request/receipt.ts";
import { ByteWriter, UNCOPIED_BYTES_MIN } from "../../core/base/bytes.ts";

export interface PutReply {
  readonly context: Uint8Array;
  readonly receipt: Receipt;
  readonly fencingToken: bigint;
  readonly version: string;
}

export interface GetReply extends PutReply {
  readonly values: Uint8Array[];
}

export interface DeleteReply {
  readonly existed: boolean;
}

/** Encodes a response. `attach` inserts bytes at the writer's position without copying them. */
export type ResponseEncoder<Result> = (
  writer: ByteWriter,
  result: Result,
  attach: (bytes: Uint8Array) => void,
) => void;

const LENGTH_DELIMITED = 2;
/** A shared scratch buffer. This is safe because receipts are never nested. */
const RECEIPT = new ByteWriter();

export function writeGet(
  writer: ByteWriter,
  { values, context, receipt, fencingToken, version }: GetReply,
  attach: (bytes: Uint8Array) => void,
): void {
  for (const value of values) {
    writer.u8((1 << 3) | LENGTH_DELIMITED);
    writer.varint(value.length);
    if (value.length < UNCOPIED_BYTES_MIN) writer.raw(value);
    else attach(value);
  }
  writeBytes(writer, 2, context);
  writeReceipt(writer, 3, receipt);
  writeNumber(writer, 4, Number(fencingToken));
  writeAscii(writer, 5, version);
}

export function writePut(
  writer: ByteWriter,
  { context, receipt, fencingToken, version }: PutReply,
): void {
  writeBytes(writer, 1, context);
  writeReceipt(writer, 2, receipt);
  writeNumber(writer, 3, Number(fencingToken));
  writeAscii(writer, 4, version);
}

export function writeDelete(writer: ByteWriter, { existed }: DeleteReply): void {
  writeNumber(writer, 1, Number(existed));
}

function writeReceipt(writer: ByteWriter, field: number, receipt: Receipt): void {
  RECEIPT.reset();
  // Node ids are ASCII, so they need no UTF-8 encoding.
  writeAscii(RECEIPT, 1, receipt.coordinator);
  writeNumber(RECEIPT, 2, receipt.epoch);
  writeNumber(RECEIPT, 3, receipt.needed);
  writeNumber(RECEIPT, 4, receipt.answered);
  writeNumber(RECEIPT, 5, receipt.stored);
  writeNumber(RECEIPT, 6, receipt.hinted);
  writeNumber(RECEIPT, 7, receipt.siblings);
  writeBytes(writer, field, RECEIPT.bytes.subarray(0, RECEIPT.length));
}

function writeBytes(writer: ByteWriter, field: number, bytes: Uint8Array): void {
  writer.u8((field << 3) | LENGTH_DELIMITED);
  writer.blob(bytes);
}

function writeAscii(writer: ByteWriter, field: number, text: string): void {
  if (text === "") return;
  writer.u8((field << 3) | LENGTH_DELIMITED);
  writer.binary(text);
}

function writeNumber(writer: ByteWriter, field: number, value: number): void {
  if (value === 0) return;
  writer.u8(field << 3);
  writer.varint(value);
}
