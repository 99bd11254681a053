/** Reports the rows that nodes send. Those of a proposal count once a replica has voted for it. */
import { type RowDelta, rowsOf } from "#src/core/protocol/messages.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

export function observeSentRows(onRow: (row: RowDelta) => void): Pick<Observer, "onSend"> {
  /** By coordinator and request ID. The dots of a proposal that is dropped are used again. */
  const proposals = new Map<string, readonly RowDelta[]>();
  return {
    onSend: (from, to, message) => {
      if (message.kind === "write" && message.terms !== undefined) {
        proposals.set(`${from} ${message.id}`, rowsOf(message));
      } else if (message.kind === "write" || message.kind === "hint") {
        for (const row of rowsOf(message)) onRow(row);
      } else if (message.kind === "write-ack" || message.kind === "rejected") {
        for (const row of proposals.get(`${to} ${message.id}`) ?? []) onRow(row);
        proposals.delete(`${to} ${message.id}`);
      }
    },
  };
}
