/** Injected bugs in the regional levels and in the replication between regions. */
import { Node } from "#src/core/node/node.ts";
import type { Level } from "#src/core/protocol/requests.ts";
import { Coordinator } from "#src/core/routing/coordinator.ts";
import { WriteSender } from "#src/core/dynamo/write-sender.ts";
import { withRegions } from "../runner/region-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";

export const REGION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "local-write-is-global",
    {
      description: "a local-quorum write waits for a majority of all replicas",
      checker: "region-isolation",
      apply: () => replaceLevel("w", "local-quorum", "quorum"),
      provoke: withRegions,
    },
  ],
  [
    "no-hints-for-regions",
    {
      description: "no hint is stored for a write that a cut link has dropped",
      checker: "region-isolation",
      apply: () => patchMethod(WriteSender.prototype, "hintUnacknowledged", () => () => {}),
      provoke: withRegions,
    },
  ],
  [
    "each-quorum-is-local",
    {
      description: "an each-quorum write waits only for its own region",
      checker: "region-loss",
      apply: () => replaceLevel("w", "each-quorum", "local-quorum"),
      provoke: withRegions,
    },
  ],
  [
    "local-quorum-reads-one",
    {
      description: "a local-quorum read uses one replica",
      checker: "regular-reads",
      apply: () => replaceLevel("r", "local-quorum", "local-one"),
      provoke: withRegions,
    },
  ],
  [
    "relay-drops-writes",
    {
      description: "a relay does not pass writes on, so that they cross the link again as hints",
      checker: "region-traffic",
      apply: dropRelayedWrites,
      provoke: withRegions,
    },
  ],
]);

function replaceLevel(name: "r" | "w", level: Level, replacement: Level): Undo {
  return patchMethod(Coordinator.prototype, "request", (original) => {
    return function (this: Coordinator, now, request, ...rest) {
      const isMatch = request[name] === level;
      original.call(this, now, isMatch ? { ...request, [name]: replacement } : request, ...rest);
    };
  });
}

function dropRelayedWrites(): Undo {
  return patchMethod(Node.prototype, "receive", (original) => {
    return function (this: Node, now, from, message) {
      const isRelay = message.kind === "write-relay";
      original.call(this, now, from, isRelay ? { ...message, targets: [] } : message);
    };
  });
}
