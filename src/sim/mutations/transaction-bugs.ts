/** Injected bugs in transactions. */
import { PreparedKeys } from "../../core/replication/coordinator/prepare.ts";
import { Draft } from "../../core/replication/coordinator/draft.ts";
import { withTransactions } from "../runner/transaction-run.ts";
import type { InjectedBug } from "./injected-bug.ts";
import { patchMethod } from "./patch.ts";

export const TRANSACTION_BUGS: ReadonlyMap<string, InjectedBug> = new Map<string, InjectedBug>([
  [
    "script-ignores-conflicts",
    {
      description: "a script commits although another write has changed a key that it read",
      checker: "S53",
      apply: () => patchMethod(PreparedKeys.prototype, "versionOf", () => () => 0),
      provoke: withTransactions,
    },
  ],
  [
    "script-commits-in-part",
    {
      description: "the write of a script lacks its first key",
      checker: "S53",
      apply: () =>
        patchMethod(Draft.prototype, "allChanges", (original) => {
          return function (this: Draft, written) {
            return original.call(this, written.slice(1));
          };
        }),
      provoke: withTransactions,
    },
  ],
]);
