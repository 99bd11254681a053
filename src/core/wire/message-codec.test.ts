import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { LAYOUT_REQUEST, layoutResponse } from "../cluster/rebalance/messages.ts";
import { createEntry } from "../model/causality/context.ts";
import { type Key, keyOf } from "../model/keys/key.ts";
import { Layout, LAYOUT_NODES_MAX, REPLICAS_MAX, WEIGHT_MAX } from "../model/ring/layout.ts";
import { type NodeId, nodeId } from "../model/node-id.ts";
import type { Message } from "../node/messages.ts";
import { NO_WAITS } from "../protocol/request-timing.ts";
import * as messages from "../protocol/messages.ts";
import { FAILURE_CODES, failed, type Outcome } from "../protocol/outcomes.ts";
import { type Level, clientRequest } from "../protocol/requests.ts";
import { FRAME_KIND, FRAME_OVERHEAD_BYTES, FrameReader } from "./frame.ts";
import { decodeMessage, encodeMessage, encodeWriteHead } from "./message-codec.ts";
import { PEER_MESSAGES } from "./peer-messages.ts";
import { SIBLINGS_MAX } from "../protocol/outcomes.ts";
import { DETAIL_BYTES_MAX } from "../protocol/outcome-codec.ts";

const NAME_CHARACTERS = Array.from("ABCXYZabcxyz0189._-");

const integer: fc.Arbitrary<number> = fc.oneof(
  fc.maxSafeNat(),
  fc.nat({ max: 300 }),
  fc.constantFrom(
    0,
    1,
    127,
    128,
    2 ** 31 - 1,
    2 ** 31,
    2 ** 32 - 1,
    2 ** 32,
    Number.MAX_SAFE_INTEGER,
  ),
);
const name: fc.Arbitrary<string> = fc.string({
  unit: fc.constantFrom(...NAME_CHARACTERS),
  minLength: 1,
  maxLength: 64,
});
const node: fc.Arbitrary<NodeId> = name.map(nodeId);
const bytes: fc.Arbitrary<Uint8Array> = fc.uint8Array({ maxLength: 300 });
const userKey: fc.Arbitrary<string> = fc
  .uint8Array({ minLength: 1, maxLength: 4096 })
  .map((key) => Buffer.from(key).toString("latin1"));
const key: fc.Arbitrary<Key> = fc.tuple(name, userKey).map(([bucket, rest]) => keyOf(bucket, rest));
const rows = fc.uniqueArray(fc.record({ key, delta: bytes }, { noNullPrototype: true }), {
  minLength: 1,
  maxLength: 3,
  selector: (row) => row.key,
});
const u32: fc.Arbitrary<number> = fc.nat({ max: 0xffff_ffff });
const level: fc.Arbitrary<Level> = fc.oneof(
  fc.constantFrom<Level>(
    "default",
    "one",
    "quorum",
    "all",
    "local-one",
    "local-quorum",
    "each-quorum",
  ),
  fc.nat({ max: 1_000 }),
);
const text: fc.Arbitrary<string> = fc.string({ unit: "binary", maxLength: DETAIL_BYTES_MAX / 4 });
const mask = fc.integer({ min: 0, max: 0xffff });
const receipt = fc.record(
  {
    coordinator: node,
    epoch: integer,
    needed: integer,
    answered: integer,
    stored: mask,
    hinted: mask,
    siblings: integer,
  },
  { noNullPrototype: true },
);
const sibling = fc.record({ value: bytes, writtenMs: integer }, { noNullPrototype: true });

const outcome: fc.Arbitrary<Outcome> = fc.oneof(
  fc
    .tuple(fc.array(sibling, { maxLength: 5 }), bytes, receipt)
    .map(([siblings, context, r]): Outcome => ({ kind: "found", siblings, context, receipt: r })),
  fc
    .tuple(bytes, receipt)
    .map(([context, r]): Outcome => ({ kind: "not-found", context, receipt: r })),
  fc
    .tuple(bytes, receipt)
    .map(([context, r]): Outcome => ({ kind: "stored", context, receipt: r })),
  fc
    .tuple(fc.boolean(), bytes, receipt)
    .map(([existed, context, r]): Outcome => ({ kind: "deleted", existed, context, receipt: r })),
  fc
    .tuple(fc.constantFrom(...FAILURE_CODES), text, integer, integer, integer, bytes)
    .map(([code, detail, needed, got, retryAfterMs, context]) =>
      failed(code, detail, { needed, got, retryAfterMs, context }),
    ),
);

