/** Has spin search every state of follower-reads.pml within a few bounds. */
import { type Search, testModel } from "./spin.ts";

/** The model describes these macros. */
type Bounds = Readonly<Record<"VOTERS" | "BALLOTS" | "ENTRIES" | "HOLDS" | "FAULTS", number>>;

const ONE_TERM = { BALLOTS: 1 };
const ONE_ENTRY = { ENTRIES: 1, HOLDS: 0 };
const SMALLEST = { ...ONE_TERM, ...ONE_ENTRY };

const SEARCHES: Readonly<Record<string, Search<Bounds>>> = {
  "the gets of a follower": {
    bounds: { VOTERS: 3, BALLOTS: 2, ENTRIES: 3, HOLDS: 1, FAULTS: 1 },
    controls: {
      L52_SENT: SMALLEST,
      L52_LEADER: SMALLEST,
      L52_BALLOT: ONE_ENTRY,
      L52_ROUND: SMALLEST,
      L52_RESTART: SMALLEST,
      L52_VOTE: ONE_ENTRY,
      L52_PROMISE: ONE_ENTRY,
      L53_TERM: ONE_ENTRY,
      L53_BALLOT: ONE_ENTRY,
      L53_AGREEMENT: SMALLEST,
      L53_MERGE: SMALLEST,
      L54_BEHIND: SMALLEST,
      L54_MERGE: ONE_TERM,
      L54_BALLOT: ONE_ENTRY,
      L54_SEQUENCE: SMALLEST,
      L55_ROOT: SMALLEST,
      L55_SEQUENCE: ONE_TERM,
      L55_SERVE: ONE_ENTRY,
      L55_SKIP: ONE_TERM,
      L55_UNSTORED: ONE_TERM,
      L55_BALLOT: { ENTRIES: 2, HOLDS: 0, FAULTS: 0 },
      L55_LOSS: SMALLEST,
      L55_RECOVERY: ONE_TERM,
      L55_FULL: ONE_TERM,
      L55_DAMAGE: ONE_TERM,
      L55_REPAIR: SMALLEST,
      L56_HOLD: ONE_TERM,
      L56_MERGED: ONE_TERM,
    },
  },
  "the gets of a follower among five voters": {
    bounds: { VOTERS: 5, BALLOTS: 2, ENTRIES: 2, HOLDS: 0, FAULTS: 1 },
    controls: { L52_QUORUM: ONE_ENTRY },
  },
  "the gets of a follower in three terms": {
    bounds: { VOTERS: 3, BALLOTS: 3, ENTRIES: 2, HOLDS: 0, FAULTS: 0 },
    controls: {},
  },
};

testModel("follower-reads", SEARCHES);
