/** Commands that list, acknowledge and claim the pending entries of a consumer group. */
import {
  decodeId,
  ENTRIES,
  formatId,
  ID_MAX,
  idRange,
  matchId,
} from "../../../core/model/crdt/stream-entries.ts";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { parseChoice, parseInteger, parseLong, parseOption, textOf } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { NullArray, type RespReply } from "../resp/reply.ts";
import type { TransactionSession } from "../session/data-session.ts";
import { type DataCommand, isolatedCommand, STEP_PER_ARGUMENT } from "./command.ts";
import { READ_ENTRIES_MAX, readBytesMax } from "./stream-reads.ts";
import { ConsumerGroup, groupBy, type Pending } from "./support/consumer-group.ts";
import { greater, idKey, parseDistinctIds, parseId, parseInterval } from "./support/stream-id.ts";
import { entryReply, idReply } from "./support/stream.ts";
import { DECIDED } from "./support/concurrency-notes.ts";

/** XAUTOCLAIM examines this many pending entries for each one that it may claim. */
const ATTEMPTS_PER_CLAIM = 10;
const BAD_COUNT = "ERR COUNT must be > 0";

export const PENDING_COMMANDS: readonly DataCommand[] = [
  isolatedCommand(
    "write",
    "xack",
    -4,
    "Removes entries from the pending entries of a group.",
    acknowledge,
    { ...DECIDED, ...STEP_PER_ARGUMENT },
  ),
  isolatedCommand(
    "readonly",
    "xpending",
    -3,
    "Summarizes or lists the pending entries of a group.",
    list,
    {
      concurrencyNote:
        "An entry that two coordinators have delivered is listed for both consumers.",
    },
  ),
  isolatedCommand("write", "xclaim", -6, "Transfers pending entries to a consumer.", claimIds, {
    ...DECIDED,
    ...STEP_PER_ARGUMENT,
  }),
  isolatedCommand(
    "write",
    "xautoclaim",
    -6,
    "Scans for idle pending entries and claims them.",
    claimIdle,
    DECIDED,
  ),
];

function acknowledge(session: TransactionSession, args: CommandArgs): RespReply {
  const { stream, group } = ConsumerGroup.find(session, args[1]!, args[2]!);
  if (group === undefined) return 0;
  let count = 0;
  for (const id of parseDistinctIds(args.slice(3))) {
    const pending = [...group.pending(id, id)];
    // The ID names two entries, and the client may have processed either, so both are sent again.
    const isAmbiguous = pending.some(({ entry }) => entry !== pending[0]!.entry);
    for (const each of pending) {
      group.removePending(each);
      if (isAmbiguous) group.markUndelivered(each.entry);
    }
    if (pending.length > 0) count++;
  }
  stream.save();
  return count;
}

function list(session: TransactionSession, args: CommandArgs): RespReply {
  if (args.length === 3) return summarize(ConsumerGroup.open(session, args[1]!, args[2]!));
  if (args.length < 6 || args.length > 9) throw new RedisError(SYNTAX_ERROR);
  const hasIdle = parseOption(args[3]) === "IDLE";
  const idleMsMin = hasIdle ? parseInteger(args[4]) : 0;
  const [start, end, countArg, consumer] = args.slice(hasIdle ? 5 : 3);
  if (countArg === undefined) throw new RedisError(SYNTAX_ERROR);
  const count = Math.max(0, parseInteger(countArg));
  const [from, to] = parseInterval(start!, end);
  const group = ConsumerGroup.open(session, args[1]!, args[2]!);
  const limit = idleMsMin > 0 ? Infinity : count;
  const rows: RespReply[] = [];
  for (const each of consumer === undefined
    ? group.pending(from, to, limit)
    : group.pendingOf(bytesToBinary(consumer), from, to, limit)) {
    if (rows.length === count) return rows;
    if (idleMsOf(group, each) < idleMsMin) continue;
    rows.push([
      idReply(each.entry),
      binaryToBytes(each.consumer),
      idleMsOf(group, each),
      each.deliveries,
    ]);
  }
  return rows;
}

/** The delivery time may come from the clock of another node. */
function idleMsOf({ stream }: ConsumerGroup, { deliveredMs }: Pending): number {
  return Math.max(0, stream.wallMs() - deliveredMs);
}

function summarize(group: ConsumerGroup): RespReply {
  const [first] = group.pending(0n, ID_MAX, 1);
  if (first === undefined) return [0, null, null, new NullArray()];
  const [last] = group.pending(0n, ID_MAX, 1, true);
  const consumers: RespReply[] = [];
  for (const { name } of group.consumers()) {
    const count = group.pendingCount(name);
    if (count > 0) consumers.push([binaryToBytes(name), `${count}`]);
  }
  return [group.pendingCount(), idReply(first.entry), idReply(last!.entry), consumers];
}

/** Collects the results of XCLAIM and XAUTOCLAIM. */
class Claim {
  readonly claimed: RespReply[] = [];
  readonly deleted: RespReply[] = [];
  isIdOnly = false;
  deliveredMs: number;
  /** A negative value counts the claim as one more delivery. */
  deliveries = -1;
  readonly #consumer: string;
  readonly #idleMsMin: number;

