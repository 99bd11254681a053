/**
 * What operators ask of a node about votes on registers that it has lost, over a client's
 * connection.
 *
 *     votes-ask  │ id u64 │ order u8 │
 *     votes-told │ id u64 │ lost u8 │ partitions │ givenUp │ count │ count × wait │
 *
 *     wait = node name │ reason u8 │ partitions
 */
import type { ByteWriter } from "../base/bytes.ts";
import { ByteReader } from "../base/bytes.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { VoteOrder, VoteReport, VoteWait } from "../consensus/cas/admin.ts";
import { VOTE_ORDERS, VOTE_WAITS } from "../consensus/cas/admin.ts";
import { readName } from "../protocol/field-codec.ts";
import { FRAME_KIND } from "./frame-kind.ts";
import { beginFrame, endFrame } from "./frame.ts";

export interface VotesAsk {
  readonly id: number;
  readonly order: VoteOrder;
}

export interface VotesTold {
  readonly id: number;
  readonly report: VoteReport;
}

/** A member is waited for for three reasons at most. */
const WAITS_MAX = 4096;
/** A name of one character, and one byte for everything else. */
const WAIT_BYTES_MIN = 4;

export function encodeVotesAsk(writer: ByteWriter, { id, order }: VotesAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.votesAsk);
  writer.u64(id);
  writer.u8(VOTE_ORDERS.indexOf(order));
  endFrame(writer, frame);
}

export function decodeVotesAsk(
  bytes: Uint8Array,
  start: number,
  end: number,
): VotesAsk | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const order = VOTE_ORDERS[reader.u8()];
  return !reader.finished || order === undefined ? undefined : { id, order };
}

export function encodeVotesTold(writer: ByteWriter, { id, report }: VotesTold): void {
  const frame = beginFrame(writer, FRAME_KIND.votesTold);
  writer.u64(id);
  writer.u8(report.hasLost ? 1 : 0);
  writer.varint(report.partitions);
  writer.varint(report.givenUp);
  writer.varint(report.waits.length);
  for (const { node, reason, partitions } of report.waits) {
    writer.binary(node);
    writer.u8(VOTE_WAITS.indexOf(reason));
    writer.varint(partitions);
  }
  endFrame(writer, frame);
}

export function decodeVotesTold(
  bytes: Uint8Array,
  start: number,
  end: number,
): VotesTold | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const lost = reader.u8();
  const partitions = reader.varint();
  const givenUp = reader.varint();
  const count = reader.varint();
  if (lost > 1 || count > WAITS_MAX || count * WAIT_BYTES_MIN > reader.remaining) return undefined;
  const waits: VoteWait[] = [];
  while (waits.length < count && !reader.failed) {
    const node = readName(reader) as NodeId;
    const reason = VOTE_WAITS[reader.u8()];
    if (reason === undefined) return undefined;
    waits.push({ node, reason, partitions: reader.varint() });
  }
  if (!reader.finished) return undefined;
  return { id, report: { hasLost: lost === 1, partitions, givenUp, waits } };
}
