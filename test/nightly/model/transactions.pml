/*
 * A model of transactions across partitions, for spin. It follows src/core/cross-partition/, and
 * docs/internals/testing.md says what it leaves out. transactions.test.ts sets these macros:
 *
 *   ELECTIONS  the number of terms that may end
 *   PUTS       1 if one put may write any single scope, or else 0
 *   RESENDS    1 if the second attempt belongs to the same call as the first, or else 0
 *   BACKUPS    1 if a backup reads the journals, or else 0
 *   WITHOUT    the part of a rule of docs/internals/safety-rules.md that a control removes, or 0
 *
 * The scopes 0, 1 and 2 each have their own commit log and one decision row. Attempt 1 covers all
 * of them, and attempt 2 any two. Each checks all of its scopes, and writes any of them, or none.
 *
 * A prepare arrives at most once, at any time. A finish or a question stays in the network forever.
 * A response is recorded when it is sent, and is acted on at any later time. Sets are bitmasks.
 */
mtype = { X1_CHECK, X1_PENDING, X2_READ, X2_PUT, X2_PREPARE, X2_HOME, X2_MERGE, X3_INTENT, X3_CHECK,
  X4, X5_TERM, X5_DOUBT, X6_OPEN, X6_PENDING, X6_CHOSEN, X6_ATTEMPT, X7_FINISH, X7_DOUBT, X7_TERM,
  X8, X9, X10_REPLY, X10_HOME, X12, X13_PREPARE, X13_DECISION, X13_ASK, X13_FINISH }
#define KEEPS(rule) (WITHOUT != rule)
#define WHEN(condition, statements) if :: condition -> statements :: else fi
#define HAS(set, member) ((set) >> (member) & 1)
#define ADD(set, member) set = set | 1 << (member)
#define LOWEST(set) (HAS(set, 0) -> 0 : (HAS(set, 1) -> 1 : 2))
#define HIGHEST(set) (HAS(set, 2) -> 2 : (HAS(set, 1) -> 1 : 0))

/* The chosen state of each log. Rows are the set of their writers, in which 0 stands for the put.
   A hold and a decision are the number of their attempt. */
byte rows[3], hold[3], decision[3];
bit hasReply[3];
#define HAS_INTENT(s) HAS(writes[hold[s]], s)
/* The state before the last entry. A majority has journaled only that, and the leader all of it. */
byte safeRows[3], safeHold[3], safeDecision[3];
#define IS_JOURNALED(s, rule) (!BACKUPS || !KEEPS(rule) || \
  safeRows[s] == rows[s] && safeHold[s] == hold[s] && safeDecision[s] == decision[s])

/* The memory of each leader: a commit whose fate is open, and what it knows of its decision row. */
#define PUT 1
#define DECIDE 2
#define APPLY 3
#define DROP 4
byte proposal[3], proposer[3];
#define UNVERIFIED 0
#define FINISHING 1
#define FREE 2
#define IN_USE 3
byte rowState[3], awaited[3];
#define IS_HELD(s, rule) (hold[s] && KEEPS(rule) && (proposal[s] < APPLY || KEEPS(X2_MERGE)))

/* The attempts, by their numbers. An outdated one runs on a node that has not noticed its
   successor yet. All sets are of scopes. */
#define NEW 1
#define OPEN 2
#define PROPOSED 3
#define CHOSEN 4
#define ENDED 5
byte phase[3], scopes[3], writes[3], home[3], sent[3];
bit isOutdated[3];
byte prepares[3], applies[3], drops[3]; /* the requests in the network */
byte prepared[3], finished[3]; /* the responses */
#define OTHERS(a) (scopes[a] & ~(1 << home[a]))
#define IS_OPEN(a) (phase[a] >= OPEN && phase[a] <= CHOSEN && !isOutdated[a])

/* The serial history. A write takes effect when it is chosen, and a transaction with its decision.
   An attempt is stale if the history of a scope differs from what its plan has seen there. */
byte history[3], planned[3], calls;
bit isStale[3];
byte elections = ELECTIONS, puts = PUTS;
hidden byte at, each, cut, parts;

inline plan(a, s) { ADD(planned[a], s); WHEN(rows[s] != history[s], isStale[a] = 1) }
inline record(writer, s) {
  ADD(history[s], writer); WHEN(HAS(planned[1], s), isStale[1] = 1);
  WHEN(HAS(planned[2], s), isStale[2] = 1)
}
inline takeEffect(a) {
  assert(!isStale[a]); planned[a] = 0;
  for (at : 0 .. 2) { WHEN(HAS(writes[a], at), record(a, at)) };
  WHEN(RESENDS && writes[a], calls++; assert(calls == 1))
}
inline merge(writer, s) { assert(HAS(history[s] & ~rows[s], writer)); ADD(rows[s], writer) }

