/**
 * The commands of a pop that loses no element if a node dies.
 *
 *     claim ─▶ hand the elements over ─▶ release
 *       └────▶ a node dies ─▶ the claim expires, and the elements reappear in their places
 */
import { bool, oneOf, struct, varint } from "../codec/schema.ts";
import { partPath } from "../model/crdt/data-type.ts";
import type { KeyView, Part } from "../model/crdt/key-view.ts";
import { claimed, isClaim, unclaimed } from "../model/crdt/list-positions.ts";
import type { Command } from "./command.ts";
import {
  FOUND_PARTS,
  foundBytes,
  type FoundParts,
  type KeySummary,
  namesSize,
  NOTHING,
  PART_NAMES,
} from "./fields.ts";
import { PEEK } from "./parts.ts";
import { EXPIRY_MS_MAX } from "../model/causality/register.ts";
import { CommandFailure } from "./command-failure.ts";

export const CLAIM_MS = 10_000;

/**
 * Hides up to one page of elements, and returns them under the names of their claims. The deadline
 * is part of such a name, and follows the clock of the coordinator.
 */
export const CLAIM: Command<
  { readonly from: "first" | "last"; readonly count: number; readonly claimMs: number },
  FoundParts
> = {
  name: "internal|claim",
  effect: "remove",
  input: struct({ from: oneOf(["first", "last"]), count: varint, claimMs: varint }),
  reply: struct(FOUND_PARTS),
  replyBytes: foundBytes,
  run(view, { from, count, claimMs }, context) {
    if (claimMs > EXPIRY_MS_MAX) throw new CommandFailure("a claim must be shorter than 2^48 ms");
    const { summary, parts } = PEEK.run(view, { dataType: "list", from, count }, context);
    const claims = parts.map(([position, value]): Part => {
      const name = claimed(position, Math.floor(view.wallMs) + claimMs);
      moveElement(view, position, name);
      return [name, value];
    });
    return { summary, parts: claims };
  },
};

/** Ends claims, and removes their elements or puts them back. It is safe to repeat. */
export const RELEASE: Command<
  { readonly names: readonly string[]; readonly isDelivered: boolean },
  undefined
> = {
  name: "internal|release",
  effect: "remove",
  input: struct({ names: PART_NAMES, isDelivered: bool }),
  reply: NOTHING,
  inputSize: namesSize,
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
