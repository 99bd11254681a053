/**
 * Redis commands that Gramme rejects rather than emulates, each with the reason for its error
 * reply.
 */
import { ErrorReply } from "../resp/reply.ts";

export const UNSUPPORTED_COMMANDS: readonly (readonly [names: string, reason: string])[] = [
  ["fcall fcall_ro function|load", "a function must run in isolation, which requires a leader"],
  [
    "client|tracking client|caching monitor",
    "a node does not see the commands that other nodes serve",
  ],
  ["swapdb move", "databases are buckets spread over many nodes; use COPY with DB"],
  [
    "replicaof slaveof psync sync failover sentinel waitaof",
    "replication is leaderless; see WAIT and GRAMME.OPTIONS",
  ],
  [
    "migrate cluster|meet cluster|forget cluster|addslots cluster|setslot cluster|failover",
    "the cluster layout determines key placement; see gramme layout",
  ],
  [
    "save bgsave bgrewriteaof dump restore",
    "Gramme does not use the RDB or AOF formats; see gramme backup",
  ],
  ["config|rewrite", "settings cannot change while a node runs; see gramme config"],
  ["acl", "access is controlled by tokens; see gramme tokens"],
  [
    "shutdown debug",
    "nodes are managed outside the Redis protocol; see gramme status and gramme locate",
  ],
  ["object|freq object|idletime", "only the preferred coordinator of a key tracks its use"],
];

const REASONS: ReadonlyMap<string, string> = new Map(
  UNSUPPORTED_COMMANDS.flatMap(([names, reason]) =>
    names.split(" ").map((name) => [name, reason] as const),
  ),
);

/** Returns the error for an unsupported command, given its full lowercase name. */
export function unsupportedError(name: string): ErrorReply | undefined {
  const reason = REASONS.get(name);
  if (reason === undefined) return undefined;
  return new ErrorReply(`ERR ${name.toUpperCase().replace("|", " ")} is not supported: ${reason}`);
}
