/** Records a destructive Redis command in the audit log. */
import { runAudited } from "../../../../client/api/audited-operation.ts";
import type { OperationReport } from "../../../../net/admin-methods.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import type { RespReply } from "../../../../core/commands/reply.ts";
import type { RedisSession } from "../../session/session.ts";

export function audited(
  action: OperationReport["action"],
  run: (session: RedisSession, args: CommandArgs) => RespReply | Promise<RespReply>,
): (session: RedisSession, args: CommandArgs) => Promise<RespReply> {
  return (session, args) => {
    const bucket = action === "flushdb" ? session.bucket : undefined;
    const operation = { action, bucket, client: session.client };
    return runAudited(session.server.members, operation, async () => run(session, args));
  };
}
