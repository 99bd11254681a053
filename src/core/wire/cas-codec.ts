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
import type { CasMessage, RegistersTold } from "../consensus/cas/messages.ts";
import type { Key } from "../model/ring/key.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import { readRegisterOf, writeRegister } from "./register-codec.ts";

const ENROL = 16;
const ENROLLED = 17;
const ASK = 18;
const TOLD = 19;
const WANTED_ASK = 20;
const WANTED = 21;
const ENROL_ASK = 22;
const LAST = 1;
const USED = 2;
const WHOLE = 4;
const FLOOR = 8;
/** A key is its length, a bucket, a slash and a byte at least. */
const KEY_BYTES_MIN = 4;

export function writeCas(writer: ByteWriter, message: CasMessage): void {
  switch (message.kind) {
    case "prepare":
    case "promised":
    case "accept":
    case "accepted":
    case "vote-refused":
    case "remove":
      return writeRegister(writer, message);
    case "enrol":
    case "enrolled":
      writer.u8(message.kind === "enrol" ? ENROL : ENROLLED);
      writer.u32(message.high);
      writer.u32(message.low);
      if (message.kind === "enrolled") writer.u8(message.isKnown ? 1 : 0);
      else if (message.since > 0) writer.varint(message.since);
      return;
    case "enrol-ask":
      return writer.u8(ENROL_ASK);
    case "registers-ask":
      writer.u8(ASK);
      writer.varint(message.id);
      writer.varint(message.partition);
      writer.varint(message.epoch);
      return writer.varint(message.page);
    case "registers-told":
      return writeTold(writer, message);
    case "wanted-ask":
      writer.u8(WANTED_ASK);
      writer.u64(message.request);
      return writer.u64(message.id);
    case "wanted":
      writer.u8(WANTED);
      writer.u64(message.id);
      return writer.u8(message.isWanted ? 1 : 0);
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
      if (reader.remaining === 0) return { kind: "enrol", high, low, since: 0 };
      const since = reader.varint();
      return since === 0 ? undefined : { kind: "enrol", high, low, since };
    }
    case ENROLLED: {
      const [high, low, known] = [reader.u32(), reader.u32(), reader.u8()];
      return known > 1 ? undefined : { kind: "enrolled", high, low, isKnown: known === 1 };
    }
    case ENROL_ASK:
      return { kind: "enrol-ask" };
    case ASK: {
      const [id, partition] = [reader.varint(), reader.varint()];
      return {
        kind: "registers-ask",
        id,
        partition,
        epoch: reader.varint(),
        page: reader.varint(),
      };
    }
    case TOLD:
      return readTold(reader);
    case WANTED_ASK:
      return { kind: "wanted-ask", request: reader.u64(), id: reader.u64() };
    case WANTED: {
      const [id, isWanted] = [reader.u64(), reader.u8()];
      return isWanted > 1 ? undefined : { kind: "wanted", id, isWanted: isWanted === 1 };
    }
    default:
      return readRegisterOf(reader, kind);
  }
}

function writeTold(writer: ByteWriter, told: RegistersTold): void {
  const { id, page, isLast, isUsed, isWhole, floor, keys } = told;
  const hasFloor = floor.counter > 0;
  writer.u8(TOLD);
  writer.varint(id);
  writer.varint(page);
  const flags = (isLast ? LAST : 0) | (isUsed ? USED : 0) | (isWhole ? WHOLE : 0);
  writer.u8(flags | (hasFloor ? FLOOR : 0));
  if (hasFloor) writeBallot(writer, floor);
  writer.varint(keys.length);
  for (const key of keys) writeKey(writer, key);
}

function readTold(reader: ByteReader): RegistersTold | undefined {
  const id = reader.varint();
  const page = reader.varint();
  const flags = reader.u8();
  const hasFloor = (flags & FLOOR) !== 0;
  const floor = hasFloor ? readBallot(reader) : NO_BALLOT;
  const count = reader.varint();
  if (flags > (LAST | USED | WHOLE | FLOOR) || hasFloor !== floor.counter > 0) return undefined;
  if (count * KEY_BYTES_MIN > reader.remaining) return undefined;
  const keys: Key[] = [];
  while (keys.length < count && !reader.failed) keys.push(readKey(reader));
  const [isLast, isUsed, isWhole] = [LAST, USED, WHOLE].map((flag) => (flags & flag) !== 0);
  const what = { isLast: isLast!, isUsed: isUsed!, isWhole: isWhole! };
  return { kind: "registers-told", id, page, ...what, floor, keys };
}
