/** Tests the encoding of membership messages, and the sizes used to fill packets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader } from "../base/bytes.ts";
import type {
  MembershipMessage,
  GossipUpdate,
  SenderInfo,
} from "../cluster/membership/messages.ts";
import {
  gossip,
  MEMBER_STATES,
  MESSAGE_HEADER_BYTES_MAX,
  membershipMessageBytes,
  probe,
  probeAck,
  indirectProbeRequest,
  probeNack,
  updateBytes,
  sync,
  memberRejection,
  MEMBER_REJECTION_REASONS,
} from "../cluster/membership/messages.ts";
import { nodeId } from "../model/node-id.ts";
import { testPayloadCodec, written } from "./payload-codec.fixture.ts";
import { MEMBERSHIP_MESSAGES } from "./membership-codec.ts";

/** The length and kind of the frame. */
const FRAME_HEAD_BYTES = 5;

const SENDER: SenderInfo = {
  cluster: 0xc1a5_7e12,
  generation: 300,
  boot: 0xb007_0001,
  incarnation: 2,
};
const [N1, N2] = [nodeId("n1"), nodeId("n2")];

const UPDATES: readonly GossipUpdate[] = [
  {
    id: N2,
    state: "suspect",
    generation: 3,
    boot: 0x0bad_cafe,
    incarnation: 0,
    address: "",
    accuser: N1,
  },
  {
    id: nodeId("n3"),
    state: "alive",
    generation: 2 ** 48,
    boot: 1,
    incarnation: 129,
    address: "[2001:db8::1]:7400",
    accuser: "",
  },
];
const UPDATES_BY_STATE: readonly GossipUpdate[] = MEMBER_STATES.map((state) => ({
  ...UPDATES[0]!,
  state,
}));

const MESSAGES: readonly (readonly [name: string, message: MembershipMessage])[] = [
  ["probe", probe(SENDER, 0xdead_beef, UPDATES)],
  ["probe-ack", probeAck(SENDER, 7, { clockMs: 300, agreedMs: 5 }, [])],
  ["probe-for", indirectProbeRequest(SENDER, 8, N2, [UPDATES[0]!])],
  ["probe-nack", probeNack(SENDER, 8)],
  ["gossip", gossip(SENDER, UPDATES_BY_STATE)],
  ["sync", sync(SENDER, true, UPDATES)],
  ["sync-answer", sync(SENDER, false, [])],
  ...MEMBER_REJECTION_REASONS.map(
    (reason) => [`unwelcome-${reason}`, memberRejection(SENDER, 9, reason)] as const,
  ),
];

function bytesOf(message: MembershipMessage): Uint8Array {
  return written((writer, each) => MEMBERSHIP_MESSAGES.write(writer, each), message);
}

testPayloadCodec({
  fixtures: "membership-v1.hex",
  messages: MESSAGES,
  write: (writer, each) => MEMBERSHIP_MESSAGES.write(writer, each),
  read: (reader) => MEMBERSHIP_MESSAGES.read(reader),
  bytesOf: membershipMessageBytes,
});

test("membership codec: updateBytes matches the encoded size of an update", () => {
  const none = bytesOf(gossip(SENDER, [])).length;
  for (const update of [...UPDATES, ...UPDATES_BY_STATE]) {
    assert.equal(bytesOf(gossip(SENDER, [update])).length - none, updateBytes(update));
  }
});

test("membership codec: the largest header fits in MESSAGE_HEADER_BYTES_MAX", () => {
  const sender = { ...SENDER, generation: 2 ** 48, incarnation: 2 ** 48 };
  const { length } = bytesOf(indirectProbeRequest(sender, 1, nodeId("x".repeat(64)), []));
  assert.ok(length + FRAME_HEAD_BYTES + 2 <= MESSAGE_HEADER_BYTES_MAX);
});

test("membership codec: rejects values that a correct node never sends", () => {
  const update = UPDATES[0]!;
  const forged: readonly GossipUpdate[] = [
    { ...update, generation: 0 },
    { ...update, incarnation: 2 ** 48 + 1 },
    { ...update, id: nodeId("n2").replace("2", " ") as typeof update.id },
    { ...update, address: "a b:1" },
    { ...update, address: "x".repeat(256) },
  ];
  for (const forgery of forged) {
    const bytes = bytesOf(gossip(SENDER, [forgery]));
    assert.equal(MEMBERSHIP_MESSAGES.read(new ByteReader(bytes)), undefined);
  }
  const bootless = bytesOf(probeNack({ ...SENDER, generation: 0 }, 1));
  assert.equal(MEMBERSHIP_MESSAGES.read(new ByteReader(bootless)), undefined);
});

test("membership codec: rejects an update count beyond the input", () => {
  const bytes = bytesOf(gossip(SENDER, []));
  const claim = Uint8Array.of(...bytes.subarray(0, -1), 0xff, 0xff, 0xff, 0xff, 0x07);
  assert.equal(MEMBERSHIP_MESSAGES.read(new ByteReader(claim)), undefined);
});
