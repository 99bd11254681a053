/**
 * `SLOWLOG`, which lists the slow requests that `gramme top` and the log show too. Like
 * `CLIENT LIST`, it covers all nodes on the standalone listener, and this one on the cluster
 * listener.
 */
import { queryAllNodes } from "../../../client/remote/query-all-nodes.ts";
import { utf8Encode } from "../../../core/base/utf8.ts";
import type { LayoutNode } from "../../../core/model/ring/layout.ts";
import {
  formatTimeSpent,
  type MemberTopReport,
  mergeTopReports,
  type SlowRequest,
  TOP_ENTRIES_DEFAULT,
  TOP_ENTRIES_MAX,
  type TopReport,
} from "../../../core/node/reports/top-report.ts";
import { parseCount } from "../../../core/commands/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import type { RedisSession, RespServerState } from "../session/session.ts";
import { keylessCommand, type GatewayCommand } from "./command.ts";

const NODE_TIMEOUT_MS = 1_000;
const ADMIN = { flags: ["admin"], isExclusive: true } as const;

export const SLOWLOG_COMMANDS: readonly GatewayCommand[] = [
  keylessCommand(
    "slowlog|get",
    -2,
    "Returns the latest slow requests of all ports, and where their time went.",
    get,
    ADMIN,
  ),
  keylessCommand(
    "slowlog|len",
    2,
    "Returns the number of slow requests in the list.",
    async ({ server }) => (await collect(server, TOP_ENTRIES_MAX)).slowRequests.length,
    ADMIN,
  ),
  keylessCommand("slowlog|reset", 2, "Empties the list of slow requests.", reset, ADMIN),
];

async function get({ server }: RedisSession, args: CommandArgs): Promise<RespReply> {
  if (args.length > 3) {
    throw new CommandFailure(
      "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.",
    );
  }
  const problem = "ERR count should be greater than or equal to -1";
  const count = args.length === 2 ? TOP_ENTRIES_DEFAULT : parseCount(args[2], problem, -1);
  const limit = count < 0 ? TOP_ENTRIES_MAX : Math.min(count, TOP_ENTRIES_MAX);
  const { slowRequests, slowRequestCount } = await collect(server, limit);
  return slowRequests.map((request, at) => entryOf(slowRequestCount - 1 - at, request));
}

/** An entry never has values. Its last argument is a comment with the details that Redis lacks. */
function entryOf(id: number, request: SlowRequest): RespReply {
  const { time, elapsedMs, client, operation, bucket, key, outcome, spent } = request;
  const command = client.command?.toUpperCase().split("|") ?? [`${client.protocol}:${operation}`];
  const details = `(bucket ${bucket}, ${outcome}: ${formatTimeSpent(spent)})`;
  return [
    id,
    Math.floor(time / 1_000),
    Math.round(elapsedMs * 1_000),
    [...command, key, details].map((text) => utf8Encode(text)),
    client.address,
    client.name ?? "",
  ];
}

async function reset({ server, client }: RedisSession): Promise<RespReply> {
  const replies = await queryAllNodes(membersOf(server), (id) =>
    server.members.admin(id, "slow-requests.reset", {}, NODE_TIMEOUT_MS, client),
  );
  const silent = replies.filter(({ report }) => report === undefined).map(({ node }) => node.id);
  if (silent.length === 0) return OK;
  throw new CommandFailure(`ERR ${silent.join(", ")} did not respond; the other nodes were reset`);
}

async function collect(server: RespServerState, limit: number): Promise<TopReport> {
  const replies = await queryAllNodes<MemberTopReport>(membersOf(server), (id) =>
    server.members.admin(id, "top.report", { keys: 0, slowRequests: limit }, NODE_TIMEOUT_MS),
  );
  return mergeTopReports(replies, limit);
}

/** A member that is not connected would only delay the reply. */
function membersOf({ host, nodeId, slots }: RespServerState): readonly LayoutNode[] {
  const { nodes } = host.layout();
  return nodes.filter(({ id }) => id === nodeId || (slots === undefined && host.isConnected(id)));
}
