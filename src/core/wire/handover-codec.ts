/** The wire format of the messages of a handover. */
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { ROLES_PER_PARTITION } from "../protocol/coordinator-role.ts";
import type { HandoverMessage } from "../replication/handover/messages.ts";
import { MessageTable, restList, u64, varint } from "../codec/schema.ts";

const fields = { id: u64, roles: restList(varint, PARTITION_COUNT_MAX * ROLES_PER_PARTITION) };

export const HANDOVER_MESSAGES: MessageTable<HandoverMessage> = new MessageTable<HandoverMessage>({
  "handover-claim": { code: 1, fields },
  "handover-grant": { code: 2, fields },
  "handover-revoke": { code: 3, fields },
});
