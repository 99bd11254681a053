/** Requests for the native port: client requests, and bulk, admin and relay frames. */
import assert from "node:assert/strict";
import { ByteWriter, EMPTY_BYTES, ByteReader } from "#src/core/base/bytes.ts";
import { LAYOUT_REQUEST } from "#src/core/cluster/rebalance/messages.ts";
import { EPOCH_MAX } from "#src/core/model/causality/actor.ts";
import { contextOf } from "#src/core/model/causality/context.ts";
import { decodeRecord, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import {
  CausalRecord,
  compareDots,
  COUNT,
  type Dot,
  REGISTER,
} from "#src/core/model/causality/record.ts";
import { DATA_TYPES, type DataType, partPath } from "#src/core/model/crdt/data-type.ts";
import type { PartRange } from "#src/core/model/crdt/part-range.ts";
import { BUCKET_KINDS, CONFLICT_RULES, LIMIT_POLICIES } from "#src/core/model/buckets/catalogue.ts";
import { rowKeyOf } from "#src/core/model/keys/collection-row.ts";
import { bucketOf, chunkKeyOf, type Key, keyOf } from "#src/core/model/keys/key.ts";
import { NAMED_LEVELS } from "#src/core/model/buckets/level.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { STRATEGIES } from "#src/core/model/ring/placement/strategies.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import type { AtomicItem, AtomicCheck } from "#src/core/protocol/atomic-batch.ts";
import { forwardRequest } from "#src/core/protocol/messages.ts";
import { encodeRangeQuery, RANGE_END } from "#src/core/protocol/range.ts";
import {
  type ClientRequest,
  clientRequest,
  type Level,
  type OperationKind,
  type ClientRequestInit,
} from "#src/core/protocol/requests.ts";
import { encodeAdmin, encodeStatusRequest } from "#src/core/wire/admin.ts";
import { type BulkRequest, encodeBulk } from "#src/core/wire/bulk-codec.ts";
import { type ReceiverMessage, SUBJECT_KINDS } from "#src/core/stream/messages.ts";
import { FRAME_HEADER_BYTES, FRAME_KIND, FrameReader } from "#src/core/wire/frame.ts";
import { encodeHandshake } from "#src/core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import { encodeRouting } from "#src/core/wire/routing-codec.ts";
import { MERGE_SKETCH } from "#src/core/commands/bits.ts";
import type { Command, CommandCall, RedisCommand } from "#src/core/commands/command.ts";
import { SET_TTL } from "#src/core/commands/keys.ts";
import { JOB_COMMANDS } from "#src/core/commands/jobs.ts";
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { IMPORT_COUNTER } from "#src/core/commands/numbers.ts";
import { READ_RANGE, READ_RANK, READ_ROWS, RESTORE } from "#src/core/commands/parts.ts";
import { ALL_COMMANDS } from "#src/core/commands/table.ts";
import { writeBody, writeRequest } from "#src/core/wire/request-codec.ts";
import { readRequest } from "#src/core/wire/request-decoder.ts";
import { ADMIN_METHODS, type AdminMethod } from "#src/net/admin-methods.ts";
import { CLIENT, encodeFrame } from "../../support/raw-connection.ts";
import { bytesOf, type FieldValues } from "./field-values.ts";
import { dial, type FuzzedNode, type FuzzedPort, type RoundResult } from "./fuzzed-cluster.ts";
import { argumentsFor } from "./redis-requests.ts";

const TUPLE_KEYS = [["a"], ["a", 1], ["a", "b"], ["a", -Number.MAX_VALUE], ["\0", ""], [0, 0]].map(
  (tuple) => tupleKeyOf("default", tuple),
);
const LOCK_KEY = keyOf("locks", "k");
const ODD_KEYS = [
  ...TUPLE_KEYS,
  LOCK_KEY,
  keyOf("b".repeat(64), "\xff".repeat(4_096)),
  keyOf("default", "\0"),
  rowKeyOf(keyOf("default", "set2"), 1),
  chunkKeyOf(keyOf("default", "set2"), "\xff".repeat(16)),
];
const TRACEPARENT = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
const ONE = bytesOf("1");

/** The last context that a node returned for each key. A client cannot make a valid one. */
const contexts = new WeakMap<FuzzedNode, Map<Key, Uint8Array>>();

function keyFor(values: FieldValues): Key {
  if (values.isWrong() && values.flag()) return values.pick(ODD_KEYS);
  return `default/${values.keyName()}` as Key;
}

function inBucketOf(other: Key, key: Key): Key {
  return (bucketOf(other) + key.slice(bucketOf(key).length)) as Key;
}

function valueFor(values: FieldValues): Uint8Array {
  const text = values.text("1");
  return text === "1" ? ONE : bytesOf(text);
}

function typeFor(values: FieldValues): DataType | undefined {
  if (values.isWrong()) return values.pick(DATA_TYPES);
  return values.oneIn(16) ? undefined : values.subject.dataType;
}

function pathFor(values: FieldValues, index: number): string {
  if (values.isWrong() && values.flag()) return values.text("");
  const dataType = typeFor(values) ?? "text";
  if (dataType === "text") return "";
  return partPath(dataType, index > 8 ? `m${index}` : values.text());
}

function rangeFor(values: FieldValues): PartRange {
  const [reverse, offset] = [values.flag(), values.unsigned(0)];
  const limit = values.oneIn(4) ? Infinity : values.unsigned();
  const by = values.pick(["rank", "score", "name"]);
  if (by === "rank") {
    return { by, reverse, offset, limit, start: values.number(), stop: values.number() };
  }
  const bounds: Record<string, object> = {};
  for (const side of ["min", "max"]) {
    if (values.oneIn(3)) continue;
    const [isOpen, name] = [values.flag(), values.text()];
    if (by === "name") bounds[side] = { isOpen, name };
    else bounds[side] = { isOpen, score: values.number(), name: values.flag() ? name : undefined };
  }
  return { by, reverse, offset, limit, ...bounds };
}

/** The compiler checks that a table of this type has a generator for every kind. */
type Generators<Union extends { kind: string }, Argument> = {
  readonly [Kind in Union["kind"]]: (values: FieldValues, argument: Argument) => Union;
};

function nameFor(values: FieldValues, index: number): string {
  if (values.subject.dataType === "text") return values.text("");
  return index > 8 ? `m${index}` : values.text();
}

function timeFor(values: FieldValues, ordinary: number): number {
  return values.isWrong()
    ? values.number()
    : values.oneIn(4)
      ? Infinity
      : values.unsigned(ordinary);
}

function optionally<T>(draw: (values: FieldValues) => T): (values: FieldValues) => T | undefined {
  return (values) => (values.oneIn(4) ? draw(values) : undefined);
}

function historyFor(values: FieldValues): Uint8Array {
  return valueFor(values).subarray(0, 64);
}

/** Returns a field of a job, with a value that may have any type. */
function jobFieldsFor(values: FieldValues): Uint8Array {
  if (values.isWrong()) return valueFor(values);
  const name = values.pick([
    "state",
    "at",
    "claim",
    "isStarted",
    "merges",
    "priority",
    "successor",
  ]);
  const value = values.pick<unknown>([
    "running",
    "ready",
    true,
    null,
    { valueOf: 1 },
    values.number(),
  ]);
  return bytesOf(JSON.stringify({ [name]: value }));
}

const LARGE_LENGTHS = [1_000, 30_000, 30_000, 1_000_000];

/** Draws each field that the input of an internal command can have. */
const FIELDS: Record<string, (values: FieldValues, command: Command) => unknown> = {
  dataType: (values, command) => typeFor(values) ?? (ANY_TYPE.has(command) ? undefined : "text"),
  name: (values) => nameFor(values, 0),
  names: (values) => values.list((index) => nameFor(values, index), LARGE_LENGTHS),
  parts: (values) =>
    values.list((index) => [nameFor(values, index), valueFor(values)], LARGE_LENGTHS),
  range: rangeFor,
  from: (values, command) =>
    command === CLAIM || values.flag()
      ? values.pick(["first", "last"])
      : Math.min(values.unsigned(), 2 ** 53 - 3),
  mode: (values) => (values.oneIn(8) ? "replace" : values.pick(["put", "put-new"])),
  amount: (values) => values.number(),
  ttlMs: (values, command) =>
    command === SET_TTL || values.flag() ? timeFor(values, 2 ** 30) : undefined,
  expiresAtMs: (values, command) => {
    if (values.oneIn(4)) return timeFor(values, 2 ** 42);
    return command === RESTORE ? Infinity : undefined;
  },
  value: valueFor,
  total: valueFor,
  ifValue: optionally(valueFor),
  ifExists: optionally((values) => values.flag()),
  ifHistory: optionally(historyFor),
  history: optionally(historyFor),
  minId: (values) => BigInt(values.unsigned()) << 64n,
  group: (values) => bytesOf(values.text("g")),
  consumer: (values) => values.text("c"),
  id: (values, command) =>
    JOB_COMMANDS.includes(command) ? "job" : bytesOf(values.text(values.pick([">", "0"]))),
  entryId: optionally(() => "entry"),
  tenant: optionally((values) => values.unsigned()),
  delayMs: (values) => timeFor(values, 2 ** 30),
  at: optionally((values) => timeFor(values, 2 ** 42)),
  expected: (values) => (values.flag() ? bytesOf("{}") : jobFieldsFor(values)),
  change: jobFieldsFor,
};
for (const name of ["cursor", "count", "offset", "claimMs", "maxLength", "priority"]) {
  FIELDS[name] = (values) => values.unsigned();
}
for (const name of [
  "onlyExpires",
  "isDelivered",
  "isNoAck",
  "isCounter",
  "ifAbsent",
  "isRequired",
]) {
  FIELDS[name] = (values) => values.flag();
}

const ANY_TYPE = new Set<Command>([READ_RANGE, READ_RANK, READ_ROWS, SET_TTL]);
const INTERNAL_COMMANDS = ALL_COMMANDS.filter((command) => !isRedisCommand(command));

function isRedisCommand(command: Command): command is RedisCommand {
  return "arity" in command;
}

function inputFor(values: FieldValues, command: Command): unknown {
  if (isRedisCommand(command)) {
    return argumentsFor(values, command.name).slice(command.operandsAt).map(bytesOf);
  }
  if (command === MERGE_SKETCH) return valueFor(values);
  // The command's codec asks for its fields, so a new command is covered without a change here.
  const get = (_: object, name: string): unknown => {
    assert.ok(name in FIELDS, `add a generator for the field ${name} of ${command.name}`);
    return FIELDS[name]!(values, command);
  };
  return new Proxy({}, { get });
}

function callFor(values: FieldValues, operation: "query" | "mutate"): CommandCall {
  for (;;) {
    const command = values.pick(values.flag() ? INTERNAL_COMMANDS : ALL_COMMANDS);
    if ((command.effect === "read") !== (operation === "query") && !values.isWrong()) continue;
    // The commands that replace the key are rare, so that later requests still find its data.
    if (("replacement" in command || command === IMPORT_COUNTER) && !values.oneIn(8)) continue;
    return { command, input: inputFor(values, command) };
  }
}

/** A request carries its body as bytes, so that they can be corrupted. */
function encodeBody(init: ClientRequestInit): Uint8Array {
  const writer = new ByteWriter();
  writeBody(writer, clientRequest(init));
  return writer.finish();
}

const PAYLOADS: Record<OperationKind, (values: FieldValues, key: Key) => Uint8Array> = {
  get: (values) => (values.isOdd() ? valueFor(values) : EMPTY_BYTES),
  delete: (values) => (values.isOdd() ? valueFor(values) : EMPTY_BYTES),
  put: valueFor,
  // The native port rejects every program. The Redis port creates valid ones.
  transaction: valueFor,
  query: (values, key) => encodeBody({ operation: "query", key, body: callFor(values, "query") }),
  mutate: (values, key) =>
    encodeBody({ operation: "mutate", key, body: callFor(values, "mutate") }),
  range: (values) => {
    const [from, to] = [values.text(""), values.text(RANGE_END)];
    return encodeRangeQuery({ from, to, reverse: values.flag(), limit: values.unsigned(2) });
  },
  batch: (values, key) => {
    const keyAt = (index: number): Key => {
      if (index === 0 && !values.isWrong()) return key;
      return values.oneIn(4) ? values.pick(ODD_KEYS) : inBucketOf(key, values.pick(TUPLE_KEYS));
    };
    const items = values.list((index): AtomicItem => {
      const operation = values.pick(["put", "delete", "mutate"] as const);
      const isLarge = index > 0 && values.isLarge;
      const fields = {
        key: keyAt(index),
        context: values.isWrong() ? valueFor(values) : EMPTY_BYTES,
        ttlMs: operation === "put" ? values.unsigned(0) : values.bounded(0),
        value: isLarge || operation === "mutate" ? EMPTY_BYTES : PAYLOADS[operation](values, key),
      };
      if (operation !== "mutate") return { ...fields, operation };
      return { ...fields, operation, body: callFor(values, operation) };
    });
    const check = (index: number): AtomicCheck => ({
      key: keyAt(index),
      bounds: values.flag() ? { from: values.text(""), to: values.text(RANGE_END) } : undefined,
      version: { high: 0, low: values.flag() ? 0 : 1 },
    });
    const checks = values.flag() ? values.list(check) : [];
    const preview = values.oneIn(4) ? { key, query: callFor(values, "query") } : undefined;
    return encodeBody({ operation: "batch", key, body: { checks, items, preview } });
  },
};
const OPERATIONS = [
  ...Object.keys(PAYLOADS),
  ...Array<string>(6).fill("mutate"),
  ...Array<string>(4).fill("query"),
] as OperationKind[];

function levelFor(values: FieldValues): Level {
  if (!values.isWrong()) return "default";
  // The encoding adds the number of names to a count.
  return values.flag() ? values.pick(NAMED_LEVELS) : Math.min(values.unsigned(), 2 ** 53 - 16);
}

function contextFor(values: FieldValues, last: Uint8Array = EMPTY_BYTES): Uint8Array {
  if (values.oneIn(4)) return last;
  return values.isWrong() ? valueFor(values) : EMPTY_BYTES;
}

export const NATIVE_PORT: FuzzedPort<ClientRequest> = {
  name: "native",
  roundRequests: 512,
  draw(values, target) {
    const operation = values.pick(OPERATIONS);
    const needsTuple = operation === "range" || operation === "batch";
    const isPlain = operation === "get" || operation === "put" || operation === "delete";
    let key = needsTuple && !values.isWrong() ? values.pick(TUPLE_KEYS) : keyFor(values);
    if (isPlain && !values.oneIn(16)) key = values.flag() ? LOCK_KEY : values.pick(TUPLE_KEYS);
    if (values.oneIn(4)) key = inBucketOf(LOCK_KEY, key);
    const value = PAYLOADS[operation](values, key);
    return clientRequest({
      id: values.unsigned(),
      operation,
      key,
      value: values.isWrong() ? values.corrupt(value) : value,
      context: contextFor(values, contexts.get(target)?.get(key)),
      r: levelFor(values),
      w: levelFor(values),
      pr: levelFor(values),
      pw: levelFor(values),
      session: values.isWrong() && values.flag(),
      timeoutMs: values.bounded(0),
      ttlMs: operation === "put" ? values.unsigned(0) : values.bounded(0),
      forwarded: values.isWrong() && values.flag(),
      traceparent: values.isOdd() ? TRACEPARENT : "",
    });
  },
  describe(request) {
    const writer = new ByteWriter();
    writeRequest(writer, request);
    return readRequest(new ByteReader(writer.finish())) ?? request;
  },
  async send(requests, target) {
    const lastContexts = contexts.get(target) ?? new Map<Key, Uint8Array>();
    contexts.set(target, lastContexts);
    const writer = new ByteWriter(64 * 1024);
    // A small ID is replaced by one that identifies the request.
    for (const [index, request] of requests.entries()) {
      const id = request.id > 3 ? Math.max(request.id, requests.length) : index;
      encodeMessage(writer, forwardRequest({ ...request, id }));
    }
    let [handled, succeeded] = [0, 0];
    await exchange(target, writer.view(), (kind, bytes, start, end) => {
      if (kind !== FRAME_KIND.clientResponse) return true;
      const response = decodeMessage(kind, bytes, start, end);
      assert.ok(response?.kind === "forward-response", "a response cannot be decoded");
      const { id, outcome } = response;
      if (outcome.kind !== "failed") {
        succeeded++;
        if (id < requests.length) lastContexts.set(requests[id]!.key, outcome.context);
      }
      return ++handled < requests.length;
    });
    assert.equal(handled, requests.length, "the node closed the connection");
    return { handled, succeeded };
  },
};

/** Sends frames on a new connection, and reads until it closes or `onFrame` returns false. */
async function exchange(
  { node }: FuzzedNode,
  frames: Uint8Array,
  onFrame: Parameters<FrameReader["push"]>[1],
): Promise<void> {
  const socket = await dial(node.address);
  socket.write(encodeFrame((writer) => encodeHandshake(writer, CLIENT)));
  socket.write(frames);
  const reader = new FrameReader(2 ** 30);
  let wantsMore = true;
  try {
    for await (const chunk of socket) {
      reader.push(chunk as Buffer, (...frame) => (wantsMore = onFrame(...frame)));
      if (!wantsMore) return;
    }
  } catch (error) {
    if (error instanceof assert.AssertionError) throw error;
  }
}

/** Returns a record as a backup has it. Its dots may claim to be from the actors of stored rows. */
function recordFor(values: FieldValues, { node }: FuzzedNode, key: Key): Uint8Array {
  const row = node.host.row(key);
  const stored = row instanceof Uint8Array ? decodeRecord(row)?.context[0] : undefined;
  const other = { high: 1, low: 2, epoch: Math.min(values.unsigned(), EPOCH_MAX) };
  const { high, low, epoch } = (values.flag() ? stored : undefined) ?? other;
  const first = values.unsigned(1_000);
  const dots = values.list((index): Dot => {
    const n = first > 2 ** 40 ? first - index : first + index + 1;
    const head = values.pick(["", "\0".repeat(8), "\x7f".repeat(14), "\xff".repeat(20)]);
    const payload = bytesOf(head + values.text("1"));
    const kind = values.isWrong() ? values.random.integer(7) : values.pick([REGISTER, COUNT]);
    return { high, low, epoch, n, kind, path: pathFor(values, index), payload };
  });
  const distinct = [...new Set(dots)].sort(compareDots);
  const resets = distinct.slice(0, values.isOdd() ? 1 : 0).map((dot) => {
    return { ...dot, since: values.unsigned(), sum: values.number() };
  });
  const record = new CausalRecord(contextOf(distinct), values.oneIn(4) ? [] : distinct, resets);
  return encodeRecord(record).slice();
}

function partitionFields(values: FieldValues, { node }: FuzzedNode) {
  const epoch = values.bounded(node.layout().epoch);
  return { id: values.unsigned(), epoch, partition: values.bounded(values.random.integer(16)) };
}

function streamMessage(values: FieldValues): ReceiverMessage {
  const id = values.pick([1, 2, values.unsigned()]);
  const grant = { id, credit: values.unsigned(), blockBytes: values.pick([1, 2 ** 40]) };
  const subject = { subjectKind: values.pick(SUBJECT_KINDS), subject: bytesOf(values.text("")) };
  const stored = { storedCount: values.unsigned(), skippedCount: 0, skippedRows: [] };
  return values.pick<ReceiverMessage>([
    { kind: "stream-open", cursor: values.text(""), ...grant, ...subject },
    { kind: "stream-credit", senderId: 0, isProbe: values.flag(), ...grant, ...stored },
    { kind: "stream-close", id },
  ]);
}

const BULK_REQUESTS = Object.values({
  "rows-request": (values, target) => ({
    kind: "rows-request",
    ...partitionFields(values, target),
    message: streamMessage(values),
    isHinted: values.flag(),
    bucket: values.flag() ? values.text("default") : undefined,
  }),
  "keys-request": (values, target) => ({
    kind: "keys-request",
    ...partitionFields(values, target),
    isHinted: values.flag(),
    partitions: [0, 1].map(() => partitionFields(values, target).partition),
    withTuples: values.flag(),
    withValues: values.flag(),
    position: bytesOf(values.text("")),
    prefix: values.text(values.pick(["", "d", "default/", "default#/", keyFor(values)])),
    limit: values.pick([1, 10, 4_096]),
  }),
  "record-request": (values, target) => {
    return { kind: "record-request", ...partitionFields(values, target), key: keyFor(values) };
  },
  "merge-request": (values, target) => ({
    kind: "merge-request",
    ...partitionFields(values, target),
    records: values.list(() => {
      const key = values.oneIn(4)
        ? rowKeyOf(keyOf("default", values.keyName()), 1)
        : keyFor(values);
      return { key, record: values.isAdmin ? recordFor(values, target, key) : valueFor(values) };
    }),
  }),
  "pubsub-request": (values) => {
    const [id, from] = [values.unsigned(), values.unsigned()];
    return { kind: "pubsub-request", id, from };
  },
  "journal-request": (values) => ({
    kind: "journal-request",
    id: values.unsigned(),
    journal: values.pick(["*", "default", "other"]),
    author: "",
    after: values.unsigned(),
    bytesMax: values.unsigned(),
    prefix: values.isOdd() ? values.text("default/") : "",
    leaseMs: values.unsigned(1_000),
    consumer: values.pick(["", "mirror"]),
    consumerTime: values.unsigned(),
    knownStep: 0,
    waits: false,
  }),
  "index-request": (values) => ({
    kind: "index-request",
    id: values.unsigned(),
    epoch: values.unsigned(),
    bucket: "default",
    paths: [values.text("a")],
    from: values.text(""),
    to: values.text("\xff"),
    reverse: values.flag(),
    isLinearizable: values.flag(),
    limit: values.unsigned(20),
  }),
} satisfies Generators<BulkRequest, FuzzedNode>);

/** The parameters of the admin methods that have any. */
const ADMIN_PARAMS: Partial<Record<AdminMethod, (values: FieldValues, to: FuzzedNode) => object>> =
  {
    "events.list": (values) => ({ limit: values.number(), text: values.text("") }),
    "history.list": () => ({ span: "5m" }),
    "audit.report": (values) => ({
      action: values.pick(["clear", "backup"]),
      bucket: values.textNamed("bucket"),
      result: values.pick(["started", "failed"]),
      keys: values.number(),
    }),
    "hints.deliver": (values) => ({ target: values.textNamed("target") }),
    "hints.drop": (values) => ({ target: values.textNamed("target") }),
    "repair.status": (values) => ({ partition: values.number() }),
    "repair.compare": (values) => ({ partition: values.number() }),
    "repair.list": (values) => ({ partition: values.unsigned(), from: values.unsigned() }),
    "layout.revert": (values) => ({ changeId: values.unsigned() }),
    "access.read": (values) => ({ prefix: values.textNamed("prefix") }),
    "layout.await": (values) => ({ epoch: values.unsigned(1) }),
    "layout.change": (values, { node }) => {
      const members = values.isWrong() ? [] : node.layout().nodes;
      const added = values.list((index) => ({
        id: values.text(`a${index}`),
        address: "127.0.0.1:1",
      }));
      const nodes = [...members, ...added].map(({ id, address }) => ({
        id,
        address: values.isWrong() ? values.oddText() : address,
        weight: values.unsigned(100),
        zone: values.textNamed("zone"),
        region: values.isWrong() ? values.textNamed("region") : undefined,
        processes: values.isWrong() ? values.unsigned() : undefined,
      }));
      const target = {
        nodes,
        replicas: values.unsigned(2),
        regionReplicas: values.isWrong() ? { east: values.unsigned() } : undefined,
        strategy: values.pick(STRATEGIES),
        virtualNodes: values.isOdd() ? values.unsigned() : undefined,
        isForced: values.flag(),
      };
      const lost = values.isOdd() ? values.list(() => values.textNamed("node")) : undefined;
      return { baseEpoch: values.bounded(node.layout().epoch), target, lost };
    },
    "bucket.change": (values) => {
      const settings = Object.entries({
        kind: values.pick(BUCKET_KINDS),
        conflicts: values.pick(CONFLICT_RULES),
        group: values.flag() && "main",
        policy: values.pick(LIMIT_POLICIES),
        r: values.unsigned(),
        w: values.pick(NAMED_LEVELS),
        ttlMs: values.unsigned(),
        maxBytes: values.unsigned(),
        maxKeys: values.unsigned(),
      }).flatMap(([name, value]) =>
        values.oneIn(3) ? [[name, values.isOdd() ? null : value]] : [],
      );
      return { bucket: values.textNamed("bucket"), change: Object.fromEntries(settings) as object };
    },
    "layout.maintenance": (values) => ({ isOn: values.flag() }),
    "layout.standby": (values) => {
      const [id, address] = [values.textNamed("node"), values.text()];
      const place = { weight: values.unsigned(), zone: values.text() };
      return { node: { id, address, ...place }, freeBytes: values.unsigned() };
    },
    "bucket.await": (values) => {
      return { bucket: values.textNamed("bucket"), epoch: values.bounded(1) };
    },
    "clients.command": (values) => ({
      args: [
        "client",
        values.pick(["list", "unblock", "kill"]),
        ...values.list(() => values.text()),
      ],
      caller: values.unsigned(),
      after: values.unsigned(),
    }),
    "keyspace-events.change": (values) => ({ flags: values.text("g$lshzxetKE") }),
    "top.report": (values) => ({ keys: values.unsigned(), slowRequests: values.unsigned() }),
    "keys.count": (values) => ({
      keyspaces: values.list(() => values.text()),
      partitions: values.list(() => values.unsigned()),
    }),
    "subscribers.report": (values) => ({
      node: values.textNamed("node"),
      listener: values.text(),
      sequence: values.unsigned(),
      counts: values.list(() => [values.pick(["c", "p", "s"]) + values.text(), values.unsigned()]),
    }),
  };
const CHANGING_METHODS = /change|force|revert|pause/;

interface Frame {
  readonly message: unknown;
  readonly bytes: Uint8Array;
}

function frameOf<Message>(
  message: Message,
  encode: (writer: ByteWriter, message: Message) => void,
): Frame {
  return { message, bytes: encodeFrame((writer) => encode(writer, message)) };
}

function drawFrame(values: FieldValues, target: FuzzedNode): Frame {
  if (values.oneIn(8)) {
    const request = forwardRequest(NATIVE_PORT.draw(values, target));
    return frameOf(values.oneIn(4) ? LAYOUT_REQUEST : request, encodeMessage);
  }
  if (values.oneIn(32)) {
    const member = values.textNamed("node") as NodeId;
    return frameOf({ kind: "relay-request", member } as const, encodeRouting);
  }
  if (values.flag()) return frameOf(values.pick(BULK_REQUESTS)(values, target), encodeBulk);
  const drawn = values.pick(ADMIN_METHODS);
  const method = values.isAdmin || !CHANGING_METHODS.test(drawn) ? drawn : "repair.list";
  const params = JSON.stringify(ADMIN_PARAMS[method]?.(values, target) ?? {});
  const json = values.isWrong() ? values.oddText() : params;
  return frameOf({ id: values.unsigned(), method, json }, (writer, admin) => {
    encodeAdmin(writer, "adminRequest", admin);
  });
}

/**
 * Frames that may be malformed, so that the node closes the connection. Each one therefore has its
 * own. A status request follows it, whose response shows that the node has processed the frame.
 */
export const FRAME_PORT: FuzzedPort<Frame> = {
  name: "native frames",
  roundRequests: 32,
  draw(values, target) {
    const { message, bytes } = drawFrame(values, target);
    if (!values.isWrong()) return { message, bytes };
    const head = bytes.subarray(0, FRAME_HEADER_BYTES);
    const frame = Buffer.concat([head, values.corrupt(bytes.subarray(FRAME_HEADER_BYTES))]);
    frame.writeUInt32BE(frame.length - 4);
    return { message: { corrupted: message, frame }, bytes: frame };
  },
  describe: ({ message }) => message,
  async send(frames, target): Promise<RoundResult> {
    let succeeded = 0;
    const send = async ({ bytes }: Frame): Promise<void> => {
      await exchange(target, Buffer.concat([bytes, encodeFrame(encodeStatusRequest)]), (kind) => {
        if (kind === FRAME_KIND.statusResponse) succeeded++;
        return kind !== FRAME_KIND.statusResponse && kind !== FRAME_KIND.relayAccepted;
      });
    };
    await Promise.all(frames.map(send));
    return { handled: frames.length, succeeded };
  },
};
