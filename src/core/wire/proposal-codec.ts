/** The wire format of the terms of a proposal, and of the messages that refuse or settle one. */
import { type ByteReader, type ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { readCallId, writeCallId, type CallReply } from "../protocol/call-id.ts";
import { readBytes } from "../codec/field-codec.ts";
import {
  type ChosenWrite,
  NO_NUMBERS,
  type ProposalMessage,
  type ProposalTerms,
  REFUSALS,
  type RowDelta,
} from "../protocol/messages.ts";
import {
  blob,
  bool,
  key,
  list,
  MessageTable,
  nodeName,
  oneOf,
  optional,
  partitionIndex as partition,
  struct,
  u64,
  varint,
} from "../codec/schema.ts";

const [IS_PROPOSAL, IS_OVERWRITE, HAS_CALL, HAS_LOCAL_ROLE, HAS_GENERATION] = [1, 2, 4, 8, 16];
const [HAS_FOLLOWERS, IS_DEPOSED] = [32, 64];
const FLAGS_END = 128;

export function writeTerms(writer: ByteWriter, terms: ProposalTerms | undefined): void {
  if (terms === undefined) return writer.u8(0);
  const { isOverwrite, call, number, after, generation, followers } = terms;
  writer.u8(
    IS_PROPOSAL |
      (isOverwrite ? IS_OVERWRITE : 0) |
      (call === undefined ? 0 : HAS_CALL) |
      (terms.hasLocalRole ? HAS_LOCAL_ROLE : 0) |
      (generation === undefined ? 0 : HAS_GENERATION) |
      (followers === undefined ? 0 : HAS_FOLLOWERS) |
      (terms.isDeposed ? IS_DEPOSED : 0),
  );
  if (generation !== undefined) writer.varint(generation);
  writer.u48(number);
  writer.varint(after.length);
  for (let i = 0; i < after.length; i++) writer.u48(after[i]!);
  if (call === undefined) return;
  writeCallId(writer, call);
  writer.varint(terms.ballot);
  writer.blob(terms.reply);
  if (followers === undefined) return;
  writer.varint(followers.length);
  for (const follower of followers) {
    writeCallId(writer, follower.call);
    writer.blob(follower.outcome);
  }
}

export function readTerms(reader: ByteReader): ProposalTerms | undefined {
  const flags = reader.u8();
  if (flags === 0) return undefined;
  if (flags >= FLAGS_END || (flags & IS_PROPOSAL) === 0) reader.fail();
  const hasCall = (flags & HAS_CALL) !== 0;
  const generation = (flags & HAS_GENERATION) === 0 ? undefined : reader.varint();
  let terms: ProposalTerms = {
    number: reader.u48(),
    after: readNumbers(reader),
    hasLocalRole: (flags & HAS_LOCAL_ROLE) !== 0,
    isOverwrite: (flags & IS_OVERWRITE) !== 0,
    call: hasCall ? readCallId(reader) : undefined,
    ballot: hasCall ? reader.varint() : 0,
    reply: hasCall ? readBytes(reader) : EMPTY_BYTES,
  };
  if (generation !== undefined) terms = { ...terms, generation };
  if ((flags & IS_DEPOSED) !== 0) terms = { ...terms, isDeposed: true };
  if ((flags & HAS_FOLLOWERS) === 0) return terms;
  if (!hasCall) reader.fail();
  const followers: CallReply[] = [];
  for (let left = reader.varint(); left > 0 && !reader.failed; left--) {
    followers.push({ call: readCallId(reader), outcome: readBytes(reader) });
  }
  return { ...terms, followers };
}

function readNumbers(reader: ByteReader): readonly number[] {
  const count = reader.varint();
  if (count === 0) return NO_NUMBERS;
  const numbers: number[] = [];
  while (numbers.length < count && !reader.failed) numbers.push(reader.u48());
  return numbers;
}

const rows = list(varint, struct<RowDelta>({ key, delta: blob }));
const head = { id: u64, epoch: varint };

export const PROPOSAL_MESSAGES: MessageTable<ProposalMessage> = new MessageTable<ProposalMessage>({
  "proposal-refused": { code: 1, fields: { ...head, refusal: oneOf(REFUSALS) } },
  "settle-request": {
    code: 2,
    fields: {
      ...head,
      partition,
      call: { write: writeCallId, read: readCallId },
      ballot: varint,
      hasMoved: bool,
    },
  },
  "settle-response": {
    code: 3,
    fields: {
      ...head,
      isFenced: bool,
      promised: varint,
      formerOwners: list(varint, nodeName),
      write: optional(
        struct<ChosenWrite>({ reply: blob, replicas: varint, gcEpoch: varint, rows }),
      ),
    },
  },
});
