/**
 * What operators ask of a node about the layout of its cluster, over a client's connection.
 *
 *     change-ask  │ id u64 │ order u8 │
 *         change    │ baseEpoch │ replicas u8 │ strategy u8 │ virtualNodes │ nodes … │
 *     change-told │ id u64 │ answer u8 │
 *         report      │ epoch │ 0 or 1 │ stages, 4 numbers │ count │ waits │ count │ fills │
 *         agreed      │ epoch │
 *         outdated    │ epoch │
 *         unavailable │ needed │ got │
 *         refused     │ problem text │
 *
 *     wait = node name │ reason u8 │ partitions │
 *     fill = partition │ waitsFor name? │ rows │ bytes │
 *
 * Numbers without a width are varints. `virtualNodes` is 0 when nothing is said, and nodes are as
 * in a layout. `replicas` has 0x80 added when the change is forced.
 */
import { unreachable } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import {
  type LayoutCommandResult,
  type LayoutTransfer,
  type LayoutCommand,
  type LayoutReport,
  type LayoutWait,
  LAYOUT_COMMANDS,
  WAIT_REASONS,
} from "../cluster/rebalance/admin.ts";
import { VIRTUAL_NODES_MAX } from "../model/ring/desired-layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { STRATEGIES } from "../model/ring/strategies.ts";
import { readName, readNameOrNone, readText, writeText } from "../protocol/field-codec.ts";
import { readNodes, writeNodes } from "../protocol/layout-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

export interface LayoutAdminRequest {
  readonly id: number;
  readonly order: LayoutCommand;
}

export interface LayoutAdminResponse {
  readonly id: number;
  readonly answer: LayoutCommandResult;
}

const ANSWERS = [
  "report",
  "agreed",
  "outdated",
  "unavailable",
  "unknown",
  "refused",
] as const satisfies readonly LayoutCommandResult["kind"][];
const STAGES = 4;
/** Added to `replicas`, which are 16 at most. */
const FORCED = 0x80;
export const PROBLEM_BYTES_MAX = 1_024;
/** Nodes and reasons; partitions that are filled at one time: more are not told. */
export const WAITS_MAX = 4_096;
export const TRANSFERS_MAX = 4_096;
/** A name of one character, and one byte for everything else. */
const WAIT_BYTES_MIN = 4;
const FILL_BYTES_MIN = 4;

export function encodeLayoutAdminRequest(
  writer: ByteWriter,
  { id, order }: LayoutAdminRequest,
): void {
  const frame = beginFrame(writer, FRAME_KIND.layoutAdminRequest);
  writer.u64(id);
  writer.u8(LAYOUT_COMMANDS.indexOf(order.kind));
  if (order.kind === "change") {
    const { replicas, strategy, virtualNodes, nodes, isForced } = order.goal;
    writer.varint(order.baseEpoch);
    writer.u8(isForced ? replicas + FORCED : replicas);
    writer.u8(STRATEGIES.indexOf(strategy));
    writer.varint(virtualNodes ?? 0);
    writeNodes(writer, nodes);
  }
  endFrame(writer, frame);
}

export function decodeLayoutAdminRequest(
  bytes: Uint8Array,
  start: number,
  end: number,
): LayoutAdminRequest | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const kind = LAYOUT_COMMANDS[reader.u8()];
  const order = kind === "change" ? readChange(reader) : kind && { kind };
  return order === undefined || !reader.finished ? undefined : { id, order };
}

export function encodeLayoutAdminResponse(
  writer: ByteWriter,
  { id, answer }: LayoutAdminResponse,
): void {
  const frame = beginFrame(writer, FRAME_KIND.layoutAdminResponse);
  writer.u64(id);
  writer.u8(ANSWERS.indexOf(answer.kind));
  switch (answer.kind) {
    case "report":
      writeReport(writer, answer.report);
      break;
    case "agreed":
    case "outdated":
      writer.varint(answer.epoch);
      break;
    case "unavailable":
      writer.varint(answer.needed);
      writer.varint(answer.got);
      break;
    case "refused":
      writeText(writer, answer.problem, PROBLEM_BYTES_MAX);
      break;
    case "unknown":
      break;
    default:
      unreachable(answer);
  }
  endFrame(writer, frame);
}

