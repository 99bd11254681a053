/** Observes the rows that partition transfers send in a simulation. */
import { decodeSubject } from "#src/core/cluster/rebalance/transfers/partition-subject.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type BlockRow, decodeBlock } from "#src/core/stream/block.ts";
import type { Simulation } from "#src/sim/index.ts";

/** Calls `onRows` for each block, except those that have only metadata. */
export function observeTransfers(
  sim: Simulation,
  onRows: (rows: readonly BlockRow[], from: NodeId, to: NodeId) => void,
): void {
  const ids = new Set<number>();
  sim.observe({
    onSend: (from, to, message) => {
      if (message.kind !== "stream") return;
      const { payload } = message;
      if (payload.kind === "stream-open" && payload.subjectKind === "partition") {
        if (decodeSubject(payload.subject)!.part !== "differences") ids.add(payload.id);
      } else if (payload.kind === "stream-block" && ids.has(payload.id)) {
        onRows(decodeBlock(payload.block)!.rows, from, to);
      }
    },
  });
}
