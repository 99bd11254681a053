/**
 * The wire format of membership messages.
 *
 * Example: the gossip update "n1 suspects generation 3 of n2".
 *
 *     01      | 02 6e32 | 03         | 0badcafe | 00          | 00      | 02 6e31
 *     suspect   n2        generation   boot       incarnation   address   n1
 */
import {
  type GossipUpdate,
  type MembershipMessage,
  type SenderInfo,
  MEMBER_REJECTION_REASONS,
  MEMBER_STATES,
} from "../cluster/membership/messages.ts";
import { ADDRESS_BYTES_MAX } from "../protocol/layout-codec.ts";
import {
  MessageTable,
  binary,
  bool,
  clockReading,
  inRange,
  list,
  nodeName,
  nodeNameOrEmpty,
  oneOf,
  struct,
  u32,
  varint,
  where,
} from "../codec/schema.ts";

/** The size of an update with a one-character id and the shortest form of every other field. */
const UPDATE_BYTES_MIN = 11;
/** More than fit in a sync message or in the largest configurable packet. */
const UPDATES_MAX = 8_192;
/** No real counter gets this high, and the limit leaves room to supersede any accepted value. */
const COUNTER_MAX: number = 2 ** 48;
/** Printable ASCII without spaces, as in the handshake. It may be empty. */
const ADDRESS = /^[\x21-\x7e]*$/;

/** The first boot of a node is generation 1. */
const generation = inRange(varint, 1, COUNTER_MAX);
const incarnation = inRange(varint, 0, COUNTER_MAX);
const sender = struct<SenderInfo>({ cluster: u32, generation, boot: u32, incarnation });
const update = struct<GossipUpdate>({
  state: oneOf(MEMBER_STATES),
  id: nodeName,
  generation,
  boot: u32,
  incarnation,
  address: where(binary(ADDRESS_BYTES_MAX), (address) => ADDRESS.test(address)),
  accuser: nodeNameOrEmpty,
});
const updates = list(inRange(varint, 0, UPDATES_MAX), update, UPDATE_BYTES_MIN);

export const MEMBERSHIP_MESSAGES: MessageTable<MembershipMessage> =
  new MessageTable<MembershipMessage>({
    probe: { code: 0, fields: { sender, sequence: u32, updates } },
    "probe-ack": { code: 1, fields: { sender, sequence: u32, clock: clockReading, updates } },
    "indirect-probe": { code: 2, fields: { sender, sequence: u32, target: nodeName, updates } },
    "probe-nack": { code: 3, fields: { sender, sequence: u32 } },
    gossip: { code: 4, fields: { sender, updates } },
    sync: { code: 5, fields: { sender, wantsReply: bool, updates } },
    "member-rejection": {
      code: 6,
      fields: { sender, boot: u32, reason: oneOf(MEMBER_REJECTION_REASONS) },
    },
  });