/* Each entry makes a majority journal the one before it. */
inline nextEntry(s) {
  WHEN(BACKUPS, safeRows[s] = rows[s]; safeHold[s] = hold[s]; safeDecision[s] = decision[s];
    WHEN(hold[s], ADD(prepared[hold[s]], s)))
}
/* A cut lacks the last entry of any logs. A restore applies the intents that its decisions name. */
#define IN_CUT(now, safe, s) (HAS(cut, s) -> safe[s] : now[s])
#define IS_RESTORED(a, s) (HAS(IN_CUT(rows, safeRows, s), a) || HAS(writes[a], s) && \
  IN_CUT(hold, safeHold, s) == a && IN_CUT(decision, safeDecision, home[a]) == a)
inline checkCuts() {
  for (cut : 0 .. 8 * BACKUPS - 1) {
    for (each : 1 .. 2) {
      parts = IS_RESTORED(each, 0) | IS_RESTORED(each, 1) << 1 | IS_RESTORED(each, 2) << 2;
      assert(parts == 0 || parts == writes[each])
    }
  }; skip
}

inline end(a, state) {
  phase[a] = ENDED; sent[a] = 0; WHEN(!isOutdated[a], rowState[home[a]] = state)
}
inline abort(a) { drops[a] = drops[a] | sent[a]; end(a, FREE) }
/* The request times out or loses its term, and its decision may be chosen or not. */
inline doubt(a) {
  WHEN(!KEEPS(X5_DOUBT), drops[a] = OTHERS(a)); end(a, (KEEPS(X7_DOUBT) -> UNVERIFIED : FREE))
}
inline finishAll(a, h) {
  applies[a] = OTHERS(a); rowState[h] = FINISHING; awaited[h] = a
}

/* The steps of attempt n at its home. */
#define H home[n]
#define LEFT(a) (OTHERS(a) & ~sent[a])
#define NEXT(a) (KEEPS(X8) || a == 2 -> LOWEST(LEFT(a)) : HIGHEST(LEFT(a)))
#define IS_PREPARED (phase[n] == OPEN && prepared[n] == OTHERS(n) && !IS_HELD(H, X2_HOME) && \
  (!isOutdated[n] || !KEEPS(X5_TERM)) && !(hasReply[H] && KEEPS(X10_REPLY)))
#define WAITS_FOR(a, s, b) (hold[s] == b && (HAS(prepares[a], s) || s == home[a] && \
  prepared[a] == OTHERS(a)))
#define WAITS(a, b) (phase[a] == OPEN && (WAITS_FOR(a, 0, b) || WAITS_FOR(a, 1, b)))
proctype attempt(byte n) {
  do
  :: d_step { /* It takes the decision row. */
       phase[n] == NEW && rowState[H] == FREE; rowState[H] = IN_USE; phase[n] = OPEN }
  :: d_step { /* It prepares the next scope. */
       phase[n] == OPEN && prepared[n] == sent[n] && LEFT(n);
       at = NEXT(n); ADD(sent[n], at); ADD(prepares[n], at) }
  :: d_step { /* It fails a check, finds the reply of its call, or gives up. */
       phase[n] == OPEN; planned[n] = 0; isStale[n] = 0; abort(n) }
  :: d_step { /* It plans its own part. Without any write, it needs no decision. */
       IS_PREPARED && !proposal[H]; plan(n, H);
       if
       :: writes[n] -> proposal[H] = DECIDE; proposer[H] = n; phase[n] = PROPOSED
       :: else -> takeEffect(n); abort(n)
       fi }
  :: d_step { /* Its plan has seen a pending put, and so takes effect only after that. */
       IS_PREPARED && proposal[H] == PUT && !proposer[H] && !writes[n];
       proposer[H] = n; if :: KEEPS(X1_PENDING) -> phase[n] = PROPOSED :: else -> abort(n) fi }
  :: d_step { phase[n] == PROPOSED || phase[n] == CHOSEN; doubt(n) }
  :: d_step { /* It finishes its participants. */
       phase[n] == CHOSEN && IS_JOURNALED(H, X13_DECISION); end(n, FINISHING); finishAll(n, H) }
  :: d_step { /* No two attempts may wait for each other. */
       WAITS(1, 2) && WAITS(2, 1); assert(false) }
  od
}

/* The steps of the leader of scope n. A plan that sees a pending commit follows it through the
   log, which is the same as waiting for its fate. */
#define MAY_READ_ROW(h) (IS_JOURNALED(h, X13_ASK) && \
  (!proposer[h] || proposal[h] > DECIDE || !KEEPS(X6_PENDING) || !KEEPS(X6_CHOSEN)))
