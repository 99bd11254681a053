/** Has spin search every state of commit-log.pml within a few bounds. */
import { type Search, testModel } from "./spin.ts";

/** The model describes these macros. */
type Bounds = Readonly<Record<"BALLOTS" | "ENTRIES" | "ROUNDS" | "LOSSES" | "MOVES", number>>;

const SEARCHES: Readonly<Record<string, Search<Bounds>>> = {
  "elections, writes and reads": {
    bounds: { BALLOTS: 3, ENTRIES: 3, ROUNDS: 2, LOSSES: 0, MOVES: 0 },
    controls: {
      L1_PREPARE: {},
      L1_ACCEPT: {},
      L1_CONFIRM: {},
      L1_PROMISE: { ENTRIES: 2 },
      L3: {},
      L4: {},
      L5: {},
      L7_TERM: {},
      L7_ENTRY: {},
      L8_BALLOT: { ENTRIES: 2 },
      L8_SEQUENCE: {},
      L8_ROUND: {},
      L9_TAIL: {},
      L9_WAIT: {},
      L10: {},
      L12: {},
      L13: {},
      L14: {},
    },
  },
  "a lost disk": {
    bounds: { BALLOTS: 3, ENTRIES: 3, ROUNDS: 1, LOSSES: 0b111, MOVES: 0 },
    controls: {
      L11: { BALLOTS: 2, ENTRIES: 2 },
      L15: { BALLOTS: 2 },
      L26_OWNER: { BALLOTS: 2 },
      L27_ALL: { BALLOTS: 2 },
      L27_PROMISE: { BALLOTS: 2 },
      L27_TAIL: { BALLOTS: 2 },
      L28: { BALLOTS: 2 },
    },
  },
  "a move": {
    bounds: { BALLOTS: 3, ENTRIES: 1, ROUNDS: 1, LOSSES: 0, MOVES: 1 },
    controls: {
      L31: { BALLOTS: 2 },
      L32: { BALLOTS: 2 },
      L33_LEAD: { BALLOTS: 2 },
      L33_PROMISE: {},
    },
  },
  "a move whose new owner loses its disk": {
    bounds: { BALLOTS: 2, ENTRIES: 1, ROUNDS: 1, LOSSES: 0b1000, MOVES: 1 },
    controls: { L26_HOLDER: {}, DRAIN: {} },
  },
  "a move whose old owner loses its disk": {
    bounds: { BALLOTS: 2, ENTRIES: 1, ROUNDS: 1, LOSSES: 0b111, MOVES: 1 },
    controls: { FENCE: { LOSSES: 0b1 } },
    isOptional: true,
  },
};

testModel("commit-log", SEARCHES, ({ MOVES, BALLOTS, LOSSES }) => {
  return MOVES > 0 && (BALLOTS > 2 || LOSSES > 0);
});
