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
import type { ByteWriter } from "../base/bytes.ts";
import { ByteReader } from "../base/bytes.ts";
import type { LayoutAnswer, LayoutFill, LayoutOrder } from "../cluster/rebalance/admin.ts";
import type { LayoutReport, LayoutWait } from "../cluster/rebalance/admin.ts";
import { LAYOUT_ORDERS, WAIT_REASONS } from "../cluster/rebalance/admin.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { VIRTUAL_NODES_MAX } from "../model/ring/planned-change.ts";
import { STRATEGIES } from "../model/ring/strategies.ts";
import { readName, readNameOrNone, readText, writeText } from "../protocol/field-codec.ts";
import { FRAME_KIND } from "./frame-kind.ts";
import { beginFrame, endFrame } from "./frame.ts";
import { readNodes, writeNodes } from "../protocol/layout-codec.ts";

export interface ChangeAsk {
  readonly id: number;
  readonly order: LayoutOrder;
}

export interface ChangeTold {
  readonly id: number;
  readonly answer: LayoutAnswer;
}

const ANSWERS = [
  "report",
  "agreed",
  "outdated",
  "unavailable",
  "unknown",
  "refused",
] as const satisfies readonly LayoutAnswer["kind"][];
const STAGES = 4;
/** Added to `replicas`, which are 16 at most. */
const FORCED = 0x80;
export const PROBLEM_BYTES_MAX = 1_024;
/** Nodes and reasons; partitions that are filled at one time: more are not told. */
export const WAITS_MAX = 4_096;
export const FILLS_MAX = 4_096;
/** A name of one character, and one byte for everything else. */
const WAIT_BYTES_MIN = 4;
const FILL_BYTES_MIN = 4;

export function encodeChangeAsk(writer: ByteWriter, { id, order }: ChangeAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.changeAsk);
  writer.u64(id);
  writer.u8(LAYOUT_ORDERS.indexOf(order.kind));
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

export function decodeChangeAsk(
  bytes: Uint8Array,
  start: number,
  end: number,
): ChangeAsk | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const kind = LAYOUT_ORDERS[reader.u8()];
  const order = kind === "change" ? readChange(reader) : kind && { kind };
  return order === undefined || !reader.finished ? undefined : { id, order };
}

export function encodeChangeTold(writer: ByteWriter, { id, answer }: ChangeTold): void {
  const frame = beginFrame(writer, FRAME_KIND.changeTold);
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

export function decodeChangeTold(
  bytes: Uint8Array,
  start: number,
  end: number,
): ChangeTold | undefined {
  const reader = new ByteReader(bytes, start, end);
  const id = reader.u64();
  const kind = ANSWERS[reader.u8()];
  const answer = kind === undefined ? undefined : readAnswer(reader, kind);
  return answer === undefined || !reader.finished ? undefined : { id, answer };
}

function readChange(reader: ByteReader): LayoutOrder | undefined {
  const baseEpoch = reader.varint();
  const told = reader.u8();
  const isForced = told >= FORCED;
  const replicas = isForced ? told - FORCED : told;
  const strategy = STRATEGIES[reader.u8()];
  const points = reader.varint();
  const nodes = readNodes(reader);
  if (strategy === undefined || nodes === undefined || points > VIRTUAL_NODES_MAX) return undefined;
  const virtualNodes = points === 0 ? undefined : points;
  const goal = { replicas, strategy, virtualNodes, nodes, isForced };
  return { kind: "change", baseEpoch, goal };
}

function readAnswer(reader: ByteReader, kind: LayoutAnswer["kind"]): LayoutAnswer | undefined {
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
  const fills = report.fills.slice(0, FILLS_MAX);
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
  const fills = waits && readList(reader, FILLS_MAX, FILL_BYTES_MIN, readFill);
  if (waits === undefined || fills === undefined || changing > 1) return undefined;
  return { epoch, isChanging: changing === 1, stages, waits, fills };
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

function readFill(reader: ByteReader): LayoutFill | undefined {
  const partition = reader.varint();
  const name = readNameOrNone(reader);
  const rows = reader.varint();
  const bytes = reader.varint();
  if (reader.failed) return undefined;
  return { partition, waitsFor: name === "" ? undefined : (name as NodeId), rows, bytes };
}
