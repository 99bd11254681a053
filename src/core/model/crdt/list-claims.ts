/**
 * The mutations of a pop that loses no element if a node dies. The Redis gateway and the simulator
 * both use them.
 *
 *     claim ─▶ hand the elements over ─▶ release
 *       └────▶ a node dies ─▶ the claim expires, and the elements reappear in their places
 */
import type { KeySummary } from "./answer.ts";
import { partPath } from "./data-type.ts";
import { claimed } from "./list-positions.ts";
import type { MutationStep } from "./mutation.ts";

export const CLAIM_MS = 10_000;

export function claimStep(end: "first" | "last", limit: number): MutationStep {
  const range = { by: "rank", start: 0, stop: -1, reverse: end === "last", limit } as const;
  return { kind: "pop", select: { kind: "range", range }, claimMs: CLAIM_MS };
}

/** The coordinator sets the deadline, because its clock decides when the claim expires. */
export function claimDeadlineOf({ cursor }: KeySummary): number {
  return cursor;
}

/** Removes the element that was claimed at `position`. It is safe to repeat. */
export function releaseStep(position: string, untilMs: number): MutationStep {
  return { kind: "remove", path: partPath("list", claimed(position, untilMs)) };
}

/** Whether all elements of a list are claimed. They may then reappear without a write. */
export function hasOnlyClaims({ dataType, size }: KeySummary): boolean {
  return dataType === "list" && size === 0;
}