  constructor(args: CommandArgs, wallMs: number) {
    this.deliveredMs = wallMs;
    this.#consumer = bytesToBinary(args[3]!);
    this.#idleMsMin = parseInteger(
      args[4],
      `ERR Invalid min-idle-time argument for ${parseOption(args[0])}`,
    );
  }

  /** `holders` has the entry once for each consumer, and `value` is undefined if it is deleted. */
  take(
    group: ConsumerGroup,
    entry: string,
    holders: readonly Pending[],
    value: Uint8Array | undefined,
  ): void {
    if (value !== undefined && holders.some((each) => idleMsOf(group, each) < this.#idleMsMin)) {
      return;
    }
    for (const each of holders) group.removePending(each);
    if (value === undefined) {
      const { maxDeletedId, trimmedId } = group.head;
      // Nothing has removed this entry, so a repair has yet to store it here.
      if (decodeId(entry) > greater(maxDeletedId, trimmedId)) group.markUndelivered(entry);
      this.deleted.push(idReply(entry));
      return;
    }
    const before = holders.length === 0 ? 1 : Math.max(...holders.map((each) => each.deliveries));
    const deliveries = this.deliveries >= 0 ? this.deliveries : before + (this.isIdOnly ? 0 : 1);
    group.putPending({
      entry,
      consumer: this.#consumer,
      deliveredMs: this.deliveredMs,
      deliveries,
    });
    this.claimed.push(this.isIdOnly ? idReply(entry) : entryReply([entry, value]));
  }

  save(group: ConsumerGroup): void {
    group.touch(this.#consumer, this.claimed.length > 0);
    group.stream.save();
  }
}

function claimIds(session: TransactionSession, args: CommandArgs): RespReply {
  const group = ConsumerGroup.open(session, args[1]!, args[2]!);
  const claim = new Claim(args, session.wallMs());
  const now = claim.deliveredMs;
  const ids: bigint[] = [];
  let [isForced, lastId] = [false, 0n];
  for (let at = 5; at < args.length; at++) {
    const id = at === 5 + ids.length ? matchId(bytesToBinary(args[at]!)) : undefined;
    const option = parseOption(args[at]);
    const hasValue = at + 1 < args.length;
    const number = () =>
      parseInteger(args[++at], `ERR Invalid ${option} option argument for XCLAIM`);
    if (id !== undefined) ids.push(id);
    else if (option === "FORCE") isForced = true;
    else if (option === "JUSTID") claim.isIdOnly = true;
    else if (option === "IDLE" && hasValue) claim.deliveredMs = now - number();
    else if (option === "TIME" && hasValue) claim.deliveredMs = number();
    else if (option === "RETRYCOUNT" && hasValue) claim.deliveries = number();
    else if (option === "LASTID" && hasValue) lastId = parseId(args[++at]!);
    else throw new RedisError(`ERR Unrecognized XCLAIM option '${textOf(args[at]!)}'`);
  }
  if (claim.deliveredMs < 0 || claim.deliveredMs > now) claim.deliveredMs = now;
  if (lastId > group.lastId) group.moveTo(lastId, group.entriesRead);
  const seen = new Set<string>();
  for (const id of ids) {
    if (seen.has(idKey(id))) group.stream.save();
    seen.add(idKey(id));
    const entries = group.stream.list(ENTRIES, idRange(ENTRIES, id, id));
    const values = new Map(entries.map(([name, value]) => [name, value]));
    const pending = groupBy([...group.pending(id, id)], String);
    if (isForced && pending.size === 0) for (const entry of values.keys()) pending.set(entry, []);
    for (const [entry, holders] of pending) claim.take(group, entry, holders, values.get(entry));
  }
  claim.save(group);
  return claim.claimed;
}

function claimIdle(session: TransactionSession, args: CommandArgs): RespReply {
  const claim = new Claim(args, session.wallMs());
  let [cursor] = parseInterval(args[5]!);
  let count = 100;
  for (let at = 6; at < args.length; at++) {
    if (parseChoice(args[at], ["COUNT", "JUSTID"]) === "JUSTID") claim.isIdOnly = true;
    else if (++at === args.length) throw new RedisError(SYNTAX_ERROR);
    else count = Number(parseLong(args[at], BAD_COUNT));
    if (count < 1 || count >= 2 ** 59) throw new RedisError(BAD_COUNT);
  }
  count = Math.min(count, READ_ENTRIES_MAX);
  const group = ConsumerGroup.open(session, args[1]!, args[2]!);
  let [attempts, bytes] = [count * ATTEMPTS_PER_CLAIM, 0];
  const pending = [...group.pending(cursor, ID_MAX, attempts + 1)];
  const byId = groupBy(pending, (entry) => idKey(decodeId(entry)));
  cursor = 0n;
  for (const some of byId.values()) {
    const id = decodeId(some[0]!.entry);
    // The limit may have cut off some holders of the last ID.
    const byEntry = groupBy(attempts < some.length ? [...group.pending(id, id)] : some, String);
    const values = group.stream.values(ENTRIES, [...byEntry.keys()]);
    const size = claim.isIdOnly
      ? 0
      : [...values.values()].reduce((sum, { length }) => sum + length, 0);
    const isLarge = bytes > 0 && bytes + size > readBytesMax(session);
    if (isLarge || attempts <= 0 || claim.claimed.length + claim.deleted.length >= count) {
      cursor = id;
      break;
    }
    for (const [entry, holders] of byEntry) claim.take(group, entry, holders, values.get(entry));
    bytes += size;
    attempts -= some.length;
    if (attempts < 0) cursor = id + 1n;
  }
  claim.save(group);
  return [formatId(cursor), claim.claimed, claim.deleted];
}