const request = fc
  .record({
    id: integer,
    operation: fc.constantFrom("get" as const, "put" as const, "delete" as const),
    key,
    value: bytes,
    context: bytes,
    isOrdered: fc.boolean(),
    isUnconfirmed: fc.boolean(),
    isShared: fc.boolean(),
    statedKind: fc.constantFrom(undefined, "dynamo" as const, "linearizable" as const),
    r: level,
    w: level,
    pr: level,
    pw: level,
    timeoutMs: integer,
    session: fc.boolean(),
    ttlMs: integer,
    forwarded: fc.boolean(),
  })
  .filter(({ operation, isShared }) => !isShared || operation !== "delete")
  .map(clientRequest);

const layout: fc.Arbitrary<Layout> = fc
  .record({
    epoch: integer.map((epoch) => Math.max(1, epoch)),
    clusterId: name,
    strategy: name,
    replicas: fc.integer({ min: 1, max: REPLICAS_MAX }),
    partitionCount: fc.constantFrom(16, 64, 256),
    ids: fc.uniqueArray(node, { minLength: 1, maxLength: 20 }),
    address: fc.string({
      unit: fc.constantFrom("a", "0", ":", "[", "~", "!"),
      minLength: 1,
      maxLength: 255,
    }),
    weight: fc.integer({ min: 1, max: WEIGHT_MAX }),
    zone: fc.oneof(name, fc.constant("")),
    shift: fc.nat({ max: 20 }),
  })
  .map(({ ids, address, weight, zone, shift, ...rest }) => {
    const nodes = ids.toSorted().map((id) => ({ id, address, weight, zone }));
    const width = Math.min(rest.replicas, nodes.length);
    const ownerIndexes = Uint16Array.from(
      { length: rest.partitionCount * width },
      (_, entry) => (Math.floor(entry / width) + shift + (entry % width)) % nodes.length,
    );
    return new Layout({ ...rest, nodes, ownerIndexes });
  });

const BY_KIND: Readonly<Record<string, fc.Arbitrary<Message>>> = {
  write: fc
    .tuple(integer, integer, integer, integer, rows)
    .map(([id, epoch, gcEpoch, remainingMs, [first, ...more]]) =>
      messages.write(id, epoch, gcEpoch, remainingMs, first!.key, first!.delta, more),
    ),
  writeAck: integer.map(messages.writeAck),
  "conflict-ack": fc
    .tuple(integer, fc.integer({ min: 1 }))
    .map(([id, n]) => messages.conflictAck(id, [createEntry({ high: 1, low: 2, epoch: 3 }, n)])),
  read: fc
    .tuple(integer, integer, integer, key, fc.record({ high: u32, low: u32 }))
    .map((args) => messages.read(...args)),
  digestMatch: integer.map(messages.digestMatch),
  readResponse: fc
    .tuple(integer, bytes, fc.boolean())
    .map((args) => messages.readResponse(...args)),
  rejected: fc
    .tuple(integer, fc.constantFrom(...messages.REJECT_REASONS), integer)
    .map((args) => messages.rejected(...args)),
  "read-repair": fc.tuple(integer, integer, key, bytes).map((args) => messages.readRepair(...args)),
  ping: integer.map(messages.ping),
  pong: integer.map(messages.pong),
  clientRequest: request.map((each) => messages.forwardRequest(each)),
  requestWithDigest: fc
    .tuple(
      request,
      fc.record({ epoch: integer, high: fc.nat(), low: fc.nat() }, { noNullPrototype: true }),
    )
    .map((args) => messages.forwardRequest(...args)),
  clientResponse: fc.tuple(integer, outcome).map((args) => messages.forwardResponse(...args)),
  "slow-node": integer.map(messages.slowNodeMessage),
  "disk-health": fc.tuple(integer, fc.boolean()).map((args) => messages.diskHealthMessage(...args)),
  condition: fc.record(
    { kind: fc.constant("condition"), id: integer, isRequest: fc.boolean(), json: fc.uint8Array() },
    { noNullPrototype: true },
  ),
  layoutRequest: fc.constant(LAYOUT_REQUEST),
  layoutResponse: layout.map(layoutResponse),
};

/** Encodes the messages into one stream, splits it at `cutAt`, and decodes it. */
function overTheWire(sent: readonly Message[], cutAt: number): Message[] {
  const writer = new ByteWriter(8);
  for (const message of sent) encodeMessage(writer, message);
  const received: Message[] = [];
  const reader = new FrameReader(FRAME_OVERHEAD_BYTES);
  const stream = writer.finish();
  for (const piece of [stream.subarray(0, cutAt), stream.subarray(cutAt)]) {
    const problem = reader.push(piece, (kind, body, start, end) => {
      const message = decodeMessage(kind, body, start, end);
      assert.ok(message !== undefined, `malformed frame of kind ${kind}`);
      received.push(message);
      return true;
    });
    assert.equal(problem, undefined);
  }
  return received;
}

