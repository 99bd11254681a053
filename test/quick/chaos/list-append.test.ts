/** The checker of list-append histories must find each anomaly, and accept correct histories. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  findAnomalies,
  type ListStep,
  type ListTransaction,
} from "../../support/chaos/list-append.ts";

/**
 * Parses a transaction such as "0-9 x=1,2 y+3", which runs from 0 to 9, reads [1, 2] in x, and
 * appends 3 to y. Its outcome may come first.
 */
function parse(text: string): ListTransaction {
  const [, outcome = "committed", startedAt, endedAt, rest] =
    /^(?:(aborted|unknown) )?(\d+)-(\d+) (.*)$/.exec(text)!;
  const steps = rest!.split(" ").map((step): ListStep => {
    const [key, elements] = [step[0]!, (step.match(/\d+/g) ?? []).map(Number)];
    return step[1] === "+" ? { key, append: elements[0]! } : { key, read: elements };
  });
  const times = { startedAt: Number(startedAt), endedAt: Number(endedAt) };
  return { outcome: outcome as ListTransaction["outcome"], ...times, steps };
}

const CORRECT: Readonly<Record<string, readonly string[]>> = {
  "a serial history": ["0-1 x= x+1 x=1 x+2 y+3", "2-3 x=1,2 y+4 y=3,4", "4-5 x=1,2 y=3,4"],
  "overlapping transactions in either order": ["0-5 x+1", "1-6 x+2", "2-7 x=", "8-9 x=2,1"],
  "a read that begins at the instant of an end": ["0-1 x+1", "1-2 x=", "8-9 x=1"],
  "an aborted transaction with impossible reads": ["aborted 0-1 x=7 x+1", "8-9 x="],
  "an unknown outcome without an effect": ["unknown 0-1 x=7 x+1", "8-9 x="],
  "an unknown outcome with a late effect": ["unknown 0-1 x+1 y+2", "2-3 x=", "8-9 x=1 y=2"],
  "an append that only a transaction with an unknown outcome has read": [
    "0-1 x+1",
    "unknown 2-3 x=1 y+2",
    "8-9 y=2",
  ],
};

/** Each case has the first anomaly, and then its history. */
const WRONG: Readonly<Record<string, readonly string[]>> = {
  "a dirty write": [
    "cycle: T0 -ww x-> T1 -ww y->",
    "0-5 x+1 y+2",
    "0-5 x+3 y+4",
    "8-9 x=1,3 y=4,2",
  ],
  "a circular flow of information": ["cycle: T0 -wr x-> T1 -wr y->", "0-5 x+1 y=2", "0-5 y+2 x=1"],
  "a read of half a transaction": [
    "cycle: T0 -wr x-> T1 -rw y->",
    "0-5 x+1 y+2",
    "0-5 x=1 y=",
    "8-9 x=1 y=2",
  ],
  "write skew": ["cycle: T0 -rw x-> T1 -rw y->", "0-5 x= y+1", "0-5 y= x+2", "8-9 x=2 y=1"],
  "a lost update": ["cycle: T0 -ww x-> T1 -rw x->", "0-5 x= x+1", "0-5 x= x+2", "8-9 x=1,2"],
  "a long fork": [
    "cycle: T0 -wr x-> T2 -rw y-> T1 -wr y-> T3 -rw x->",
    "0-5 x+1",
    "0-5 y+2",
    "0-5 x=1 y=",
    "0-5 x= y=2",
  ],
  "a stale get": ["cycle: T0 -rt-> T2 -rw x->", "0-1 x+1", "0-2 y=", "3-4 x=", "8-9 x=1"],
  "two gets that see the parts of a transaction at different times": [
    "cycle: T0 -wr x-> T1 -rt-> T2 -rw y->",
    "0-7 x+1 y+2",
    "1-2 x=1",
    "3-4 y=",
    "8-9 y=2",
  ],
  "a read of a later transaction": ["cycle: T0 -rt-> T1 -wr x->", "0-1 x=1", "unknown 2-3 x+1"],
  "an aborted read": ["aborted read: x has 1 of T0", "aborted 0-1 x+1", "8-9 x=1"],
  "an intermediate read": [
    "intermediate read: T1 read [1] in x, but T0 appended more",
    "0-5 x+1 x+2",
    "0-5 x=1",
    "8-9 x=1,2",
  ],
  "an element of another key": ["invented element: y has 1", "0-1 x+1", "8-9 x=1 y=1"],
  "an append that acts twice": ["duplicated append: x has 1 of T0", "0-1 x+1", "8-9 x=1,1"],
  "a lost append": ["lost append: T0 appended 2 to y, which has []", "0-1 x+1 y+2", "8-9 x=1 y="],
  "half of a transaction with an unknown outcome": [
    "lost append: T0 appended 2 to y, which has []",
    "unknown 0-1 x+1 y+2",
    "8-9 x=1 y=",
  ],
  "reads of two orders": [
    "diverging reads: T2 read [2] in x, which has [1,2]",
    "0-5 x+1",
    "0-5 x+2",
    "0-5 x=2",
    "8-9 x=1,2",
  ],
  "a read that misses its own append": [
    "own appends: T0 read [] in x after it appended [1]",
    "0-1 x+1 x=",
    "8-9 x=1",
  ],
  "a read of its own later append": [
    "own appends: T0 read [1] in x after it appended []",
    "0-1 x=1 x+1",
  ],
  "appends in the wrong order": [
    "own appends: T0 appended 2 to x, which has [2,1]",
    "0-1 x+1 x+2",
    "8-9 x=2,1",
  ],
};

for (const [name, history] of Object.entries(CORRECT)) {
  test(`list-append: accepts ${name}`, () => {
    assert.deepEqual(findAnomalies(history.map(parse)), []);
  });
}

for (const [name, [expected, ...history]] of Object.entries(WRONG)) {
  test(`list-append: finds ${name}`, () => {
    const [first] = findAnomalies(history.map(parse));
    assert.equal(`${first?.kind}: ${first?.detail}`, expected);
  });
}
