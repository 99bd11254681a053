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
import type { HostFact } from "../runtime/host-fact.ts";
import { levelOf, type LogLevel } from "./fact-levels.ts";

interface Flow {
  second: number;
  written: number;
  leftOut: number;
}

const LINES_PER_SECOND = 20;
/** What a reader that is slow may leave here. Beyond it lines are lost, and the node goes on. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;

export function stderrLogger(node: string, level: LogLevel): Logger {
  const formatters = { level: (label: string) => ({ level: label }) };
  // Pino's own destination would wait for that reader when the process ends.
  const { stderr } = process;
  const write = (line: string): void => {
    if (stderr.writableLength < WAITING_BYTES_MAX) stderr.write(line);
  };
  return pino(
    { level, base: { node }, formatters, timestamp: stdTimeFunctions.isoTime },
    { write },
  );
}

export class FactLog {
  readonly #logger: Logger;
  readonly #slowMs: number;
  readonly #isDebug: boolean;
  readonly #flows: Map<string, Flow> = new Map();

  constructor(logger: Logger, slowMs: number) {
    this.#logger = logger;
    this.#slowMs = slowMs;
    this.#isDebug = logger.isLevelEnabled("debug");
  }

  onFact(fact: HostFact): void {
    const isSlow = fact.kind === "request-finished" && fact.elapsedMs >= this.#slowMs;
    const level = isSlow ? "warn" : levelOf(fact);
    if (level === "debug" && !this.#isDebug) return;
    const name = isSlow ? "slow-request" : fact.kind;
    const flow = this.#flowOf(name);
    if (flow.written++ >= LINES_PER_SECOND) {
      flow.leftOut++;
      return;
    }
    this.#logger[level]({ ...fieldsOf(fact), leftOut: flow.leftOut || undefined }, name);
    flow.leftOut = 0;
  }

  #flowOf(name: string): Flow {
    const second = Math.floor(performance.now() / 1_000);
    const before = this.#flows.get(name);
    if (before?.second === second) return before;
    const flow = { second, written: 0, leftOut: before?.leftOut ?? 0 };
    this.#flows.set(name, flow);
    return flow;
  }
}

/** Layouts and contexts are too long for a line. */
function fieldsOf(fact: HostFact): object {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fact)) {
    if (name === "key") {
      Object.assign(fields, { bucket: bucketOf(value as Key), slot: slotOf(value as Key) });
    } else if (name !== "kind" && value !== "" && typeof value !== "object") fields[name] = value;
  }
  return fields;
}
