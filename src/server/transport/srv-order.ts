/**
 * Orders the targets of an SRV record as in RFC 2782: by ascending priority, and within a priority
 * by weighted random selection.
 *
 *     weights 0 1 3, random 0.6 × 4      sums 0 1 4      picks the third, the first sum ≥ 2.4
 *     weights 0 1,   random 0.0 × 1      sums 0 1        picks the first, despite its weight 0
 */
export interface SrvTarget {
  readonly name: string;
  readonly port: number;
  readonly priority: number;
  readonly weight: number;
}

/** `random` returns numbers in [0, 1). */
export function orderSrvTargets(
  targets: readonly SrvTarget[],
  random: () => number,
): readonly SrvTarget[] {
  const rest = targets.toSorted(compareTargets);
  const ordered: SrvTarget[] = [];
  while (rest.length > 0) {
    const { priority } = rest[0]!;
    const end = rest.findIndex((target) => target.priority !== priority);
    const samePriority = end < 0 ? rest : rest.slice(0, end);
    const at = pickWeighted(samePriority, random);
    ordered.push(...rest.splice(at, 1));
  }
  return ordered;
}

function pickWeighted(samePriority: readonly SrvTarget[], random: () => number): number {
  const total = samePriority.reduce((sum, { weight }) => sum + weight, 0);
  const threshold = random() * total;
  let sum = 0;
  for (const [index, { weight }] of samePriority.entries()) {
    sum += weight;
    if (sum >= threshold) return index;
  }
  return samePriority.length - 1;
}

/** A total order, so that the result does not depend on the order of the DNS response. */
function compareTargets(one: SrvTarget, other: SrvTarget): number {
  if (one.priority !== other.priority) return one.priority - other.priority;
  if (one.weight !== other.weight) return one.weight - other.weight;
  if (one.name !== other.name) return one.name < other.name ? -1 : 1;
  return one.port - other.port;
}
