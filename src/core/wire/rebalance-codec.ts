/**
 * The wire format of the messages that members exchange during a layout change.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import {
  type LayoutMessage,
  MOVE_STATES,
  type RegisterMessage,
} from "../cluster/rebalance/messages.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readRegister, writeRegister } from "./register-codec.ts";
import {
  MessageTable,
  bool,
  firstFlag,
  inRange,
  list,
  nextFlag,
  nodeName,
  oneOf,
  restList,
  struct,
  u16,
  u64,
  varint,
} from "../codec/schema.ts";

/** This code is followed by a message of the layout register, which has a code of its own. */
const PAXOS_CODE = 9;

const MESSAGES = new MessageTable<Exclude<LayoutMessage, RegisterMessage>>({
  "fence-request": { code: 1, fields: { id: u64, partition: u16, epoch: varint } },
  "fence-response": { code: 2, fields: { id: u64 } },
  "progress-report": {
    code: 6,
    fields: {
      epoch: varint,
      pendingHandoffs: varint,
      isVoting: bool,
      skipped: list(u16, nodeName),
      transferred: list(inRange(varint, 0, PARTITION_COUNT_MAX), u16),
      stalePartitions: restList(u16, PARTITION_COUNT_MAX),
    },
  },
  "stale-rows-offer": { code: 7, fields: { partition: u16, epoch: varint } },
  "stale-rows-ack": { code: 8, fields: { partition: u16, epoch: varint } },
  "refill-request": { code: 12, fields: { id: u64 } },
  "refill-response": {
    code: 13,
    fields: {
      id: u64,
      epoch: varint,
      isNewCluster: firstFlag(2),
      hasLogs: nextFlag(1),
      complete: list(inRange(varint, 0, PARTITION_COUNT_MAX), u16),
      partitions: restList(u16, PARTITION_COUNT_MAX),
    },
  },
  "restart-seen": { code: 14, fields: {} },
  "move-report": {
    code: 16,
    fields: {
      startedAt: varint,
      stageAt: varint,
      state: oneOf(MOVE_STATES),
      logFenceMs: varint,
      absent: list(u16, nodeName),
      boots: list(u16, struct({ node: nodeName, generation: varint })),
    },
  },
  "survey-request": { code: 17, fields: { id: u64 } },
  "survey-report": {
    code: 18,
    fields: {
      id: u64,
      freeBytes: varint,
      silent: list(u16, struct({ node: nodeName, ms: varint })),
      skipped: list(u16, nodeName),
      intact: restList(struct({ partition: u16, bytes: varint }), PARTITION_COUNT_MAX),
    },
  },
});

export function writeRebalance(writer: ByteWriter, message: LayoutMessage): void {
  if (MESSAGES.has(message)) return MESSAGES.write(writer, message);
  writer.u8(PAXOS_CODE);
  writeRegister(writer, message);
}

/** Reads to the end of the frame. Returns undefined if the bytes are malformed. */
export function readRebalance(reader: ByteReader): LayoutMessage | undefined {
  const code = reader.u8();
  return code === PAXOS_CODE ? readRegister(reader) : MESSAGES.readBody(reader, code);
}
