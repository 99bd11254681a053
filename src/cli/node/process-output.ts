/**
 * The output of a process that runs a node. Once its configuration has been read, the process
 * writes nothing but its log: one line of JSON per entry, on stderr.
 */
import { execFile } from "node:child_process";
import { DiskFailureError } from "../../server/runtime/host.ts";
import { type NodeLogEntry, NodeLog } from "../../server/runtime/node-log.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { errorDocument, exitCodeOfError } from "../shared/failure.ts";
import { formatDuration } from "../shared/output.ts";

/** If stderr is read too slowly, lines beyond this backlog are dropped so the node can continue. */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024;
const NOTIFY_TIMEOUT_MS = 5_000;

/** Returns the log of this process. `id` names its node, or one process of it. */
export function startNodeLog(id: string, settings?: Pick<NodeLog, "level" | "slowMs">): NodeLog {
  const { stderr } = process;
  let dropped = 0;
  const write = (entry: NodeLogEntry): void => {
    if (stderr.writableLength >= BUFFERED_BYTES_MAX) {
      dropped++;
      return;
    }
    stderr.write(`${JSON.stringify({ ...entry, droppedBefore: dropped || undefined })}\n`);
    dropped = 0;
  };
  const log = Object.assign(new NodeLog(id, write), settings);
  process.once("exit", () => log.flush());
  return log;
}

/** Logs the error that ends the process, and sets the exit code. */
export function logFailure(log: NodeLog, cause: unknown): void {
  const error =
    cause instanceof DiskFailureError ? new CommandError(EXIT.storage, cause.message) : cause;
  process.exitCode = exitCodeOfError(error);
  if (process.exitCode !== EXIT.bug) {
    const { message: problem, remedy } = errorDocument(error);
    return log.onEvent({ kind: "node-failed", problem, remedy });
  }
  log.onEvent({
    kind: "node-failed",
    problem: "an internal error has left its state unknown",
    remedy: "restart the node, which recovers as after a crash, and report this bug",
    stack: stackOf(error),
  });
}

/** Logs the error that left the node in an unknown state, and exits immediately (fail stop). */
export function exitAfterFailure(log: NodeLog, error: unknown): never {
  logFailure(log, error);
  process.exit();
}

export function stackOf(error: unknown): string {
  return (error instanceof Error && error.stack) || String(error);
}

/**
 * Supports systemd's `Type=notify`. Runs `systemd-notify` because Node.js has no Unix datagram
 * sockets.
 */
export function notifySystemd(log: NodeLog, state: "READY=1" | "STOPPING=1"): void {
  if (process.env["NOTIFY_SOCKET"] === undefined) return;
  execFile("systemd-notify", [state], { timeout: NOTIFY_TIMEOUT_MS }, (error) => {
    if (error !== null) log.onEvent({ kind: "notification-failed", state, problem: error.message });
  });
}

/**
 * Notifies systemd of the shutdown and forces an exit after `timeoutMs`. A forced exit is as safe
 * as being killed, and it lets the process log the reason.
 */
export function beginStopping(log: NodeLog, timeoutMs: number): void {
  notifySystemd(log, "STOPPING=1");
  const error = new CommandError(
    EXIT.unavailable,
    `it did not shut down within ${formatDuration(timeoutMs)}`,
    "the next start recovers as after a crash; raise --shutdown-timeout to allow more time",
  );
  setTimeout(() => exitAfterFailure(log, error), timeoutMs).unref();
}
