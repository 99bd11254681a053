/** Commands of Redis that there are not, each with the reason: nothing is faked. */
import { ErrorReply } from "../resp/reply.ts";

export const UNSUPPORTED_COMMANDS: readonly (readonly [names: string, reason: string])[] = [
  [
    "blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop",
    "no node sees all who wait, so none can serve them in turn; pop without blocking",
  ],
  [
    "xadd xread xreadgroup xrange xrevrange xlen xdel xtrim xack xgroup xinfo xpending xclaim",
    "a stream is one order of all writes, which takes a leader",
  ],
  ["fcall fcall_ro function|load", "a function needs all others kept out, which takes a leader"],
  ["client|tracking client|caching monitor", "one node does not see what goes through the others"],
  ["swapdb move", "databases are buckets on many nodes; use COPY with DB"],
  [
    "replicaof slaveof psync sync failover sentinel waitaof",
    "there is no leader and no follower; see WAIT and GRAMME.OPTIONS",
  ],
  [
    "migrate cluster|meet cluster|forget cluster|addslots cluster|setslot cluster|failover",
    "keys move with the layout; see gramme layout",
  ],
  ["save bgsave bgrewriteaof dump restore", "rows are kept in another way; see gramme backup"],
  ["acl", "who may do what is said by gramme tokens"],
  ["shutdown debug", "a node is run by its operator; see gramme status and gramme locate"],
  ["object|freq object|idletime", "nothing is evicted, and reads leave no trace"],
];

const REASONS: ReadonlyMap<string, string> = new Map(
  UNSUPPORTED_COMMANDS.flatMap(([names, reason]) =>
    names.split(" ").map((name) => [name, reason] as const),
  ),
);

/** By its full name, in small letters. */
export function unsupportedError(name: string): ErrorReply | undefined {
  const reason = REASONS.get(name);
  if (reason === undefined) return undefined;
  return new ErrorReply(`ERR ${name.toUpperCase().replace("|", " ")} is not supported: ${reason}`);
}
