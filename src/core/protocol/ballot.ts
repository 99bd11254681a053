/**
 * A Paxos ballot: the number under which a proposer contacts the acceptors of a register.
 *
 *     counter 7, proposer a  <  counter 7, proposer b  <  counter 8, proposer a
 *
 * Ballots are totally ordered and unique. The proposer ID is drawn at random for each boot of a
 * node, and a proposer never repeats a counter. A ballot therefore identifies the one value that
 * was proposed under it.
 *
 *     00                          no ballot: lower than all others
 *     07 00 12 34 56 78 9a bc de  counter varint, proposer u64
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";

export interface Ballot {
  readonly counter: number;
  readonly proposer: number;
}

/** The absence of a ballot. It is lower than every real ballot. */
export const NO_BALLOT: Ballot = { counter: 0, proposer: 0 };
export const COUNTER_MAX: number = 2 ** 48 - 1;
/** The exclusive upper bound of proposer IDs. */
export const PROPOSER_ID_LIMIT: number = Number.MAX_SAFE_INTEGER;

export function isHigherBallot(left: Ballot, right: Ballot): boolean {
  if (left.counter !== right.counter) return left.counter > right.counter;
  return left.proposer > right.proposer;
}

export function isSameBallot(left: Ballot, right: Ballot): boolean {
  return left.counter === right.counter && left.proposer === right.proposer;
}

export function higherBallot(left: Ballot, right: Ballot): Ballot {
  return isHigherBallot(left, right) ? left : right;
}

export function writeBallot(writer: ByteWriter, { counter, proposer }: Ballot): void {
  writer.varint(counter);
  if (counter > 0) writer.u64(proposer);
}

export function readBallot(reader: ByteReader): Ballot {
  const counter = reader.varint();
  if (counter === 0) return NO_BALLOT;
  if (counter > COUNTER_MAX) reader.fail();
  return { counter, proposer: reader.u64() };
}
