import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../base/bytes.ts";
import { nodeId } from "../model/node-id.ts";
import {
  decodeStatusRequest,
  decodeStatusResponse,
  encodeStatusResponse,
  STATUS_BYTES_MAX,
} from "./admin.ts";
import { FRAME_OVERHEAD_BYTES, HANDSHAKE_FRAME_BYTES_MAX } from "./frame.ts";
import type { HandshakeMessage } from "./handshake.ts";
import { checkHandshake, commonProtocol, decodeHandshake, encodeHandshake } from "./handshake.ts";
import { handshakeProblem } from "./handshake.ts";
import type { ConnectionRejection } from "./rejection.ts";
import { decodeRejection, encodeRejection, REJECTION_MESSAGE_BYTES_MAX } from "./rejection.ts";

const N1: HandshakeMessage = {
  protocolMin: 1,
  protocolMax: 1,
  role: "node",
  clusterId: "red",
  nodeId: nodeId("n1"),
  generation: 3,
  layoutEpoch: 7,
  layoutFingerprint: "00ff",
  address: "a:1",
  gcEpoch: 0,
  formatVersion: 1,
  formatMax: 1,
  clock: { clockMs: 300, agreedMs: 5 },
};
const N2: HandshakeMessage = { ...N1, nodeId: nodeId("n2"), generation: 9, address: "b:2" };
const CLIENT: HandshakeMessage = {
  protocolMin: 1,
  protocolMax: 1,
  role: "client",
  clusterId: "",
  nodeId: "",
  generation: 0,
  layoutEpoch: 0,
  layoutFingerprint: "",
  address: "",
  gcEpoch: 0,
  formatVersion: 0,
  formatMax: 0,
  clock: { clockMs: 0, agreedMs: 0 },
};

function bodyOf(encode: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  encode(writer);
  return writer.finish().subarray(5);
}

function handshakeBody(handshake: HandshakeMessage): Uint8Array {
  return bodyOf((writer) => encodeHandshake(writer, handshake));
}

function decoded(body: Uint8Array): HandshakeMessage | undefined {
  return decodeHandshake(body, 0, body.length);
}

test("handshake: round-trips and ignores trailing fields of later versions", () => {
  for (const handshake of [N1, CLIENT, { ...CLIENT, clusterId: "red" }]) {
    const body = handshakeBody(handshake);
    assert.deepEqual(decoded(body), handshake);
    assert.deepEqual(decoded(Uint8Array.from([...body, 1, 2, 3])), handshake);
    for (let length = 0; length < body.length; length++) {
      assert.equal(decoded(body.subarray(0, length)), undefined);
    }
  }
});

test("handshake: the longest handshake and rejection fit within the initial frame limit", () => {
  const long = "n".repeat(64);
  const handshake = {
    ...N1,
    clusterId: long,
    nodeId: nodeId(long),
    generation: Number.MAX_SAFE_INTEGER,
    layoutEpoch: Number.MAX_SAFE_INTEGER,
    layoutFingerprint: long,
    address: "a".repeat(255),
    gcEpoch: 0,
  };
  assert.ok(handshakeBody(handshake).length < HANDSHAKE_FRAME_BYTES_MAX);
  const rejection = checkHandshake(handshake, handshake);
  assert.ok(rejection !== undefined && rejection.message.length < REJECTION_MESSAGE_BYTES_MAX);
  const longest = { code: long, message: "m".repeat(REJECTION_MESSAGE_BYTES_MAX) };
  assert.ok(
    bodyOf((writer) => encodeRejection(writer, longest)).length < HANDSHAKE_FRAME_BYTES_MAX,
  );
});

