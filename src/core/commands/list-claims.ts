/**
 * The commands of a pop that loses no element if a node dies.
 *
 *     claim ─▶ hand the elements over ─▶ release
 *       └────▶ a node dies ─▶ the claim expires, and the elements reappear in their places
 */
import { partPath } from "../model/crdt/data-type.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import type { Part } from "../model/crdt/part.ts";
import { claimed, isClaim, unclaimed } from "../model/crdt/list-positions.ts";
import type { KeySummary } from "./fields.ts";
import { peek } from "./parts.ts";
import { EXPIRY_MS_MAX } from "../model/causality/register.ts";
import { CommandFailure } from "./command-failure.ts";
import type { Implementation } from "./command.ts";
import { CLAIM_SIGNATURE, RELEASE_SIGNATURE } from "./signatures.ts";

export const CLAIM_MS = 10_000;

/**
 * Hides up to one page of elements, and returns them under the names of their claims. The deadline
 * is part of such a name, and follows the clock of the coordinator.
 */
export const CLAIM: Implementation<typeof CLAIM_SIGNATURE> = {
  ...CLAIM_SIGNATURE,
  run(view, { from, count, claimMs }, context) {
    if (claimMs > EXPIRY_MS_MAX) throw new CommandFailure("a claim must be shorter than 2^48 ms");
    const { summary, parts } = peek(view, { dataType: "list", from, count }, context);
    const claims = parts.map(([position, value]): Part => {
      const name = claimed(position, Math.floor(view.wallMs) + claimMs);
      moveElement(view, position, name);
      return [name, value];
    });
    return { summary, parts: claims };
  },
};

/** Ends claims, and removes their elements or puts them back. It is safe to repeat. */
export const RELEASE: Implementation<typeof RELEASE_SIGNATURE> = {
  ...RELEASE_SIGNATURE,
  run(view, { names, isDelivered }, context) {
    context.expect("list");
    for (const name of names.filter(isClaim)) {
      if (isDelivered) view.remove(partPath("list", name));
      else moveElement(view, name, unclaimed(name));
    }
    return undefined;
  },
};

/** Whether all elements of a list are claimed. They may then reappear without a write. */
export function hasOnlyClaims({ dataType, size }: KeySummary): boolean {
  return dataType === "list" && size === 0;
}

/** The put comes first, so that the list is never empty and keeps its TTL. */
function moveElement(view: KeyView, from: string, to: string): void {
  const value = view.get(partPath("list", from));
  if (value === undefined) return;
  view.put(partPath("list", to), value);
  view.remove(partPath("list", from));
}
