/** Reports the rows that nodes send in writes and hints. */
import { type RowDelta, rowsOf } from "#src/core/protocol/messages.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

export function observeSentRows(onRow: (row: RowDelta) => void): Pick<Observer, "onSend"> {
  return {
    onSend: (_from, _to, message) => {
      if (message.kind !== "write" && message.kind !== "hint") return;
      for (const row of rowsOf(message)) onRow(row);
    },
  };
}
