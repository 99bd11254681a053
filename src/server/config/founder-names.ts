/** Who founds a cluster whose nodes are all started alike: their names follow from any of them. */
import type { NodeId } from "../../core/model/ring/node-id.ts";

/** Those with the numbers 0 to `count` - 1 in place of its own; none when it has no number. */
export function foundersLike(id: NodeId, count: number): readonly NodeId[] {
  const [, name] = /^(.*?)(?:0|[1-9][0-9]*)$/.exec(id) ?? [];
  if (name === undefined) return [];
  return Array.from({ length: count }, (_, number) => `${name}${number}` as NodeId);
}