export function decodeLayoutAdminResponse(
  bytes: Uint8Array,
  start: number,
  end: number,
): LayoutAdminResponse | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const kind = ANSWERS[reader.u8()];
  const answer = kind === undefined ? undefined : readAnswer(reader, kind);
  return answer === undefined || !reader.finished ? undefined : { id, answer };
}

function readChange(reader: ByteReader): LayoutCommand | undefined {
  const baseEpoch = reader.varint();
  const flaggedReplicas = reader.u8();
  const isForced = flaggedReplicas >= FORCED;
  const replicas = isForced ? flaggedReplicas - FORCED : flaggedReplicas;
  const strategy = STRATEGIES[reader.u8()];
  const points = reader.varint();
  const nodes = readNodes(reader);
  if (strategy === undefined || nodes === undefined || points > VIRTUAL_NODES_MAX) return undefined;
  const virtualNodes = points === 0 ? undefined : points;
  const goal = { replicas, strategy, virtualNodes, nodes, isForced };
  return { kind: "change", baseEpoch, goal };
}

function readAnswer(
  reader: ByteReader,
  kind: LayoutCommandResult["kind"],
): LayoutCommandResult | undefined {
  switch (kind) {
    case "report": {
      const report = readReport(reader);
      return report && { kind, report };
    }
    case "agreed":
    case "outdated":
      return { kind, epoch: reader.varint() };
    case "unavailable": {
      const needed = reader.varint();
      return { kind, needed, got: reader.varint() };
    }
    case "refused":
      return { kind, problem: readText(reader, PROBLEM_BYTES_MAX) };
    case "unknown":
      return { kind };
    default:
      return unreachable(kind);
  }
}

function writeReport(writer: ByteWriter, report: LayoutReport): void {
  const waits = report.waits.slice(0, WAITS_MAX);
  const fills = report.transfers.slice(0, TRANSFERS_MAX);
  writer.varint(report.epoch);
  writer.u8(report.isChanging ? 1 : 0);
  for (let stage = 0; stage < STAGES; stage++) writer.varint(report.stages[stage] ?? 0);
  writer.varint(waits.length);
  for (const { node, reason, partitions } of waits) {
    writer.binary(node);
    writer.u8(WAIT_REASONS.indexOf(reason));
    writer.varint(partitions);
  }
  writer.varint(fills.length);
  for (const { partition, waitsFor, rows, bytes } of fills) {
    writer.varint(partition);
    writer.binary(waitsFor ?? "");
    writer.varint(rows);
    writer.varint(bytes);
  }
}

function readReport(reader: ByteReader): LayoutReport | undefined {
  const epoch = reader.varint();
  const changing = reader.u8();
  const stages = Array.from({ length: STAGES }, () => reader.varint());
  const waits = readList(reader, WAITS_MAX, WAIT_BYTES_MIN, readWait);
  const fills = waits && readList(reader, TRANSFERS_MAX, FILL_BYTES_MIN, readFill);
  if (waits === undefined || fills === undefined || changing > 1) return undefined;
  return { epoch, isChanging: changing === 1, stages, waits, transfers: fills };
}

/** A count is checked before anything is made for it. */
function readList<Item>(
  reader: ByteReader,
  countMax: number,
  bytesMin: number,
  read: (reader: ByteReader) => Item | undefined,
): readonly Item[] | undefined {
  const count = reader.varint();
  if (count > countMax || count * bytesMin > reader.remaining) return undefined;
  const items: Item[] = [];
  for (let i = 0; i < count; i++) {
    const item = read(reader);
    if (item === undefined) return undefined;
    items.push(item);
  }
  return items;
}

function readWait(reader: ByteReader): LayoutWait | undefined {
  const node = readName(reader) as NodeId;
  const reason = WAIT_REASONS[reader.u8()];
  const partitions = reader.varint();
  return reader.failed || reason === undefined ? undefined : { node, reason, partitions };
}

function readFill(reader: ByteReader): LayoutTransfer | undefined {
  const partition = reader.varint();
  const name = readNameOrNone(reader);
  const rows = reader.varint();
  const bytes = reader.varint();
  if (reader.failed) return undefined;
  return { partition, waitsFor: name === "" ? undefined : (name as NodeId), rows, bytes };
}
