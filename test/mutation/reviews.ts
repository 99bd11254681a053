/** Reads the reviews of surviving mutants. docs/internals/testing.md describes their format. */
import { existsSync, readFileSync } from "node:fs";
import type { Mutant } from "./mutants.ts";

export type SurvivorVerdict = "equivalent" | "liveness";

/** `src/core/cluster/register/round.ts` has its reviews in `register/round.txt`. */
export function reviewFileOf(source: string): string {
  return `test/mutation/survivors/${source.split("/").slice(-2).join("/").replace(/ts$/, "txt")}`;
}

/** Returns the verdicts by the name of a mutant, or by the name of a function and a star. */
export function readReviews(source: string): Map<string, SurvivorVerdict> {
  const path = reviewFileOf(source);
  const reviews = new Map<string, SurvivorVerdict>();
  let verdict: SurvivorVerdict | undefined;
  for (const line of existsSync(path) ? readFileSync(path, "utf8").split("\n") : []) {
    const heading = /^(equivalent|liveness): \S/.exec(line);
    if (heading !== null) verdict = heading[1] as SurvivorVerdict;
    else if (verdict !== undefined && line.startsWith("  ")) reviews.set(line.trim(), verdict);
    else if (line !== "") throw new Error(`${path} has a line without a verdict: ${line}`);
  }
  return reviews;
}

/** Returns the names under which a review can cover the mutant, the most specific one first. */
export function reviewNamesOf({ name }: Mutant): readonly string[] {
  return [name, `${name.slice(0, name.indexOf(":"))}: *`];
}
