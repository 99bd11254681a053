/**
 * What operators ask of a node about anti-entropy, over a client's connection.
 *
 *     repair-ask  │ id u64 │ order u8 │ partition │ from │
 *     repair-told │ id u64 │ generation │ pairs │ proven │ oldest │ eta │ moved │ unchanged │
 *                 │ count │ count × ( state u8 │ left ) │ count │ count × pair │ next │
 *
 *     pair = partition │ peer name │ state u8 │ left u8 │ proven │
 *
 *     07   02 6e 31   0a      00         f9 55
 *     7    n1         proven  not left   11,000 ms ago (and one)
 *
 * Numbers that may be missing are one more than they say, and 0 when they are. States that nothing
 * is left in are not told; the others ascend.
 */
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { readName } from "../protocol/field-codec.ts";
import {
  type PairState,
  type PairStatus,
  type RepairCommand,
  type RepairReport,
  PAIR_STATES,
  PAIRS_PER_PAGE_MAX,
  REPAIR_COMMANDS,
} from "../replication/anti-entropy/admin.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

export interface RepairAdminRequest {
  readonly id: number;
  readonly order: RepairCommand;
}

export interface RepairAdminResponse {
  readonly id: number;
  readonly report: RepairReport;
}

/** A name of one character, and one byte for everything else. */
const PAIR_BYTES_MIN = 6;

export function encodeRepairRequest(writer: ByteWriter, { id, order }: RepairAdminRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.repairRequest);
  writer.u64(id);
  writer.u8(REPAIR_COMMANDS.indexOf(order.kind));
  writeMaybe(writer, order.partition);
  writer.varint(order.from);
  endFrame(writer, frame);
}

export function decodeRepairRequest(
  bytes: Uint8Array,
  start: number,
  end: number,
): RepairAdminRequest | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const kind = REPAIR_COMMANDS[reader.u8()];
  const partition = readMaybe(reader);
  const from = reader.varint();
  if (!reader.finished || kind === undefined) return undefined;
  return { id, order: { kind, partition, from } };
}

export function encodeRepairResponse(
  writer: ByteWriter,
  { id, report }: RepairAdminResponse,
): void {
  const frame = beginFrame(writer, FRAME_KIND.repairResponse);
  writer.u64(id);
  writer.varint(report.generation);
  writer.varint(report.pairs);
  writer.varint(report.verified);
  writeMaybe(writer, report.oldestMs);
  writeMaybe(writer, report.etaMs);
  writer.varint(report.keysMoved);
  writer.varint(report.keysUnchanged);
  writer.varint(report.pending.size);
  for (const [index, state] of PAIR_STATES.entries()) {
    const count = report.pending.get(state);
    if (count === undefined) continue;
    writer.u8(index);
    writer.varint(count);
  }
  writer.varint(report.pairStatuses.length);
  for (const { partition, peer, state, isPending, verifiedMs } of report.pairStatuses) {
    writer.varint(partition);
    writer.binary(peer);
    writer.u8(PAIR_STATES.indexOf(state));
    writer.u8(isPending ? 1 : 0);
    writeMaybe(writer, verifiedMs);
  }
  writeMaybe(writer, report.next);
  endFrame(writer, frame);
}

export function decodeRepairResponse(
  bytes: Uint8Array,
  start: number,
  end: number,
): RepairAdminResponse | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const generation = reader.varint();
  const pairs = reader.varint();
  const verified = reader.varint();
  const oldestMs = readMaybe(reader);
  const etaMs = readMaybe(reader);
  const keysMoved = reader.varint();
  const keysUnchanged = reader.varint();
  const left = readLeft(reader);
  const pairStatuses = readPairs(reader);
  const next = readMaybe(reader);
  if (!reader.finished || left === undefined || pairStatuses === undefined) return undefined;
  const numbers = { generation, pairs, verified, oldestMs, etaMs, keysMoved, keysUnchanged };
  return { id, report: { ...numbers, pending: left, pairStatuses, next } };
}

function readLeft(reader: ByteReader): ReadonlyMap<PairState, number> | undefined {
  const left = new Map<PairState, number>();
  let before = -1;
  for (let count = reader.varint(); count > 0; count--) {
    const index = reader.u8();
    const state = PAIR_STATES[index];
    // One value has one form.
    if (reader.failed || state === undefined || index <= before) return undefined;
    before = index;
    left.set(state, reader.varint());
  }
  return left;
}

function readPairs(reader: ByteReader): readonly PairStatus[] | undefined {
  const count = reader.varint();
  if (count > PAIRS_PER_PAGE_MAX || count * PAIR_BYTES_MIN > reader.remaining) return undefined;
  const pairStatuses: PairStatus[] = [];
  for (let i = 0; i < count; i++) {
    const partition = reader.varint();
    const peer = readName(reader) as NodeId;
    const state = PAIR_STATES[reader.u8()];
    const left = reader.u8();
    const verifiedMs = readMaybe(reader);
    if (reader.failed || state === undefined || left > 1) return undefined;
    pairStatuses.push({ partition, peer, state, isPending: left === 1, verifiedMs });
  }
  return pairStatuses;
}

function writeMaybe(writer: ByteWriter, value: number | undefined): void {
  writer.varint(value === undefined ? 0 : value + 1);
}

function readMaybe(reader: ByteReader): number | undefined {
  const value = reader.varint();
  return value === 0 ? undefined : value - 1;
}
