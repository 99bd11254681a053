/** The wire format of the messages that enforce size limits. */
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import {
  type PartitionSize,
  type SizeLimitMessage,
  USED_KEYS_MAX,
} from "../replica/size-limit/messages.ts";
import {
  firstFlag,
  key,
  MessageTable,
  name,
  nextFlag,
  partitionIndex,
  restList,
  struct,
  varint,
} from "../codec/schema.ts";

const size = struct<PartitionSize>({ partition: partitionIndex, keys: varint, bytes: varint });

export const SIZE_LIMIT_MESSAGES: MessageTable<SizeLimitMessage> =
  new MessageTable<SizeLimitMessage>({
    "usage-report": {
      code: 1,
      fields: {
        bucket: name,
        isEvicting: firstFlag(4),
        hasKeys: nextFlag(1),
        hasHints: nextFlag(2),
        isBehind: nextFlag(3),
        oldestAgeMs: varint,
        sizes: restList(size, PARTITION_COUNT_MAX),
      },
    },
    "keys-used": { code: 2, fields: { keys: restList(key, USED_KEYS_MAX) } },
  });
