/** The report of a chaos run: a readable summary and the list of problems. */
import { existsSync } from "node:fs";
import { hintedCount } from "../simulator/checks/traffic/quorum-sizes.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { Finding } from "./check-history.ts";
import type { FaultKind } from "./fault-plan.ts";
import {
  type Phase,
  failuresIn,
  isFailure,
  longestOutageMs,
  recoveredAfterMs,
  statsIn,
} from "./measures.ts";

/** The time span of each phase, by name. */
export type Phases = Map<string, Phase>;

export interface Outcome {
  readonly seed: number;
  readonly history: readonly HistoryEntry[];
  readonly phases: Phases;
  readonly faults: ReadonlyMap<FaultKind, number>;
  readonly findings: readonly Finding[];
  /** Problems found during the run rather than by a checker. */
  readonly problems: readonly string[];
  readonly hasNetem: boolean;
  /** Packets dropped by the network. */
  readonly dropped: number;
  readonly folder: string;
  readonly tookMs: number;
}

const SHOWN_MAX = 10;
/** Error codes that this workload must never cause. */
const UNEXPLAINED = new Set(["INVALID_REQUEST", "CONTEXT_INVALID", "VALUE_TOO_LARGE", "DAMAGED"]);

export class Report {
  readonly #outcome: Outcome;
  /** One sentence each. */
  readonly problems: readonly string[];

  constructor(outcome: Outcome) {
    this.#outcome = outcome;
    this.problems = [
      ...outcome.problems,
      ...outcome.findings.flatMap(({ rule, problems, checked }) => {
        const nothing = checked === 0 ? [`${rule}: nothing could be checked`] : [];
        return [...problems.map((problem) => `${rule.split(":")[0]!}: ${problem}`), ...nothing];
      }),
      ...this.#unexplained(),
      ...this.#failedAfterHealing(),
    ];
  }

  get isClean(): boolean {
    return this.problems.length === 0;
  }

  get lines(): readonly string[] {
    const { seed, tookMs, folder, hasNetem, faults, dropped } = this.#outcome;
    const kinds = [...faults].map(([kind, count]) => `${kind} ${count}`).join(", ");
    const netem = hasNetem ? [] : ["skipped: late-link, because this kernel has no netem"];
    const shown = this.problems.slice(0, SHOWN_MAX);
    const more = this.problems.length - shown.length;
    return [
      `operations: ${this.#operations()}`,
      `faults: ${kinds}; packets lost ${dropped}`,
      ...netem,
      ...this.#speeds(),
      ...this.#afterKill(),
      this.#unavailability(),
      `checked: ${this.#checked()}`,
      ...shown.map((problem) => `FOUND ${problem}`),
      ...(more > 0 ? [`FOUND ${more} more`] : []),
      ...(existsSync(folder) ? [`logs are in ${folder}`] : []),
      `seed ${seed}: ${this.isClean ? "nothing found" : `${this.problems.length} problems`}` +
        ` in ${(tookMs / 1_000).toFixed(1)} s`,
    ];
  }

  #operations(): string {
    const counts = new Map<string, number>();
    for (const { operation, status, code } of this.#outcome.history) {
      const name = `${operation} ${status === "ok" ? "ok" : code}`;
      counts.set(name, (counts.get(name) ?? 0) + 1);
    }
    const sorted = [...counts].toSorted(([left], [right]) => (left < right ? -1 : 1));
    const hinted = this.#outcome.history.filter((entry) => hintedCount(entry) > 0).length;
    const named = sorted.map(([name, count]) => `${name} ${count}`).join(", ");
    return `${named}; used a fallback ${hinted}`;
  }

  #speeds(): readonly string[] {
    const { history, phases } = this.#outcome;
    return [...phases].map(([name, phase]) => {
      const speed = statsIn(history, phase);
      const rate = `${Math.round(speed.perSecond)} ops/s`;
      const reads = `reads ${ms(speed.readP50Ms)} / ${ms(speed.readP99Ms)}`;
      const writes = `writes ${ms(speed.writeP50Ms)} / ${ms(speed.writeP99Ms)}`;
      return `${name}: ${rate}, ${reads}, ${writes} ms (p50 / p99), ${speed.failed} failed`;
    });
  }

  #afterKill(): readonly string[] {
    const { history, phases } = this.#outcome;
    const [calm, killed] = [phases.get("baseline"), phases.get("one killed")];
    if (calm === undefined || killed === undefined) return [];
    const before = statsIn(history, calm).perSecond;
    const backAfterMs = recoveredAfterMs(history, killed, before);
    const failures = [...failuresIn(history, killed)].map(([name, count]) => `${name} ${count}`);
    const back = backAfterMs === undefined ? "never" : `after ${Math.round(backAfterMs)} ms`;
    const outageMs = Math.round(longestOutageMs(history, killed));
    return [
      `kill -9 of one of five nodes: throughput above 80% ${back}, longest outage ` +
        `${outageMs} ms`,
      `failures after the kill: ${failures.join(", ") || "none"}`,
    ];
  }

  #unavailability(): string {
    const { history, phases } = this.#outcome;
    const during = phases.get("faults")!;
    const changes = history.filter(({ operation }) => operation !== "get");
    const all = Math.round(longestOutageMs(history, during));
    const writes = Math.round(longestOutageMs(changes, during));
    return `longest unavailability: ${all} ms for all operations, ${writes} ms for writes`;
  }

  #checked(): string {
    return this.#outcome.findings
      .map(({ rule, checked }) => `${rule.split(":")[0]!} ${checked}`)
      .join(", ");
  }

  #unexplained(): readonly string[] {
    return this.#outcome.history
      .filter(({ code }) => code !== undefined && UNEXPLAINED.has(code))
      .map(
        ({ key, operation, sequence, code }) => `${key}: ${operation} ${sequence} failed: ${code}`,
      );
  }

  #failedAfterHealing(): readonly string[] {
    const { history, phases } = this.#outcome;
    const { fromMs, toMs } = phases.get("healed")!;
    return history
      .filter(({ invokedAt }) => invokedAt >= fromMs && invokedAt < toMs)
      .filter(isFailure)
      .map(({ key, operation, sequence, code }) => {
        const description = `${operation} ${sequence} failed with ${code}`;
        return `recovery: ${key}: ${description} after all faults had ended`;
      });
  }
}

function ms(value: number): string {
  return value.toFixed(value < 10 ? 1 : 0);
}
