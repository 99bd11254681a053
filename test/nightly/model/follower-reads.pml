/*
 * A model of the gets that a follower answers, for spin. It follows src/core/commit-log/followers/,
 * and assumes the rules that commit-log.pml checks. docs/internals/testing.md says what it leaves
 * out. follower-reads.test.ts sets these macros:
 *
 *   VOTERS   3 or 5. Node 0 is the follower, and only the others lead.
 *   BALLOTS  the number of terms (at most 3)
 *   ENTRIES  the number of entries after the first one, which is empty (at most 4)
 *   HOLDS    1 if transactions across partitions may hold the scope of both keys, or else 0
 *   FAULTS   1 if the follower may restart, lose its vote or disk, and fail to write, or else 0
 *   WITHOUT  the rule of docs/internals/safety-rules.md that a control removes, or 0
 *
 * An entry takes effect when a leader first has all of it in its rows. Only then can it be
 * acknowledged, or can a get on a leader return it. The model asserts that a run of two gets returns
 * the state of the log at a moment between its arrival and its response. No later get on any node
 * can then return less, so one follower stands for all.
 *
 * A request stays in the network forever, so it can be lost, late or repeated. A confirmation is
 * recorded when it is cast, and the follower acts on it at any later time, or never. The rows of the
 * other nodes are not recorded, so a repair may bring any delta that a leader has merged.
 */
mtype = { L52_SENT, L52_QUORUM, L52_LEADER, L52_BALLOT, L52_ROUND, L52_RESTART, L52_VOTE,
  L52_PROMISE, L53_TERM, L53_BALLOT, L53_AGREEMENT, L53_MERGE, L54_BEHIND, L54_MERGE, L54_BALLOT,
  L54_SEQUENCE, L55_ROOT, L55_SEQUENCE, L55_SERVE, L55_SKIP, L55_UNSTORED, L55_BALLOT, L55_LOSS,
  L55_RECOVERY, L55_FULL, L55_DAMAGE, L55_REPAIR, L56_HOLD, L56_MERGED }
#define KEEPS(rule) (WITHOUT != rule)
#define WHEN(condition, statements) if :: condition -> statements :: else fi
#define MAX(x, y) ((x) > (y) -> (x) : (y))
#define HAS(set, member) ((set) >> member & 1) /* Sets are bitmasks. */
#define COVERS(set, part) ((part & ~(set)) == 0)
#define IS_QUORUM(set) \
  (2 * (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4)) > VOTERS)

/* An entry is empty, lists the hold, or writes both keys. A write is named by the ballot that has
   first proposed it, and is the finish if it follows a hold. Rows are sets of deltas. */
#define EMPTY 0
#define HOLD 4
#define UP_TO(s) (deltas & (1 << 2 * (s)) - 1) /* the rows after entry s */
#define DELTAS(s) (deltas & (3 << 2 * (s)) >> 2)
#define FIRST_KEY 85
byte chosen, chosenAt[ENTRIES + 1], deltas; /* the last chosen sequence, and all chosen deltas */
byte effective; /* the last entry that has taken effect */
byte spread; /* the deltas that any leader has merged, which repair may have copied to any node */

/* AT stands for a ballot and a sequence. A later tail has a higher one, and 0 is none. */
#define AT(b, s) ((b - 1) * (ENTRIES + 1) + s + 1)
#define BALLOT(at) ((at + ENTRIES) / (ENTRIES + 1))
#define SEQUENCE(at) ((at + ENTRIES) % (ENTRIES + 1))
#define TAILS (BALLOTS * (ENTRIES + 1))
bit isSent[TAILS + 1]; /* the accept requests in the network */
byte entry[TAILS + 1], promised[VOTERS] = 1;

/* The term of each ballot. `latest` is the sequence of the last entry that it has sent. */
#define SENT 1
#define CHOSEN 2
#define MERGING 3
#define IDLE 4
byte terms, leader[BALLOTS + 1], latest[BALLOTS + 1], phase[BALLOTS + 1], electors;
bit isLeading[BALLOTS + 1]; /* whether the inherited entry is merged */

/* The follower. Its rows can be anything while they are not exact, so they are not recorded then. */
byte tail, rows;
bit isMerged, isMerging, isExact, canVote = 1, reusesRounds;
#define MERGED (SEQUENCE(tail) + isMerged - 1) /* the last entry that it has merged */
#define ADD(new) WHEN(isExact, rows = rows | new)

/* Its barrier, whose gets must see the entry `least`. The leader's rows may have had any deltas of
   `extra` when it reported its root, besides those up to its position. */
byte ballot, least, position, extra;
bit servesGets, hasQuorum, hasPosition;
hidden byte at, votes;
#define COMPARES (!servesGets || !KEEPS(L55_SERVE))
inline forgetVotes() { hasQuorum = 0; hasPosition = 0; position = 0; extra = 0 }
inline endBarrier() { servesGets = 0; least = 0; WHEN(KEEPS(L52_RESTART), ballot = 0; forgetVotes()) }
inline clear(rule) { WHEN(KEEPS(rule) && isExact, isExact = 0; rows = 0; endBarrier()) }

