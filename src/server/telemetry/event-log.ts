/**
 * Facts as lines of a log, with their fields.
 *
 *     {"level":"warn","node":"n0","operation":"put","bucket":"carts",…,"msg":"slow-request"}
 *
 * A key may be a secret, as that of a session is: a line has its bucket and its slot. Values are in
 * no fact. And trouble comes in floods, so there are few lines of each kind in a second; the next
 * one says how many were left out.
 */
import { type Logger, pino, stdTimeFunctions } from "pino";
import { bucketOf, type Key } from "../../core/model/ring/key.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import type { LogLevel } from "../config/log-level.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { logLevelOf } from "./log-levels.ts";

interface RateWindow {
  second: number;
  written: number;
  suppressed: number;
}

const LINES_PER_SECOND = 20;
/** What a reader that is slow may leave here. Beyond it lines are lost, and the node goes on. */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024;

export function stderrLogger(node: string, level: LogLevel): Logger {
  const formatters = { level: (label: string) => ({ level: label }) };
  // Pino's own destination would wait for that reader when the process ends.
  const { stderr } = process;
  const write = (line: string): void => {
    if (stderr.writableLength < BUFFERED_BYTES_MAX) stderr.write(line);
  };
  return pino(
    { level, base: { node }, formatters, timestamp: stdTimeFunctions.isoTime },
    { write },
  );
}

export class EventLog {
  readonly #logger: Logger;
  readonly #slowMs: number;
  readonly #isDebug: boolean;
  readonly #windows: Map<string, RateWindow> = new Map();

  constructor(logger: Logger, slowMs: number) {
    this.#logger = logger;
    this.#slowMs = slowMs;
    this.#isDebug = logger.isLevelEnabled("debug");
  }

  onEvent(event: NodeEvent): void {
    const isSlow = event.kind === "request-finished" && event.elapsedMs >= this.#slowMs;
    const level = isSlow ? "warn" : logLevelOf(event);
    if (level === "debug" && !this.#isDebug) return;
    const name = isSlow ? "slow-request" : event.kind;
    const window = this.#windowFor(name);
    if (window.written++ >= LINES_PER_SECOND) {
      window.suppressed++;
      return;
    }
    this.#logger[level]({ ...fieldsOf(event), suppressed: window.suppressed || undefined }, name);
    window.suppressed = 0;
  }

  #windowFor(name: string): RateWindow {
    const second = Math.floor(performance.now() / 1_000);
    const before = this.#windows.get(name);
    if (before?.second === second) return before;
    const window = { second, written: 0, suppressed: before?.suppressed ?? 0 };
    this.#windows.set(name, window);
    return window;
  }
}

/** Layouts and contexts are too long for a line. */
function fieldsOf(event: NodeEvent): object {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(event)) {
    if (name === "key") {
      Object.assign(fields, { bucket: bucketOf(value as Key), slot: slotOf(value as Key) });
    } else if (name !== "kind" && value !== "" && typeof value !== "object") fields[name] = value;
  }
  return fields;
}
