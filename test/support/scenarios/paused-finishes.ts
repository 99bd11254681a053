/** Keeps the participants of all nodes in this process from finishing, whoever leads them. */
import { mock } from "node:test";
import { CommitSteps } from "#src/core/cross-partition/steps.ts";

/** Every finish fails until the result is called or disposed. Participants then ask and finish. */
export function pauseFinishes(): Disposable & (() => void) {
  const fail: CommitSteps["finish"] = (now, _kind, _attempt, scopes, done) =>
    done?.(now, scopes.length === 0);
  const { mock: paused } = mock.method(CommitSteps.prototype, "finish", fail);
  const resume = (): void => paused.restore();
  return Object.assign(resume, { [Symbol.dispose]: resume });
}
