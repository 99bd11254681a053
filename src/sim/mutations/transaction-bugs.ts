/** Injected bugs in transactions. */
import { TransactionBuffer } from "../../core/replication/coordinator/transaction-buffer.ts";
import { TransactionOperation } from "../../core/replication/coordinator/transaction.ts";
import { withTransactions } from "../runner/transaction-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

export const TRANSACTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "script-ignores-conflicts",
    {
      description: "a script commits although another write has changed a key that it read",
      checker: "S53",
      apply: () => patchMethod(TransactionOperation.prototype, "onWrite", () => () => {}),
      provoke: withTransactions,
    },
  ],
  [
    "script-commits-in-part",
    {
      description: "the write of a script lacks its first row",
      checker: "S53",
      apply: () =>
        patchMethod(TransactionBuffer.prototype, "changes", (original) => {
          return function (this: TransactionBuffer) {
            return original.call(this).slice(1);
          };
        }),
      provoke: withTransactions,
    },
  ],
]);