#define ROW(h) (proposal[h] == DECIDE && !KEEPS(X6_CHOSEN) -> proposer[h] : decision[h])
#define IS_COMMITTED(a) (ROW(home[a]) == a || ROW(home[a]) && !KEEPS(X6_ATTEMPT))
inline onPrepare(a) {
  HAS(prepares[a], n) && !proposal[n] && !IS_HELD(n, X2_PREPARE);
  WHEN(KEEPS(X4), prepares[a] = prepares[a] & ~(1 << n)); WHEN(phase[a] == OPEN, plan(a, n));
  nextEntry(n); WHEN(HAS(writes[a], n) || KEEPS(X1_CHECK), hold[n] = a);
  WHEN(!HAS_INTENT(n) || IS_JOURNALED(n, X13_PREPARE), ADD(prepared[a], n)); checkCuts()
}
inline ask(a) {
  KEEPS(X12) && (hold[n] == a || HAS(prepared[a], n)) && MAY_READ_ROW(home[a]) &&
    (!IS_OPEN(a) || !KEEPS(X6_OPEN)) && !HAS((IS_COMMITTED(a) -> applies[a] : drops[a]), n);
  if :: IS_COMMITTED(a) -> ADD(applies[a], n) :: else -> ADD(drops[a], n) fi
}
inline onFinish(a, requests, kind) {
  HAS(requests, n) && !proposal[n] && hold[n] && (hold[n] == a || !KEEPS(X9)); proposal[n] = kind
}
inline confirmFinish(a) {
  HAS(applies[a] & ~finished[a], n) && hold[n] != a && IS_JOURNALED(n, X13_FINISH);
  ADD(finished[a], n)
}
inline endTermOf(a) {
  WHEN(home[a] == n && IS_OPEN(a), isOutdated[a] = 1; WHEN(phase[a] != OPEN, doubt(a)))
}
proctype leader(byte n) {
  do
  :: d_step { onPrepare(1) } :: d_step { ask(1) } :: d_step { confirmFinish(1) }
  :: d_step { onPrepare(2) } :: d_step { ask(2) } :: d_step { confirmFinish(2) }
  :: d_step { onFinish(1, applies[1], APPLY) } :: d_step { onFinish(1, drops[1], DROP) }
  :: d_step { onFinish(2, applies[2], APPLY) } :: d_step { onFinish(2, drops[2], DROP) }
  :: d_step { puts && !proposal[n] && !IS_HELD(n, X2_PUT); puts--; proposal[n] = PUT }
  :: d_step { /* A range waits only for an intent, and shows the rows. They must be complete. */
       !(IS_HELD(n, X2_READ) && HAS_INTENT(n)) && rows[n] != history[n]; assert(false) }
  :: d_step { /* The proposal is chosen and merged. */
       proposal[n]; nextEntry(n); each = proposer[n];
       WHEN(proposal[n] == PUT, record(0, n); merge(0, n));
       WHEN(each, takeEffect(each); WHEN(HAS(writes[each], n), merge(each, n)); decision[n] = each;
         hasReply[n] = RESENDS; WHEN(phase[each] == PROPOSED, phase[each] = CHOSEN));
       WHEN(proposal[n] == APPLY && HAS_INTENT(n), merge(hold[n], n));
       WHEN(proposal[n] >= APPLY, hold[n] = 0); proposal[n] = 0; proposer[n] = 0; checkCuts() }
  :: d_step { /* A decision expires in the queue. */
       proposal[n] == DECIDE && phase[proposer[n]] == ENDED; proposal[n] = 0; proposer[n] = 0 }
  :: d_step { /* An empty entry is chosen. */
       !IS_JOURNALED(n, 255); nextEntry(n) }
  :: d_step { /* The leader verifies the decision row, by finishing the attempt that it names. */
       rowState[n] == UNVERIFIED && MAY_READ_ROW(n);
       each = ROW(n); if :: each -> finishAll(each, n) :: else -> rowState[n] = FREE fi }
  :: d_step { /* All participants of that attempt have finished. */
       rowState[n] == FINISHING &&
         (finished[awaited[n]] == OTHERS(awaited[n]) || !KEEPS(X7_FINISH));
       rowState[n] = FREE; awaited[n] = 0 }
  :: d_step { /* A new term begins. A proposal that it inherits has been chosen by the step above,
                 after its request has ended in doubt. */
       elections; elections--; endTermOf(1); endTermOf(2); proposal[n] = 0; proposer[n] = 0;
       rowState[n] = (KEEPS(X7_TERM) && decision[n] -> UNVERIFIED : FREE); awaited[n] = 0;
       WHEN(hold[n] && (HAS_INTENT(n) -> !KEEPS(X3_INTENT) : !KEEPS(X3_CHECK)), hold[n] = 0) }
  od
}

init {
  byte set;
  atomic {
    scopes[1] = 7; select(set : 0 .. 7); writes[1] = set;
    if
    :: RESENDS -> scopes[2] = scopes[1]; writes[2] = writes[1]
    :: else -> if :: scopes[2] = 3 :: scopes[2] = 5 :: scopes[2] = 6 fi;
       select(set : 0 .. 7); writes[2] = set & scopes[2]; set = 0
    fi;
    home[1] = 2; home[2] = (KEEPS(X10_HOME) -> HIGHEST(scopes[2]) : 1);
    phase[1] = NEW; phase[2] = NEW; rowState[0] = FREE; rowState[1] = FREE; rowState[2] = FREE;
    run attempt(1); run attempt(2); run leader(0); run leader(1); run leader(2)
  };
  /* Nothing stays held, even if the home has sent no finish. */
  timeout; assert(!hold[0] && !hold[1] && !hold[2])
}
