/**
 * Moves partitions between nodes until each node's count is between its `low` and `high` bound.
 *
 * A move takes one partition from one node to another, and the caller's `PartitionMover` decides
 * which moves are possible. If an overloaded node cannot give directly to an underloaded one, the
 * move goes through intermediate nodes:
 *
 *     a has 1 too many, d too few; a cannot give to d, but  a -> c  and  c -> d  are possible
 *
 * The shortest chain is used, because each step moves data. This is the augmenting path algorithm
 * of network flow on the small graph of nodes: when no chain remains, no other sequence of moves
 * can improve the result.
 */

export interface PartitionMover {
  /** The number of partitions of each node. `move` keeps it up to date. */
  readonly counts: Uint32Array;
  /** Returns a partition that can move between the two nodes, or -1. It is called often. */
  find(from: number, to: number): number;
  move(partition: number, from: number, to: number): void;
}

export interface CountBounds {
  readonly low: Uint32Array;
  readonly high: Uint32Array;
}

export function balanceCounts(mover: PartitionMover, { low, high }: CountBounds): void {
  const { counts } = mover;
  const hasTooMany = (node: number): boolean => counts[node]! > high[node]!;
  const hasTooFew = (node: number): boolean => counts[node]! < low[node]!;
  const canGive = (node: number): boolean => counts[node]! > low[node]!;
  const canTake = (node: number): boolean => counts[node]! < high[node]!;
  // Serve underloaded nodes first, so that a surplus goes where it is needed.
  drain(mover, hasTooMany, hasTooFew);
  drain(mover, hasTooMany, canTake);
  drain(mover, canGive, hasTooFew);
}

type NodePredicate = (node: number) => boolean;

/**
 * Applies chains until none remains. The loop is bounded because partly applied chains could in
 * theory undo each other forever. No useful run reaches the bound.
 */
function drain(mover: PartitionMover, isSource: NodePredicate, isSink: NodePredicate): void {
  let left = mover.counts.reduce((sum, count) => sum + count, 0);
  for (; left > 0; left--) {
    const chain = shortestChain(mover, isSource, isSink);
    if (chain === undefined || !applyChain(mover, chain)) return;
  }
}

/**
 * Searches breadth first from all sources at once. Returns the nodes from the source to the sink.
 */
function shortestChain(
  mover: PartitionMover,
  isSource: NodePredicate,
  isSink: NodePredicate,
): readonly number[] | undefined {
  const nodeCount = mover.counts.length;
  const reachedFrom = new Int32Array(nodeCount).fill(-1);
  const queue: number[] = [];
  const sinks: number[] = [];
  for (let node = 0; node < nodeCount; node++) {
    if (isSource(node)) queue.push(node);
    else if (isSink(node)) sinks.push(node);
  }
  if (sinks.length === 0) return undefined;
  for (const node of queue) reachedFrom[node] = node;
  for (const from of queue) {
    for (const sink of sinks) {
      if (mover.find(from, sink) < 0) continue;
      return chainTo(from, sink, reachedFrom);
    }
    for (let to = 0; to < nodeCount; to++) {
      if (reachedFrom[to] !== -1 || mover.find(from, to) < 0) continue;
      reachedFrom[to] = from;
      queue.push(to);
    }
  }
  return undefined;
}

function chainTo(last: number, sink: number, reachedFrom: Int32Array): readonly number[] {
  const chain = [sink, last];
  for (let node = last; reachedFrom[node] !== node;) {
    node = reachedFrom[node]!;
    chain.push(node);
  }
  return chain.reverse();
}

/**
 * Applies the moves from the sink backward, so that each node gives before it takes. Rarely, a move
 * blocks the preceding one, and the rest of the chain is skipped. Returns true if anything moved,
 * in which case the search continues.
 */
function applyChain(mover: PartitionMover, chain: readonly number[]): boolean {
  for (let step = chain.length - 1; step > 0; step--) {
    const from = chain[step - 1]!;
    const to = chain[step]!;
    const partition = mover.find(from, to);
    if (partition < 0) return step < chain.length - 1;
    mover.move(partition, from, to);
  }
  return true;
}
