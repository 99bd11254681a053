/**
 * The bytes of membership, and the sizes that packets are planned by.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader } from "../base/bytes.ts";
import type { MembershipMessage, Rumour, Speaker } from "../cluster/membership/messages.ts";
import {
  gossip,
  MEMBER_STATES,
  MESSAGE_HEAD_BYTES_MAX,
  membershipMessageBytes,
  probe,
  probeAck,
  probeFor,
  probeNack,
  rumourBytes,
  sync,
  unwelcome,
  UNWELCOMES,
} from "../cluster/membership/messages.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { readMembership, writeMembership } from "./membership-codec.ts";
import { testTalk, written } from "./talk-codec.test.ts";

/** Length and kind, which are the frame's. */
const FRAME_HEAD_BYTES = 5;

const SPEAKER: Speaker = {
  cluster: 0xc1a5_7e12,
  generation: 300,
  boot: 0xb007_0001,
  incarnation: 2,
};
const [N1, N2] = [nodeId("n1"), nodeId("n2")];

const RUMOURS: readonly Rumour[] = [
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
const FATES: readonly Rumour[] = MEMBER_STATES.map((state) => ({ ...RUMOURS[0]!, state }));

const MESSAGES: readonly (readonly [name: string, message: MembershipMessage])[] = [
  ["probe", probe(SPEAKER, 0xdead_beef, RUMOURS)],
  ["probe-ack", probeAck(SPEAKER, 7, [])],
  ["probe-for", probeFor(SPEAKER, 8, N2, [RUMOURS[0]!])],
  ["probe-nack", probeNack(SPEAKER, 8)],
  ["gossip", gossip(SPEAKER, FATES)],
  ["sync", sync(SPEAKER, true, RUMOURS)],
  ["sync-answer", sync(SPEAKER, false, [])],
  ...UNWELCOMES.map((reason) => [`unwelcome-${reason}`, unwelcome(SPEAKER, 9, reason)] as const),
];

function bytesOf(message: MembershipMessage): Uint8Array {
  return written(writeMembership, message);
}

testTalk({
  fixtures: "membership-v1.hex",
  messages: MESSAGES,
  write: writeMembership,
  read: readMembership,
  bytesOf: membershipMessageBytes,
});

test("a rumour takes what the planner of packets thinks", () => {
  const none = bytesOf(gossip(SPEAKER, [])).length;
  for (const rumour of [...RUMOURS, ...FATES]) {
    assert.equal(bytesOf(gossip(SPEAKER, [rumour])).length - none, rumourBytes(rumour));
  }
});

test("no head is larger than what is set aside for it", () => {
  const speaker = { ...SPEAKER, generation: 2 ** 48, incarnation: 2 ** 48 };
  const { length } = bytesOf(probeFor(speaker, 1, nodeId("x".repeat(64)), []));
  assert.ok(length + FRAME_HEAD_BYTES + 2 <= MESSAGE_HEAD_BYTES_MAX);
});

test("what nobody would write is not read", () => {
  const rumour = RUMOURS[0]!;
  const forged: readonly Rumour[] = [
    { ...rumour, generation: 0 },
    { ...rumour, incarnation: 2 ** 48 + 1 },
    { ...rumour, id: nodeId("n2").replace("2", " ") as typeof rumour.id },
    { ...rumour, address: "a b:1" },
    { ...rumour, address: "x".repeat(256) },
  ];
  for (const forgery of forged) {
    const bytes = bytesOf(gossip(SPEAKER, [forgery]));
    assert.equal(readMembership(new ByteReader(bytes)), undefined);
  }
  const bootless = bytesOf(probeNack({ ...SPEAKER, generation: 0 }, 1));
  assert.equal(readMembership(new ByteReader(bootless)), undefined);
});

test("a count of rumours that are not there costs nothing", () => {
  const bytes = bytesOf(gossip(SPEAKER, []));
  const claim = Uint8Array.of(...bytes.subarray(0, -1), 0xff, 0xff, 0xff, 0xff, 0x07);
  assert.equal(readMembership(new ByteReader(claim)), undefined);
});
