/** The worker of the control. Its completions take the claim from memory, and do not check it. */
import { JobStore } from "#src/client/api/queues/job-store.ts";
import { TransactionAttempt } from "#src/client/api/transaction-attempt.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";

const written = new Map<string, Uint8Array>();

patchMethod(JobStore.prototype, "write", (write) => {
  return function (this: JobStore, checked, items) {
    const [item] = items;
    const { value } = ((item?.operation === "mutate" && item.body.input) ?? {}) as {
      value?: Uint8Array;
    };
    if (value !== undefined && Buffer.from(value).includes('"claim"')) {
      written.set(item!.key, value);
    }
    return write.call(this, checked, items);
  };
});
patchMethod(TransactionAttempt.prototype, "values", () => async (key) => [written.get(key)!]);
await import("./worker-main.ts");
