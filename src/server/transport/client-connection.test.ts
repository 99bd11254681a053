import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter, EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { failed, type Outcome } from "../../core/protocol/outcomes.ts";
import { type BulkRequest, encodeBulk } from "../../core/wire/bulk-codec.ts";
import { FROM_NOW } from "../../core/journal/reads.ts";
import { encodeRouting } from "../../core/wire/routing-codec.ts";
import type { FrameSocket } from "../../net/tcp/frame-socket.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import { BufferBudget } from "../runtime/buffer-budget.ts";
import { nextSlice } from "../../net/time-slice.ts";
import { ClientConnection, type ClientConnectionDelegate } from "./client-connection.ts";

const OUTBOUND_BYTES_MAX = 65_536;

function connect(socket: object, delegate: object = {}): ClientConnection {
  const frames = {
    isOpen: true,
    outboundBytes: 0,
    writer: new ByteWriter(new Uint8Array(4_096)),
    reader: { bufferedBytes: 0 },
    closeWhenIdle: () => {},
    pause: () => {},
    ...socket,
  };
  const node = {
    limits: {
      clientInFlightMax: 64,
      clientOutboundBytesMax: OUTBOUND_BYTES_MAX,
      frameBytesMax: 4_096,
    },
    buffers: new BufferBudget(2 ** 30),
    layout: () => ({ epoch: 1 }),
    ...delegate,
  };
  return new ClientConnection(
    frames as unknown as FrameSocket,
    node as unknown as ClientConnectionDelegate,
  );
}

test("client connection: a slow reader loses query results before mutation results", () => {
  const counts = { needed: 1, answered: 1, stored: 1, hinted: 0, siblings: 0 };
  const outcome: Outcome = {
    kind: "result",
    result: Buffer.from("the result"),
    context: EMPTY_BYTES,
    receipt: { coordinator: "n0" as NodeId, epoch: 1, ...counts },
  };
  for (const [operation, outboundBytes, expected] of [
    ["query", 0, /the result/],
    ["query", OUTBOUND_BYTES_MAX, /not reading the responses/],
    ["mutate", OUTBOUND_BYTES_MAX, /the result/],
  ] as const) {
    const connection = connect({ outboundBytes });
    connection.onOutcome(1, outcome, operation);
    assert.match(Buffer.from(connection.frames.writer.bytes).toString("latin1"), expected);
  }
});

test("client connection: the mutation results for a slow reader are bounded too", () => {
  const counts = { needed: 1, answered: 1, stored: 1, hinted: 0, siblings: 0 };
  const receipt = { coordinator: "n0" as NodeId, epoch: 1, ...counts };
  const connection = connect({ outboundBytes: OUTBOUND_BYTES_MAX });
  const { writer } = connection.frames;
  const respond = (result: Uint8Array): string => {
    writer.reset();
    connection.onOutcome(
      1,
      { kind: "result", result, context: EMPTY_BYTES, receipt },
      "transaction",
    );
    return Buffer.from(writer.finish()).toString("latin1");
  };
  const large = Buffer.alloc(2_048, "large");
  for (let i = 0; i < OUTBOUND_BYTES_MAX / large.length; i++) assert.match(respond(large), /large/);
  assert.match(respond(large), /was executed, but its result was dropped/);
  assert.match(respond(Buffer.from("small")), /small/);
});

test("client connection: only the start of a feed counts toward the rate limit", async (t) => {
  // A connection that has used up its time slice defers its frames.
  await nextSlice();
  const now = performance.now();
  t.mock.method(performance, "now", () => now);
  let allowance = 1;
  let isRevoked = false;
  const access = {
    tokenName: "shop",
    checkPermission: () => (isRevoked ? failed("FORBIDDEN", "revoked") : undefined),
    checkRate: () => (allowance-- > 0 ? undefined : failed("OVERLOADED", "rate limit")),
  };
  const served: BulkRequester[] = [];
  const handleBulkRequest = (_: BulkRequest, requester: BulkRequester): void =>
    void served.push(requester);
  const connection = connect({ access }, { handleBulkRequest });
  const isServed = (after: number): boolean => {
    const writer = new ByteWriter(new Uint8Array(64));
    const query = { journal: "a", author: "", after, bytesMax: 1, prefix: "", leaseMs: 0 } as const;
    const rest = { id: 1, consumer: "", consumerTime: 0, waits: true };
    encodeBulk(writer, { kind: "journal-request", ...query, ...rest });
    const before = served.length;
    assert.ok(connection.onFrame(writer.bytes[4]!, writer.bytes, 5, writer.length));
    return served.length > before;
  };
  assert.deepEqual([FROM_NOW, FROM_NOW, 7, 7].map(isServed), [true, false, true, true]);
  assert.equal(served[1]!.tokenName, "shop");
  isRevoked = true;
  served[1]!.respond({ kind: "bulk-rejected", id: 1, reason: "busy", epoch: 1 });
  assert.match(Buffer.from(connection.frames.writer.bytes).toString("latin1"), /revoked/);
});

test("client connection: a relay request counts toward the rate limit", () => {
  const access = { checkRate: () => failed("OVERLOADED", "rate limit") };
  const reserveRelay = (): never => assert.fail("the relay was started");
  const connection = connect({ access, end: () => {} }, { reserveRelay });
  const writer = new ByteWriter(new Uint8Array(64));
  encodeRouting(writer, { kind: "relay-request", member: "n1" as NodeId });
  connection.onFrame(writer.bytes[4]!, writer.bytes, 5, writer.length);
  assert.match(Buffer.from(connection.frames.writer.bytes).toString("latin1"), /BUSY.*rate limit/s);
});
