/**
 * Maps a fault to the condition of each link, as a pure function.
 *
 *     isolate, deaf, mute    one node is cut off in both directions, inbound, or outbound
 *     split, bridge, ring    two | three;  two | two, and one that reaches all;  neighbors only
 *     client-cut             one client is cut off from three nodes
 *     loss, slow-link,       all peer links of one node; for odd-numbered faults, only the
 *     late-link              inbound direction
 *
 * An odd-numbered `isolate` also cuts the node off from the clients. An odd-numbered `split` puts
 * one client on each side.
 */
import { type LinkCondition, OPEN } from "./link-condition.ts";
import type { Fault } from "./fault-plan.ts";

const CUT: LinkCondition = { ...OPEN, isCut: true };

/** Hosts numbered `nodeCount` and above are clients. */
export function conditionUnder(
  fault: Fault,
  from: number,
  to: number,
  nodeCount: number,
): LinkCondition {
  const ends = [from, to];
  const isBetweenNodes = from < nodeCount && to < nodeCount;
  const one = fault.nodes[0]!;
  switch (fault.kind) {
    case "isolate":
      return ends.includes(one) && (isBetweenNodes || fault.number % 2 === 1) ? CUT : OPEN;
    case "deaf":
      return to === one && isBetweenNodes ? CUT : OPEN;
    case "mute":
      return from === one && isBetweenNodes ? CUT : OPEN;
    case "split":
      return sideOf(fault, from, 2, nodeCount) === sideOf(fault, to, 2, nodeCount) ||
        (!isBetweenNodes && fault.number % 2 === 0)
        ? OPEN
        : CUT;
    case "bridge":
      return isBetweenNodes && areApart(fault, from, to) ? CUT : OPEN;
    case "ring":
      return isBetweenNodes && !areNeighbors(fault, from, to) ? CUT : OPEN;
    case "client-cut": {
      const client = nodeCount + (fault.number % 2);
      const others = fault.nodes.slice(0, 3);
      return ends.includes(client) && ends.some((end) => others.includes(end)) ? CUT : OPEN;
    }
    case "loss":
    case "slow-link":
    case "late-link": {
      const isTouched = isBetweenNodes && (to === one || (from === one && fault.number % 2 === 0));
      return isTouched ? degradationOf(fault) : OPEN;
    }
    default:
      return OPEN;
  }
}

function degradationOf({ kind, amount }: Fault): LinkCondition {
  if (kind === "loss") return { ...OPEN, lossShare: amount / 100 };
  if (kind === "slow-link") return { ...OPEN, kilobits: amount };
  const late = { delayMs: amount, jitterMs: Math.ceil(amount / 3) };
  return { ...OPEN, ...late, duplicateShare: 0.05, reorderShare: 0.1 };
}

/** Returns true for the side with the `first` leading nodes and the first client. */
function sideOf({ nodes }: Fault, host: number, first: number, nodeCount: number): boolean {
  if (host >= nodeCount) return host === nodeCount;
  return nodes.indexOf(host) < first;
}

/** The first two nodes are cut off from the next two. The last node reaches all. */
function areApart({ nodes }: Fault, from: number, to: number): boolean {
  const [left, right] = [nodes.indexOf(from), nodes.indexOf(to)];
  if (Math.max(left, right) === 4) return false;
  return left < 2 !== right < 2;
}

function areNeighbors({ nodes }: Fault, from: number, to: number): boolean {
  const distance = Math.abs(nodes.indexOf(from) - nodes.indexOf(to));
  return distance === 1 || distance === nodes.length - 1;
}
