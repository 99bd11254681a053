/**
 * A ballot: the number under which a proposer asks the acceptors of a register.
 *
 *     counter 7, proposer a  <  counter 7, proposer b  <  counter 8, proposer a
 *
 * Ballots are in total order, and no two proposals ever have the same one: a proposer is one boot
 * of one node, under a number drawn at random, and never repeats a counter. So a ballot stands for
 * the one value that was proposed under it.
 *
 *     00                          none: lower than all others
 *     07 00 12 34 56 78 9a bc de  counter varint, proposer u64
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";

export interface Ballot {
  readonly counter: number;
  readonly proposer: number;
}

/** Who asks under it binds nobody. */
export const NO_BALLOT: Ballot = { counter: 0, proposer: 0 };
export const COUNTER_MAX: number = 2 ** 48 - 1;
/** Proposers are drawn below this. */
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