/* The steps of the leader of ballot b. Promises only disable steps, so a bare quorum gives them,
   all at once. An entry that a former leader finds chosen was chosen before the next election. */
inline send(s, new) { isSent[AT(b, s)] = 1; entry[AT(b, s)] = new; latest[b] = s; phase[b] = SENT }
#define JOINS(x) x < VOTERS && !HAS(electors, x) && !IS_QUORUM(electors) -> \
  electors = electors | 1 << x
#define LEADS(x) x < VOTERS && x <= b -> leader[b] = x /* The later nodes are symmetric. */
#define INHERITS(old) old < b && chosen < ENTRIES && isSent[AT(old, chosen + 1)] -> \
  send(chosen + 1, entry[AT(old, chosen + 1)])
#define MAY_PROPOSE (phase[b] == IDLE && latest[b] < ENTRIES)
active [BALLOTS] proctype term() {
  unsigned b : 2 = _pid + 1;
  atomic {
    terms == b - 1; terms = b;
    if :: LEADS(1) :: LEADS(2) :: LEADS(3) :: b == 3 && VOTERS == 5 -> leader[b] = 4 fi;
    electors = 1 << leader[b];
    do
    :: canVote && JOINS(0) :: JOINS(1) :: JOINS(2) :: JOINS(3) :: JOINS(4)
    :: IS_QUORUM(electors) -> break
    od;
    skip; /* A break must not jump into a d_step. */
    d_step {
      for (at : 0 .. VOTERS - 1) { WHEN(HAS(electors, at), promised[at] = b) };
      for (at : 1 .. b - 1) { /* A promise ends an earlier term of its node. */
        WHEN(leader[at] && HAS(electors, leader[at]),
          leader[at] = 0; latest[at] = 0; phase[at] = 0; isLeading[at] = 0) };
      electors = 0 };
    if :: send(chosen, chosenAt[chosen]) :: INHERITS(1) :: INHERITS(2) fi
  };
  do
  :: d_step { MAY_PROPOSE; send(latest[b] + 1, b) }
  :: d_step { MAY_PROPOSE && chosenAt[latest[b]] != HOLD; send(latest[b] + 1, EMPTY) }
  :: d_step { MAY_PROPOSE && HOLDS; send(latest[b] + 1, HOLD) }
  :: d_step { /* A quorum accepts the entry. */
       phase[b] == SENT && b == terms; phase[b] = CHOSEN;
       chosen = latest[b]; at = entry[AT(b, chosen)]; chosenAt[chosen] = at;
       WHEN(at != EMPTY && at != HOLD, deltas = deltas | 3 << 2 * (chosen - 1)) }
  :: d_step { /* The leader merges the first slice. */
       phase[b] == CHOSEN && DELTAS(latest[b]);
       spread = spread | DELTAS(latest[b]) & FIRST_KEY; phase[b] = MERGING }
  :: d_step { /* It merges all of the entry, and acknowledges it. */
       phase[b] == CHOSEN || phase[b] == MERGING; effective = MAX(effective, latest[b]);
       spread = spread | UP_TO(effective); phase[b] = IDLE; isLeading[b] = 1 }
  :: d_step { /* It confirms the barrier with its position. */
       (ballot == b || ballot > b && !KEEPS(L53_BALLOT)) &&
         (isLeading[b] || !KEEPS(L53_TERM) && latest[b]) &&
         (phase[b] != MERGING || !KEEPS(L53_MERGE));
       hasPosition = 1; position = latest[b] - (phase[b] != IDLE);
       extra = (COMPARES -> spread : 0) }
  od
}

/* The steps of the follower for the request to accept `next`, which first merges the entry before
   it. Without a vote, it is the tail that a recovery has found. A skip must clear `isExact` before
   that merge, because the new entry may never be stored (L55_UNSTORED). */
#define MAY_ACCEPT (isSent[next] && next > tail && (BALLOT(next) >= promised[0] || !canVote))
#define IS_SKIP (SEQUENCE(next) > SEQUENCE(tail) + 1 && (canVote || KEEPS(L55_RECOVERY)))
#define PREVIOUS (SEQUENCE(next) -> DELTAS(SEQUENCE(next) - 1) : 0)
#define IS_PREVIOUS_MERGED (next == tail + 1 && isMerged)
inline mergePrevious(keys) {
  WHEN(IS_SKIP && KEEPS(L55_UNSTORED), clear(L55_SKIP));
  WHEN(!IS_PREVIOUS_MERGED, ADD(PREVIOUS & keys))
}
inline store() {
  WHEN(IS_SKIP, clear(L55_SKIP)); WHEN(BALLOT(next) != BALLOT(tail), clear(L55_BALLOT));
  tail = next; isMerged = 0; isMerging = 0; promised[0] = MAX(promised[0], BALLOT(next))
}
active [TAILS] proctype acceptor() {
  unsigned next : 4 = _pid - BALLOTS + 1;
  do
  :: d_step { MAY_ACCEPT; mergePrevious(255); store() }
  :: d_step { /* It merges only the first slice. The request may then be dropped. */
       MAY_ACCEPT && PREVIOUS && !IS_PREVIOUS_MERGED; mergePrevious(FIRST_KEY); isMerging = 1 }
  :: d_step { /* The disk is too full for the new entry. */
       FAULTS && MAY_ACCEPT; mergePrevious(255) }
  :: d_step { /* The second row is damaged, so the merge leaves it out. */
       FAULTS && MAY_ACCEPT && PREVIOUS && !IS_PREVIOUS_MERGED;
       mergePrevious(FIRST_KEY); clear(L55_DAMAGE); store() }
  od
}

