/** What a node owes whoever runs it: to say when it is ready, and to be gone in time. */
import { execFile } from "node:child_process";
import { STOP_WITHIN_MS } from "../../server/config/schema/process-rows.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { remark, remarkError, showDuration } from "../shared/output.ts";

const NOTIFIED_WITHIN_MS = 5_000;

/**
 * For systemd's `Type=notify`. Node.js has no local datagram sockets, so its own program says it.
 */
export function notifySupervisor(state: "READY=1" | "STOPPING=1"): void {
  if (process.env["NOTIFY_SOCKET"] === undefined) return;
  execFile("systemd-notify", [state], { timeout: NOTIFIED_WITHIN_MS }, (error) => {
    if (error !== null) remark(`warning: systemd was not told ${state}: ${error.message}`);
  });
}

/** To end before all is in order is as safe as a kill, and says why. */
export function beginStopping(id: string, withinMs: number = STOP_WITHIN_MS): void {
  notifySupervisor("STOPPING=1");
  const giveUp = (): void => {
    const hint = "its next start is as after a kill; --stop-within gives it more time";
    remarkError(`${id} has not stopped in order within ${showDuration(withinMs)}`, hint);
    process.exit(EXIT.unavailable);
  };
  setTimeout(giveUp, withinMs).unref();
}