test("handshake: an invalid handshake is neither encoded nor decoded", () => {
  const wrong: readonly HandshakeMessage[] = [
    { ...N1, protocolMin: 0 },
    { ...N1, protocolMin: 2, protocolMax: 1 },
    { ...N1, clusterId: "" },
    { ...N1, clusterId: "re d" },
    { ...N1, nodeId: "" },
    { ...N1, address: "" },
    { ...N1, address: "a b" },
    { ...N1, address: "\u001b[2J" },
    { ...N1, layoutFingerprint: "\n" },
    { ...CLIENT, nodeId: nodeId("n1") },
  ];
  for (const handshake of wrong) {
    assert.notEqual(handshakeProblem(handshake), undefined);
    assert.throws(() => handshakeBody(handshake));
  }
  const body = handshakeBody(N1);
  const magic = body.slice();
  magic[0] = 0x67;
  assert.equal(decoded(magic), undefined);
  const role = body.slice();
  role[8] = 3;
  assert.equal(decoded(role), undefined);
  const asClient = body.slice();
  asClient[8] = 1;
  assert.equal(decoded(asClient), undefined, "a client has no node id");
});

test("handshake: accepts two nodes of one cluster even if their layout epochs differ", () => {
  assert.equal(checkHandshake(N1, N2), undefined);
  assert.equal(checkHandshake(N1, { ...N2, layoutEpoch: 8, layoutFingerprint: "11" }), undefined);
  const without = { ...N2, layoutEpoch: 0, layoutFingerprint: "" };
  assert.equal(checkHandshake(N1, without), undefined);
});

test("handshake: rejects a node that has no cluster yet with UNFOUNDED", () => {
  const unbootstrapped = { ...N2, generation: 0, layoutEpoch: 0, layoutFingerprint: "" };
  for (const other of [
    N1,
    { ...N1, role: "probe" } as const,
    { ...N1, ...unbootstrapped, nodeId: N1.nodeId },
  ]) {
    assert.equal(checkHandshake(other, unbootstrapped)?.code, "UNFOUNDED");
    assert.equal(checkHandshake(unbootstrapped, other)?.code, "UNFOUNDED");
  }
  assert.equal(checkHandshake(CLIENT, unbootstrapped), undefined);
});

test("handshake: checks a probe like a node, and detects a probe of the node itself", () => {
  const probe: HandshakeMessage = { ...N1, role: "probe" };
  assert.deepEqual(decoded(handshakeBody(probe)), probe);
  assert.throws(() => handshakeBody({ ...probe, nodeId: "" }));
  assert.equal(checkHandshake(probe, N2), undefined);
  assert.equal(checkHandshake(N2, probe), undefined);
  assert.equal(checkHandshake(probe, { ...N2, clusterId: "blue" })?.code, "WRONG_CLUSTER");
  assert.equal(checkHandshake(probe, { ...N2, layoutFingerprint: "00fe" })?.code, "LAYOUT_DIFFERS");
  const self = { code: "SELF", message: "n1 connected to itself at a:1" };
  assert.deepEqual(checkHandshake(probe, N1), self);
  assert.deepEqual(checkHandshake(N1, probe), self);
  for (const other of [{ generation: 4 }, { address: "b:2" }]) {
    assert.equal(checkHandshake(probe, { ...N1, ...other })?.code, "SAME_NODE");
  }
  assert.deepEqual(checkHandshake(N1, N1), self);
  assert.deepEqual(checkHandshake(probe, { ...N1, generation: 0 }), self);
  assert.equal(checkHandshake(probe, { ...N1, generation: 0, address: "b:2" })?.code, "SAME_NODE");
});

test("handshake: a client may omit the cluster id and have any layout", () => {
  assert.equal(checkHandshake(N1, CLIENT), undefined);
  assert.equal(checkHandshake(CLIENT, N1), undefined);
  const stale = { ...CLIENT, clusterId: "red", layoutEpoch: 7, layoutFingerprint: "11" };
  assert.equal(checkHandshake(N1, stale), undefined);
});

