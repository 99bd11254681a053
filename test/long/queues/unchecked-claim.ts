/**
 * The worker of the control. Its completions do not check the claim. It also takes its leases for
 * longer than they are, because it would otherwise notice a pause by itself.
 */
import { JobStore } from "#src/client/api/queues/job-store.ts";
import { Worker } from "#src/client/api/queues/worker.ts";
import { patchGetter, patchMethod } from "../../support/simulator/bugs/patch.ts";
import { QUEUE_BUGS } from "../../support/simulator/queues/bugs.ts";

const ERROR_MS = 30_000;

const nowMs = Object.getOwnPropertyDescriptor(JobStore.prototype, "nowMs")!;
patchGetter(JobStore.prototype, "nowMs", function () {
  return (nowMs.get!.call(this) as number) - ERROR_MS;
});
patchMethod(Worker.prototype, "run", (run) => {
  return function (this: Worker) {
    Object.assign(this.settings, { leaseMs: this.settings.leaseMs + ERROR_MS });
    return run.call(this);
  };
});
QUEUE_BUGS.get("unchecked-completion")!.apply();
await import("./worker-main.ts");
