/** Tests the encoding of overlay messages, and the message sizes that the simulator uses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, EMPTY_BYTES } from "../base/bytes.ts";
import type { Contact, KademliaBody, KademliaMessage } from "../kademlia/messages.ts";
import {
  LEAVE_NOTICE,
  kademliaMessageBytes,
  PING,
  PONG,
  STORE_RESULTS,
} from "../kademlia/messages.ts";
import { overlayIdOfKey, overlayIdOfNode } from "../kademlia/overlay-id.ts";
import { keyOf } from "../model/ring/key.ts";
import { nodeId } from "../model/ring/node-id.ts";
import { readKademlia, writeKademlia } from "./kademlia-codec.ts";
import { testPayloadCodec, written } from "./payload-codec.test.ts";

function contact(name: string, address: string): Contact {
  return { id: overlayIdOfNode(nodeId(name)), node: nodeId(name), address };
}

const SENDER = contact("n1", "10.0.0.1:7400");
const CLIENT = contact("client", "");
const target = overlayIdOfKey(keyOf("carts", "alice"));
const contacts = [contact("n2", "[2001:db8::1]:7400"), contact("n3", "db3.example.org:7400")];
const record = Uint8Array.of(1, 2, 0, 0);

const BODIES: readonly (readonly [name: string, body: KademliaBody])[] = [
  ["ping", PING],
  ["find-node", { kind: "find-node", target }],
  ["find-value", { kind: "find-value", target }],
  ["store", { kind: "store", keyId: target, remainingMs: 86_400_000, record }],
  ["pong", PONG],
  ["farewell", LEAVE_NOTICE],
  ["nodes", { kind: "nodes", contacts }],
  ["value", { kind: "value", contacts, remainingMs: 1, record }],
  ["value-none", { kind: "value", contacts: [], remainingMs: 0, record: EMPTY_BYTES }],
  ...STORE_RESULTS.map(
    (result) =>
      [`stored-${result === "ok" ? "held" : result}`, { kind: "stored", result }] as const,
  ),
];
const MESSAGES: readonly (readonly [name: string, message: KademliaMessage])[] = [
  ...BODIES.map(([name, body]) => [name, { id: 0xdead_beef, sender: SENDER, body }] as const),
  ["ping-of-client", { id: 7, sender: CLIENT, body: PING }],
];

function bytesOf(message: KademliaMessage): Uint8Array {
  return written(writeKademlia, message);
}

testPayloadCodec({
  fixtures: "kademlia-v1.hex",
  messages: MESSAGES,
  write: writeKademlia,
  read: readKademlia,
  bytesOf: kademliaMessageBytes,
});

test("kademlia codec: rejects invalid contacts and counts", () => {
  const one = contacts[0]!;
  const forged: readonly Contact[] = [
    { ...one, address: "" },
    { ...one, address: "a b:1" },
    { ...one, address: "x".repeat(128) },
    { ...one, node: "n 2" as typeof one.node },
  ];
  for (const forgery of forged) {
    const body = { kind: "nodes", contacts: [forgery] } as const;
    const bytes = bytesOf({ id: 1, sender: SENDER, body });
    assert.equal(readKademlia(new ByteReader(bytes)), undefined, JSON.stringify(forgery));
  }
  const none = bytesOf({ id: 1, sender: SENDER, body: { kind: "nodes", contacts: [] } });
  none[none.length - 1] = 200;
  assert.equal(
    readKademlia(new ByteReader(none)),
    undefined,
    "the count exceeds the remaining bytes",
  );
});
