/** An injected bug in the acknowledgment that several writes share. */
import { Node } from "#src/core/node/node.ts";
import { ackBatch } from "#src/core/protocol/messages.ts";
import { withBatching } from "../runner/swarm.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod, type Undo } from "./patch.ts";
import { onStaleReplicas } from "./targeted-run.ts";

export const BATCH_ACK_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "ack-covers-earlier-ids",
    {
      description: "a batched acknowledgment also covers the writes before its first ID",
      checker: "ack-durability",
      apply: coverEarlierIds,
      provoke: (base) => withBatching(onStaleReplicas(base, { workload: { clients: 16 } })),
    },
  ],
]);

const EARLIER_IDS = 8;

function coverEarlierIds(): Undo {
  return patchMethod(Node.prototype, "receive", (original) => {
    return function (this: Node, now, from, message) {
      if (message.kind !== "ack-batch" || message.written.length === 0) {
        return original.call(this, now, from, message);
      }
      const { written, matched } = message;
      const earlier = Array.from({ length: EARLIER_IDS }, (_, index) => written[0]! - index - 1);
      return original.call(this, now, from, ackBatch([...earlier, ...written], matched));
    };
  });
}
