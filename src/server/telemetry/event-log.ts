/**
 * Writes events as JSON log lines.
 *
 *     {"level":"warn","node":"n0","operation":"put","bucket":"carts",…,"msg":"slow-request"}
 *
 * A key may be a secret, such as a session id, so only its bucket and slot are logged. Events never
 * contain values. Faults cause bursts of events, so each kind is rate-limited per second, and the
 * next line of that kind reports how many were suppressed.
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
/** If stderr is read too slowly, lines beyond this backlog are dropped so the node can continue. */
const BUFFERED_BYTES_MAX = 4 * 1024 * 1024;

export function stderrLogger(node: string, level: LogLevel): Logger {
  const formatters = { level: (label: string) => ({ level: label }) };
  // Pino's own destination would block on a slow reader when the process exits.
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

/** Omits objects such as layouts and contexts, which are too large for a log line. */
function fieldsOf(event: NodeEvent): object {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(event)) {
    if (name === "key") {
      Object.assign(fields, { bucket: bucketOf(value as Key), slot: slotOf(value as Key) });
    } else if (name !== "kind" && value !== "" && typeof value !== "object") fields[name] = value;
  }
  return fields;
}
