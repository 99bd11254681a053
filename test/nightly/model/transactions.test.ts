/** Has spin search every state of transactions.pml within a few bounds. */
import { type Search, testModel } from "./spin.ts";

/** The model describes these macros. */
type Bounds = Readonly<Record<"ELECTIONS" | "PUTS" | "RESENDS" | "BACKUPS", number>>;

const SEARCHES: Readonly<Record<string, Search<Bounds>>> = {
  "two transactions, a put and an election": {
    bounds: { ELECTIONS: 1, PUTS: 1, RESENDS: 0, BACKUPS: 0 },
    controls: {
      X1_CHECK: { ELECTIONS: 0 },
      X1_PENDING: { ELECTIONS: 0 },
      X2_READ: { ELECTIONS: 0, PUTS: 0 },
      X2_PUT: { ELECTIONS: 0 },
      X2_PREPARE: { ELECTIONS: 0, PUTS: 0 },
      X2_HOME: { ELECTIONS: 0, PUTS: 0 },
      X2_MERGE: { ELECTIONS: 0, PUTS: 0 },
      X3_INTENT: { PUTS: 0 },
      X3_CHECK: { PUTS: 0 },
      X4: { ELECTIONS: 0, PUTS: 0 },
      X5_TERM: { PUTS: 0 },
      X5_DOUBT: { PUTS: 0 },
      X6_OPEN: { ELECTIONS: 0, PUTS: 0 },
      X6_PENDING: { ELECTIONS: 0, PUTS: 0 },
      X6_CHOSEN: { ELECTIONS: 0, PUTS: 0 },
      X6_ATTEMPT: { ELECTIONS: 0, PUTS: 0 },
      X7_FINISH: { ELECTIONS: 0, PUTS: 0 },
      X7_DOUBT: { ELECTIONS: 0, PUTS: 0 },
      X7_TERM: { PUTS: 0 },
      X8: { ELECTIONS: 0, PUTS: 0 },
      X9: { ELECTIONS: 0, PUTS: 0 },
      X12: { PUTS: 0 },
    },
  },
  "a resent transaction": {
    bounds: { ELECTIONS: 2, PUTS: 0, RESENDS: 1, BACKUPS: 0 },
    controls: { X10_REPLY: {}, X10_HOME: { ELECTIONS: 0 } },
  },
  "two transactions and a backup": {
    bounds: { ELECTIONS: 1, PUTS: 0, RESENDS: 0, BACKUPS: 1 },
    controls: {
      X13_PREPARE: { ELECTIONS: 0 },
      X13_DECISION: { ELECTIONS: 0 },
      X13_ASK: { ELECTIONS: 0 },
      X13_FINISH: { ELECTIONS: 0 },
    },
  },
};

testModel("transactions", SEARCHES);
