/** The wire format of the messages of key watches. */
import type { KeyWatchMessage } from "../replication/key-watch/messages.ts";
import { key, MessageTable, u64 } from "../codec/schema.ts";

const fields = { key, version: u64 };

export const KEY_WATCH_MESSAGES: MessageTable<KeyWatchMessage> = new MessageTable<KeyWatchMessage>({
  "key-watch-request": { code: 1, fields },
  "key-watch-response": { code: 2, fields },
});