function roundTrip(message: Message): Message {
  return overTheWire([message], 0)[0]!;
}

/** Returns the body of the message's frame. */
function bodyOf(message: Message): Uint8Array {
  const writer = new ByteWriter();
  encodeMessage(writer, message);
  return writer.finish().subarray(5);
}

const KEY = keyOf("b", "k");

for (const [kind, arbitrary] of Object.entries(BY_KIND)) {
  test(`message codec: round-trips ${kind}`, async () => {
    await fc.assert(
      fc.property(fc.array(arbitrary, { maxLength: 3 }), fc.nat({ max: 500 }), (sent, cutAt) => {
        assert.deepEqual(overTheWire(sent, cutAt), sent);
      }),
      { numRuns: 300 },
    );
  });
}

const FRAME_KINDS: Record<string, number> = { ...FRAME_KIND, ...PEER_MESSAGES.codes() };

/**
 * The other kinds end in a variable-length field, so truncating them yields another valid message.
 */
for (const kind of [
  "writeAck",
  "read",
  "digestMatch",
  "rejected",
  "ping",
  "pong",
  "clientResponse",
  "layoutRequest",
  "layoutResponse",
] as const) {
  test(`message codec: rejects a truncated or extended ${kind}`, async () => {
    await fc.assert(
      fc.property(BY_KIND[kind]!, fc.nat(), (message, cut) => {
        const body = bodyOf(message);
        const longer = Uint8Array.from([...body, cut & 0xff]);
        const wireKind = FRAME_KINDS[kind]!;
        assert.equal(decodeMessage(wireKind, longer, 0, longer.length), undefined);
        if (body.length === 0) return;
        assert.equal(decodeMessage(wireKind, body, 0, cut % body.length), undefined);
      }),
      { numRuns: 200 },
    );
  });
}

test("message codec: a decoded layout has the same fingerprint and owners", async () => {
  await fc.assert(
    fc.property(layout, (sent) => {
      const received = roundTrip(layoutResponse(sent));
      assert.ok(received.kind === "layout-response");
      assert.equal(received.layout.fingerprint(), sent.fingerprint());
      assert.deepEqual(received.layout.owners(7), sent.owners(7));
    }),
    { numRuns: 50 },
  );
});

test("message codec: the largest layout takes less than 1 MiB", () => {
  const pad = (index: number): string => String(index).padStart(4, "0");
  const nodes = Array.from({ length: LAYOUT_NODES_MAX }, (_, index) => ({
    id: nodeId(`${"n".repeat(60)}${pad(index)}`),
    address: "a".repeat(255),
    weight: WEIGHT_MAX,
    zone: "z".repeat(64),
  }));
  const partitionCount = 16_384;
  const ownerIndexes = Uint16Array.from(
    { length: partitionCount * REPLICAS_MAX },
    (_, entry) => entry % LAYOUT_NODES_MAX,
  );
  const data = { epoch: 2 ** 40, clusterId: "c".repeat(64), strategy: "s".repeat(64) };
  const largest = new Layout({
    ...data,
    replicas: REPLICAS_MAX,
    partitionCount,
    nodes,
    ownerIndexes,
  });
  assert.ok(bodyOf(layoutResponse(largest)).length < 1024 * 1024);
  const received = roundTrip(layoutResponse(largest));
  assert.ok(received.kind === "layout-response");
  assert.equal(received.layout.fingerprint(), largest.fingerprint());
});

test("message codec: rounds durations up, so that a fraction never becomes the default timeout", () => {
  const sent = messages.forwardRequest(
    clientRequest({ operation: "get", key: KEY, timeoutMs: 0.2 }),
  );
  const received = roundTrip(sent);
  assert.ok(received.kind === "forward-request");
  assert.equal(received.request.timeoutMs, 1);
  const write = roundTrip(messages.write(1, 1, 0, 2.5, KEY, EMPTY_BYTES));
  assert.ok(write.kind === "write");
  assert.equal(write.remainingMs, 3);
});

test("message codec: does not send wall-clock time", () => {
  const received = roundTrip(
    messages.forwardRequest(
      clientRequest({ operation: "get", key: KEY, wallMs: 1_790_000_000_000 }),
    ),
  );
  assert.ok(received.kind === "forward-request");
  assert.equal(received.request.wallMs, 0);
});

