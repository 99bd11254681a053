/** Adds a bucket's default TTL to a mutation that creates a key or replaces all of it. */
import type { MutationStep } from "./mutation.ts";

type TtlStep = Extract<MutationStep, { kind: "replace" | "expire-after" }>;

/** `steps` are those that will run. A mutation that sets or removes an expiry keeps its choice. */
export function withDefaultTtl<Step extends { readonly kind: string }>(
  steps: readonly (Step | TtlStep)[],
  exists: boolean,
  ttlMs: number,
): readonly (Step | TtlStep)[] {
  const has = (...kinds: readonly MutationStep["kind"][]): boolean => {
    return steps.some(({ kind }) => (kinds as readonly string[]).includes(kind));
  };
  if (has("expire-at", "expire-after")) return steps;
  if (!has("replace")) {
    const isNew = (!exists || has("clear")) && has("put", "add");
    return isNew ? [...steps, { kind: "expire-after", ms: ttlMs }] : steps;
  }
  return steps.map((step) => {
    if (!isReplace(step)) return step;
    const hasNoExpiry = step.ttlMs === Infinity || (step.ttlMs === undefined && !exists);
    return hasNoExpiry ? { ...step, ttlMs } : step;
  });
}

function isReplace(step: { readonly kind: string }): step is Extract<TtlStep, { kind: "replace" }> {
  return step.kind === "replace";
}
