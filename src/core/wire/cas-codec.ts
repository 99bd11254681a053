/**
 * What owners say about the registers of `cas` buckets, inside one kind of frame.
 *
 *     1 to 6           a message of a register: see `register-codec.ts`
 *     enrol            │ 16 │ high u32 │ low u32 │ since, unless it is 0 │
 *     enrolled         │ 17 │ high u32 │ low u32 │ known u8 │
 *     registers-ask    │ 18 │ id │ partition │ epoch │ page │
 *     registers-told   │ 19 │ id │ page │ flags u8 │ floor ballot │ count │ count × key │
 *                      flags: 1 last page, 2 registers are in use, 4 no votes are lost, 8 there is
 *                      a floor
 *     wanted-ask       │ 20 │ request u64 │ id u64 │
 *     wanted           │ 21 │ id u64 │ wanted u8 │
 *     enrol-ask        │ 22 │
 */
import { unreachable } from "../base/assert.ts";
import { NO_BALLOT, readBallot, writeBallot } from "../protocol/ballot.ts";
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import type { CasMessage, ListRegistersResponse } from "../consensus/cas/messages.ts";
import type { Key } from "../model/ring/key.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import { readRegisterOf, writeRegister } from "./register-codec.ts";

const ENROL = 16;
const ENROLLED = 17;
const REQUEST = 18;
const RESPONSE = 19;
const WANTED_REQUEST = 20;
const WANTED = 21;
const ENROL_REQUEST = 22;
const LAST = 1;
const USED = 2;
const INTACT = 4;
const FLOOR = 8;
/** A key is its length, a bucket, a slash and a byte at least. */
const KEY_BYTES_MIN = 4;

export function writeCas(writer: ByteWriter, message: CasMessage): void {
  switch (message.kind) {
    case "prepare":
    case "promised":
    case "accept":
    case "accepted":
    case "vote-rejected":
    case "remove":
      return writeRegister(writer, message);
    case "enroll-request":
    case "enroll-response":
      writer.u8(message.kind === "enroll-request" ? ENROL : ENROLLED);
      writer.u32(message.high);
      writer.u32(message.low);
      if (message.kind === "enroll-response") writer.u8(message.isAccepted ? 1 : 0);
      else if (message.since > 0) writer.varint(message.since);
      return;
    case "enroll-solicit":
      return writer.u8(ENROL_REQUEST);
    case "list-registers-request":
      writer.u8(REQUEST);
      writer.varint(message.id);
      writer.varint(message.partition);
      writer.varint(message.epoch);
      return writer.varint(message.page);
    case "list-registers-response":
      return writeResponse(writer, message);
    case "pending-check-request":
      writer.u8(WANTED_REQUEST);
      writer.u64(message.request);
      return writer.u64(message.id);
    case "pending-check-response":
      writer.u8(WANTED);
      writer.u64(message.id);
      return writer.u8(message.isPending ? 1 : 0);
    default:
      return unreachable(message);
  }
}

/** Takes the reader to its end. Nothing for malformed bytes. */
export function readCas(reader: ByteReader): CasMessage | undefined {
  const kind = reader.u8();
  const message = readBody(reader, kind);
  return message !== undefined && reader.finished ? message : undefined;
}

function readBody(reader: ByteReader, kind: number): CasMessage | undefined {
  switch (kind) {
    case ENROL: {
      const [high, low] = [reader.u32(), reader.u32()];
      if (reader.remaining === 0) return { kind: "enroll-request", high, low, since: 0 };
      const since = reader.varint();
      return since === 0 ? undefined : { kind: "enroll-request", high, low, since };
    }
    case ENROLLED: {
      const [high, low, known] = [reader.u32(), reader.u32(), reader.u8()];
      return known > 1
        ? undefined
        : { kind: "enroll-response", high, low, isAccepted: known === 1 };
    }
    case ENROL_REQUEST:
      return { kind: "enroll-solicit" };
    case REQUEST: {
      const [id, partition] = [reader.varint(), reader.varint()];
      return {
        kind: "list-registers-request",
        id,
        partition,
        epoch: reader.varint(),
        page: reader.varint(),
      };
    }
    case RESPONSE:
      return readResponse(reader);
    case WANTED_REQUEST:
      return { kind: "pending-check-request", request: reader.u64(), id: reader.u64() };
    case WANTED: {
      const [id, isWanted] = [reader.u64(), reader.u8()];
      return isWanted > 1
        ? undefined
        : { kind: "pending-check-response", id, isPending: isWanted === 1 };
    }
    default:
      return readRegisterOf(reader, kind);
  }
}

function writeResponse(writer: ByteWriter, response: ListRegistersResponse): void {
  const { id, page, isLast, isUsed, isIntact, floor, keys } = response;
  const hasFloor = floor.counter > 0;
  writer.u8(RESPONSE);
  writer.varint(id);
  writer.varint(page);
  const flags = (isLast ? LAST : 0) | (isUsed ? USED : 0) | (isIntact ? INTACT : 0);
  writer.u8(flags | (hasFloor ? FLOOR : 0));
  if (hasFloor) writeBallot(writer, floor);
  writer.varint(keys.length);
  for (const key of keys) writeKey(writer, key);
}

function readResponse(reader: ByteReader): ListRegistersResponse | undefined {
  const id = reader.varint();
  const page = reader.varint();
  const flags = reader.u8();
  const hasFloor = (flags & FLOOR) !== 0;
  const floor = hasFloor ? readBallot(reader) : NO_BALLOT;
  const count = reader.varint();
  if (flags > (LAST | USED | INTACT | FLOOR) || hasFloor !== floor.counter > 0) return undefined;
  if (count * KEY_BYTES_MIN > reader.remaining) return undefined;
  const keys: Key[] = [];
  while (keys.length < count && !reader.failed) keys.push(readKey(reader));
  const [isLast, isUsed, isIntact] = [LAST, USED, INTACT].map((flag) => (flags & flag) !== 0);
  const what = { isLast: isLast!, isUsed: isUsed!, isIntact: isIntact! };
  return { kind: "list-registers-response", id, page, ...what, floor, keys };
}