test("message codec: a response to a forwarder keeps its timing, in microseconds", () => {
  const parts = { queueMs: 0.001, scriptMs: 2, diskMs: 3.5, replicaMs: 600_000, forwardMs: 5 };
  for (const more of [{}, { holdMs: 7 }, { scopes: 3, prepareMs: 6, holdMs: 7 }]) {
    const timing = { ...NO_WAITS, ...parts, replicas: [nodeId("n1"), nodeId("n2")], ...more };
    const response = messages.forwardResponse(1, failed("OVERLOADED", "busy"), timing);
    assert.deepEqual(roundTrip(response), response);
  }
});

test("message codec: truncates a long failure detail at a character boundary", () => {
  const received = roundTrip(
    messages.forwardResponse(1, failed("OVERLOADED", `a${"é".repeat(2_000)}`)),
  );
  assert.ok(received.kind === "forward-response" && received.outcome.kind === "failed");
  assert.equal(received.outcome.detail, `a${"é".repeat((DETAIL_BYTES_MAX - 2) / 2)}`);
});

test("message codec: throws on a consistency level that cannot be encoded", () => {
  for (const wrong of [-1, -4, 1.5, Number.NaN, Infinity]) {
    const message = messages.forwardRequest(
      clientRequest({ operation: "get", key: KEY, r: wrong }),
    );
    assert.throws(() => encodeMessage(new ByteWriter(), message), /invalid consistency level/);
  }
});

test("message codec: throws when encoding hello or goodbye", () => {
  for (const message of [messages.hello(1, 1, 0), messages.GOODBYE]) {
    assert.throws(() => encodeMessage(new ByteWriter(), message), /is not a frame/);
  }
});

test("message codec: does not decode other frame kinds", () => {
  const known = new Set<number>(Object.keys(BY_KIND).map((kind) => FRAME_KINDS[kind]!));
  for (let kind = 0; kind < 256; kind++) {
    if (known.has(kind)) continue;
    assert.equal(decodeMessage(kind, EMPTY_BYTES, 0, 0), undefined);
    assert.equal(decodeMessage(kind, new Uint8Array(8), 0, 8), undefined);
  }
});

test("message codec: decoded byte fields are views of the frame", () => {
  const body = bodyOf(messages.write(1, 1, 0, 1, KEY, Uint8Array.of(1, 2, 3)));
  const message = decodeMessage(FRAME_KIND.write, body, 0, body.length);
  assert.ok(message?.kind === "write");
  assert.equal(message.delta.buffer, body.buffer);
});

test("message codec: the head of a write and its delta make up the whole frame", () => {
  const message = messages.write(1, 1, 2, 1, KEY, new Uint8Array(300));
  const whole = new ByteWriter();
  encodeMessage(whole, message);
  const split = new ByteWriter();
  encodeWriteHead(split, message);
  split.raw(message.delta);
  assert.deepEqual(split.finish(), whole.finish());
});

test("message codec: rejects a write that names a key twice", () => {
  const more = [{ key: KEY, delta: EMPTY_BYTES }];
  const body = bodyOf(messages.write(1, 1, 0, 1, KEY, EMPTY_BYTES, more));
  assert.equal(decodeMessage(FRAME_KIND.write, body, 0, body.length), undefined);
});

test("message codec: rejects an impossible sibling count", () => {
  const receiptOf = {
    coordinator: nodeId("n"),
    epoch: 1,
    needed: 1,
    answered: 1,
    stored: 1,
    hinted: 0,
    siblings: 1,
  };
  const none: Outcome = { kind: "found", siblings: [], context: EMPTY_BYTES, receipt: receiptOf };
  const head = bodyOf(messages.forwardResponse(1, none)).slice(0, -1);
  for (const count of [1, 3, SIBLINGS_MAX + 1, 2 ** 31, Number.MAX_SAFE_INTEGER]) {
    const writer = new ByteWriter();
    writer.raw(head);
    writer.varint(count);
    writer.raw(Uint8Array.of(0));
    const body = writer.finish();
    assert.equal(decodeMessage(FRAME_KIND.clientResponse, body, 0, body.length), undefined);
  }
  const writer = new ByteWriter();
  writer.raw(head);
  writer.varint(SIBLINGS_MAX + 1);
  writer.raw(new Uint8Array(2 * (SIBLINGS_MAX + 1)));
  assert.equal(decodeMessage(FRAME_KIND.clientResponse, writer.bytes, 0, writer.length), undefined);
});