test("handshake: a rejection has a code and reports the values of both sides", () => {
  const cases: readonly (readonly [HandshakeMessage, ConnectionRejection])[] = [
    [
      { ...N2, clusterId: "blue" },
      { code: "WRONG_CLUSTER", message: "n1 is in cluster red, but n2 is in blue" },
    ],
    [
      { ...CLIENT, clusterId: "blue" },
      { code: "WRONG_CLUSTER", message: "n1 is in cluster red, but the client is in blue" },
    ],
    [
      { ...N2, protocolMin: 2, protocolMax: 3 },
      {
        code: "WRONG_VERSION",
        message: "n1 supports protocol 1 to 1, but n2 supports 2 to 3; upgrade n1",
      },
    ],
    [
      { ...N2, formatVersion: 2, formatMax: 2 },
      {
        code: "WRONG_VERSION",
        message:
          "the cluster uses format version 2, but n1 supports only up to 1; upgrade n1 to the " +
          "release of the other nodes",
      },
    ],
    [
      { ...N2, nodeId: N1.nodeId },
      {
        code: "SAME_NODE",
        message: "two nodes have the id n1: generation 3 at a:1 and generation 9 at b:2",
      },
    ],
    [
      { ...N2, layoutFingerprint: "00fe" },
      { code: "LAYOUT_DIFFERS", message: "the layouts of epoch 7 differ: 00ff at n1, 00fe at n2" },
    ],
  ];
  for (const [remote, rejection] of cases) {
    assert.deepEqual(checkHandshake(N1, remote), rejection);
    assert.equal(checkHandshake(remote, N1)?.code, rejection.code);
  }
});

test("handshake: both sides choose the highest common protocol version", () => {
  const withProtocols = (protocolMin: number, protocolMax: number): HandshakeMessage => ({
    ...N1,
    protocolMin,
    protocolMax,
  });
  for (const [local, remote, common] of [
    [withProtocols(1, 1), withProtocols(1, 1), 1],
    [withProtocols(1, 3), withProtocols(2, 5), 3],
    [withProtocols(1, 4), withProtocols(2, 3), 3],
    [withProtocols(1, 1), withProtocols(2, 2), undefined],
  ] as const) {
    assert.equal(commonProtocol(local, remote), common);
    assert.equal(commonProtocol(remote, local), common);
  }
});

test("rejection: round-trips, truncates a long message and ignores trailing fields", () => {
  const sent = { code: "A_CODE_OF_TOMORROW", message: "so it is: é" };
  const body = bodyOf((writer) => encodeRejection(writer, sent));
  assert.deepEqual(decodeRejection(body, 0, body.length), sent);
  const longer = Uint8Array.from([...body, 9]);
  assert.deepEqual(decodeRejection(longer, 0, longer.length), sent);
  for (let length = 0; length < body.length; length++) {
    assert.equal(decodeRejection(body, 0, length), undefined);
  }
  const long = { code: "LONG", message: "é".repeat(1_000) };
  const cut = bodyOf((writer) => encodeRejection(writer, long));
  const message = "é".repeat(REJECTION_MESSAGE_BYTES_MAX / 2);
  assert.deepEqual(decodeRejection(cut, 0, cut.length), { code: "LONG", message });
});

test("rejection: a message with control characters is malformed", () => {
  for (const message of ["\u001b[2J", "two\nlines", "\u009b0m"]) {
    const body = bodyOf((writer) => encodeRejection(writer, { code: "EVIL", message }));
    assert.equal(decodeRejection(body, 0, body.length), undefined);
  }
});

test("status: both sides enforce the size limit, which fits within the frame overhead", () => {
  const writer = new ByteWriter();
  assert.equal(encodeStatusResponse(writer, new Uint8Array(STATUS_BYTES_MAX + 1)), false);
  assert.equal(writer.length, 0);
  assert.equal(encodeStatusResponse(writer, new Uint8Array(STATUS_BYTES_MAX)), true);
  assert.ok(writer.length <= FRAME_OVERHEAD_BYTES);
  const response = decodeStatusResponse(writer.bytes, 5, writer.length);
  assert.equal(response?.length, STATUS_BYTES_MAX);
  const tooLong = new Uint8Array(STATUS_BYTES_MAX + 1);
  assert.equal(decodeStatusResponse(tooLong, 0, tooLong.length), undefined);
  assert.equal(decodeStatusRequest(5, 5), true);
  assert.equal(decodeStatusRequest(5, 6), false);
});

test("rejection: OLDER_BOOT without a generation is malformed", () => {
  const body = bodyOf((writer) => encodeRejection(writer, { code: "OLDER_BOOT", message: "" }));
  assert.equal(decodeRejection(body, 0, body.length), undefined);
});
