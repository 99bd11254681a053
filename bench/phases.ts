/**
 * What a load has met in stretches of time, each beside the first one, when nothing was wrong.
 */
import type { Cut } from "./paced-load.ts";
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
  /** To the p99 of the first stretch. */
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

  add(name: string, cut: Cut): void {
    const { getP50Ms, getP99Ms, putP50Ms, putP99Ms, failures } = cut;
    const before = this.#all[0] ?? cut;
    this.#all.push({
      name,
      seconds: cut.ms / 1_000,
      perSecond: (cut.done * 1_000) / cut.ms,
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

/** A table, and below it what else there is to say. */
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
