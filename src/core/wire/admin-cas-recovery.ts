/**
 * What operators ask of a node about votes on registers that it has lost, over a client's
 * connection.
 *
 *     votes-ask  │ id u64 │ order u8 │
 *     votes-told │ id u64 │ lost u8 │ partitions │ givenUp │ count │ count × wait │
 *
 *     wait = node name │ reason u8 │ partitions
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import {
  type CasRecoveryCommand,
  type CasRecoveryReport,
  type CasRecoveryWait,
  CAS_RECOVERY_COMMANDS,
  CAS_RECOVERY_WAIT_REASONS,
} from "../consensus/cas/admin.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { readName } from "../protocol/field-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

export interface CasRecoveryRequest {
  readonly id: number;
  readonly order: CasRecoveryCommand;
}

export interface CasRecoveryResponse {
  readonly id: number;
  readonly report: CasRecoveryReport;
}

/** A member is waited for for three reasons at most. */
const WAITS_MAX = 4096;
/** A name of one character, and one byte for everything else. */
const WAIT_BYTES_MIN = 4;

export function encodeCasRecoveryRequest(
  writer: ByteWriter,
  { id, order }: CasRecoveryRequest,
): void {
  const frame = beginFrame(writer, FRAME_KIND.casRecoveryRequest);
  writer.u64(id);
  writer.u8(CAS_RECOVERY_COMMANDS.indexOf(order));
  endFrame(writer, frame);
}

export function decodeCasRecoveryRequest(
  bytes: Uint8Array,
  start: number,
  end: number,
): CasRecoveryRequest | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const order = CAS_RECOVERY_COMMANDS[reader.u8()];
  return !reader.finished || order === undefined ? undefined : { id, order };
}

export function encodeCasRecoveryResponse(
  writer: ByteWriter,
  { id, report }: CasRecoveryResponse,
): void {
  const frame = beginFrame(writer, FRAME_KIND.casRecoveryResponse);
  writer.u64(id);
  writer.u8(report.isRecovering ? 1 : 0);
  writer.varint(report.partitions);
  writer.varint(report.forced);
  writer.varint(report.waits.length);
  for (const { node, reason, partitions } of report.waits) {
    writer.binary(node);
    writer.u8(CAS_RECOVERY_WAIT_REASONS.indexOf(reason));
    writer.varint(partitions);
  }
  endFrame(writer, frame);
}

export function decodeCasRecoveryResponse(
  bytes: Uint8Array,
  start: number,
  end: number,
): CasRecoveryResponse | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const lost = reader.u8();
  const partitions = reader.varint();
  const forced = reader.varint();
  const count = reader.varint();
  if (lost > 1 || count > WAITS_MAX || count * WAIT_BYTES_MIN > reader.remaining) return undefined;
  const waits: CasRecoveryWait[] = [];
  while (waits.length < count && !reader.failed) {
    const node = readName(reader) as NodeId;
    const reason = CAS_RECOVERY_WAIT_REASONS[reader.u8()];
    if (reason === undefined) return undefined;
    waits.push({ node, reason, partitions: reader.varint() });
  }
  if (!reader.finished) return undefined;
  return { id, report: { isRecovering: lost === 1, partitions, forced, waits } };
}