/* Anti-entropy, a hint or a refill gives the follower one delta of one row. */
active [2 * ENTRIES] proctype repair() {
  unsigned delta : 3 = _pid - BALLOTS - TAILS;
  do :: d_step { isExact && HAS(spread & ~rows, delta); ADD(1 << delta); clear(L55_REPAIR) } od
}

/* The gets arrive just before their barrier, because earlier ones need to see less. The voters
   confirm it at once, because their promises only rise. */
inline sendBarrier(new) {
  WHEN(new != ballot || KEEPS(L52_ROUND) && !reusesRounds, forgetVotes());
  ballot = new; servesGets = isExact || !KEEPS(L55_SERVE); least = (servesGets -> effective : 0);
  votes = (canVote || !KEEPS(L52_VOTE)) && (promised[0] <= new || !KEEPS(L52_PROMISE));
  for (at : 1 .. VOTERS - 1) {
    WHEN(promised[at] <= new || !KEEPS(L52_BALLOT), votes = votes | 1 << at) };
  WHEN(servesGets && (IS_QUORUM(votes) || HAS(votes, 0) && !KEEPS(L52_QUORUM)), hasQuorum = 1)
}
inline restart() {
  isExact = 0; rows = 0; isMerged = 0; isMerging = 0; reusesRounds = !KEEPS(L52_RESTART); endBarrier()
}
#define IS_COMPLETE (hasQuorum && (hasPosition || !KEEPS(L52_LEADER)))
#define IS_HELD ((isMerged || !KEEPS(L56_MERGED) -> entry[tail] : chosenAt[MAX(MERGED, 0)]) == HOLD)
#define IS_STATE(s) (least <= s && s <= effective && rows == UP_TO(s))
active proctype follower() {
  do
  :: d_step { tail; sendBarrier(promised[0]) }
  :: d_step { tail; sendBarrier(BALLOT(tail)) } /* The ballot of the tail would be safe too. */
  :: d_step { /* A get joins the barrier in flight. */
       !KEEPS(L52_SENT) && servesGets; least = effective }
  :: d_step { /* The position shows that the tail is chosen, so the follower merges it. */
       hasPosition && tail && !isMerged && (BALLOT(tail) == ballot || !KEEPS(L54_BALLOT)) &&
         (SEQUENCE(tail) == position || !KEEPS(L54_SEQUENCE));
       assert(SEQUENCE(tail) <= chosen && entry[tail] == chosenAt[SEQUENCE(tail)]);
       ADD(DELTAS(SEQUENCE(tail))); isMerged = 1 }
  :: atomic { /* Its rows have become the same as the leader's. */
       COMPARES && hasPosition && tail && !isExact &&
         (MERGED == position || MERGED > position && !KEEPS(L55_SEQUENCE));
       isExact = 1; rows = (KEEPS(L53_AGREEMENT) && KEEPS(L55_ROOT) -> UP_TO(position) : 0);
       extra = extra & ~rows;
       do
       :: extra -> if :: ADD(extra & ~(extra - 1)) :: skip fi; extra = extra & extra - 1
       :: else -> break
       od;
       WHEN(KEEPS(L55_SERVE), endBarrier()) }
  :: d_step { /* It reads both keys. The transaction of a hold is acknowledged at once. */
       servesGets && isExact && IS_COMPLETE && (MERGED >= position || !KEEPS(L54_BEHIND)) &&
         (!isMerging || !KEEPS(L54_MERGE)) && (!IS_HELD || !KEEPS(L56_HOLD));
       assert(IS_STATE(0) || IS_STATE(1) || IS_STATE(2) || IS_STATE(3) || IS_STATE(4));
       assert(chosenAt[least] != HOLD || rows != UP_TO(least)) }
  :: d_step { /* The disk is too full for the next slice. */
       FAULTS && isMerging; isMerging = 0; clear(L55_FULL) }
  :: d_step { FAULTS; restart() }
  :: d_step { /* Damage takes one row and the promise, and so the vote. */
       FAULTS && canVote; canVote = 0; clear(L55_LOSS);
       rows = rows & FIRST_KEY; promised[0] = MAX(BALLOT(tail), 1) }
  :: d_step { /* It loses its disk. */
       FAULTS; restart(); canVote = 0; tail = 0; promised[0] = 1 }
  :: d_step { /* It adopts the highest promise, and has its vote again. */
       !canVote; canVote = 1; promised[0] = MAX(terms, 1) }
  od
}
