/**
 * The context of a data command: a command that only reads and writes its keys. A connection
 * provides this context, and so does a script or a `MULTI` block on the coordinator of its slot.
 */
import type { RespReply } from "../resp/reply.ts";
import type { ReplySize } from "../resp/reply-size.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { Keyspace } from "./keyspace.ts";

export interface DataSession {
  readonly bucket: string;
  readonly keyspace: Keyspace;
  readonly protocol: RespVersion;
  readonly valueBytesMax: number;
  /** Runs a command that builds its reply over time, and limits the size of that reply. */
  buildReply<Reply extends RespReply>(build: (size: ReplySize) => Promise<Reply>): Promise<Reply>;
}
