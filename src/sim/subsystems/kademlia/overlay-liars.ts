/**
 * Nodes that lie about whom they know and where they are. What they hold they hold honestly:
 * against somebody who accepts a record and drops it, an overlay of strangers has no remedy but
 * more copies.
 */
import type { Random } from "../../../core/base/random.ts";
import type { Contact, KademliaMessage } from "../../../core/kademlia/messages.ts";
import { CONTACTS_MAX } from "../../../core/kademlia/messages.ts";
import { placeOfNode } from "../../../core/kademlia/overlay-id.ts";
import { nodeId } from "../../../core/model/ring/node-id.ts";

/** What a liar says instead. */
export function lie(random: Random, message: KademliaMessage): KademliaMessage {
  const { speaker, body } = message;
  if (body.kind === "nodes" || body.kind === "value") {
    // More than anybody needs: itself, some twice, and many that do not exist.
    const honest = body.contacts.slice(0, CONTACTS_MAX / 4);
    const contacts = [speaker, ...honest, ...honest];
    while (contacts.length < CONTACTS_MAX) contacts.push(nobody(random));
    random.shuffle(contacts);
    return { ...message, body: { ...body, contacts } };
  }
  if (body.kind !== "ping" || random.chance(0.5)) return message;
  return { ...message, speaker: { ...speaker, address: nobody(random).address } };
}

function nobody(random: Random): Contact {
  const number = random.integer(1_000_000);
  const node = nodeId(`nobody-${number}`);
  return { id: placeOfNode(node), node, address: `192.0.2.${number & 255}:${number}` };
}
