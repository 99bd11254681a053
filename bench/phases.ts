/** Collects load statistics per phase, and compares each phase with the first, healthy one. */
import type { LoadSample } from "./paced-load.ts";
import { columns } from "./record.ts";

export interface Phase {
  readonly name: string;
  readonly seconds: number;
  readonly perSecond: number;
  readonly failures: Readonly<Record<string, number>>;
  readonly getP50Ms: number;
  readonly getP99Ms: number;
  readonly putP50Ms: number;
  readonly putP99Ms: number;
  /** Ratio to the p99 of the first phase. */
  readonly getP99Ratio: number;
  readonly putP99Ratio: number;
}

export class Phases {
  readonly #all: Phase[] = [];

  get all(): readonly Phase[] {
    return this.#all;
  }

  get before(): Phase {
    return this.#all[0]!;
  }

  add(name: string, sample: LoadSample): void {
    const { getP50Ms, getP99Ms, putP50Ms, putP99Ms, failures } = sample;
    const before = this.#all[0] ?? sample;
    this.#all.push({
      name,
      seconds: sample.ms / 1_000,
      perSecond: (sample.done * 1_000) / sample.ms,
      failures,
      getP50Ms,
      getP99Ms,
      putP50Ms,
      putP99Ms,
      getP99Ratio: getP99Ms / before.getP99Ms,
      putP99Ratio: putP99Ms / before.putP99Ms,
    });
  }
}

/** Formats a table of the phases, followed by the additional measurements. */
export function formatPhases(
  phases: readonly Phase[],
  findings: Readonly<Record<string, number>>,
): string {
  const head = ["", "s", "ops/s", "failed", "get p50", "p99", "ratio", "put p50", "p99", "ratio"];
  const rows = phases.map((phase) => [
    `  ${phase.name}`,
    phase.seconds.toFixed(1),
    String(Math.round(phase.perSecond)),
    failedIn(phase),
    phase.getP50Ms.toFixed(1),
    phase.getP99Ms.toFixed(1),
    phase.getP99Ratio.toFixed(2),
    phase.putP50Ms.toFixed(1),
    phase.putP99Ms.toFixed(1),
    phase.putP99Ratio.toFixed(2),
  ]);
  const others = Object.entries(findings).map(
    ([name, value]) => `  ${name}: ${Math.round(value * 1_000) / 1_000}`,
  );
  return [columns([head, ...rows]), ...others].join("\n");
}

function failedIn({ failures }: Phase): string {
  const codes = Object.entries(failures).map(([code, count]) => `${count} ${code}`);
  return codes.length === 0 ? "0" : codes.join(" ");
}
