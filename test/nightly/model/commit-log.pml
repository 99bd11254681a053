/*
 * A model of one partition's commit log, for spin. It follows src/core/commit-log/, and
 * docs/internals/testing.md says what it leaves out. commit-log.test.ts sets these macros:
 *
 *   BALLOTS, ENTRIES  the number of elections, and of entries that are not empty (at most 3 each)
 *   ROUNDS            2 if a round of confirmation may be sent before the read arrives, or else 1
 *   LOSSES            the set of nodes of which one may lose its disk
 *   MOVES             1 if the partition moves from the nodes 0, 1 and 2 to 0, 1 and 3, or else 0
 *   WITHOUT           the rule of docs/internals/safety-rules.md that a control removes, or 0
 *                     FENCE and DRAIN are the waits of docs/internals/rebalancing.md for an epoch.
 *
 * A request stays in the network forever, so it can be lost, late or repeated. A vote is recorded
 * when it is cast, and its leader acts on it at any later time, or never. Sets are bitmasks.
 */
mtype = { L1_PREPARE, L1_ACCEPT, L1_CONFIRM, L1_PROMISE, L3, L4, L5, L7_TERM, L7_ENTRY, L8_BALLOT,
  L8_SEQUENCE, L8_ROUND, L9_TAIL, L9_WAIT, L10, L11, L12, L13, L14, L15, L26_OWNER, L26_HOLDER,
  L27_ALL, L27_PROMISE, L27_TAIL, L28, L31, L32, L33_LEAD, L33_PROMISE, FENCE, DRAIN }
#define KEEPS(rule) (WITHOUT != rule)
#define WHEN(condition, statements) if :: condition -> statements :: else fi
#define MAX(x, y) ((x) > (y) -> (x) : (y))
#define HAS(set, node) ((set) >> node & 1)

/* Each stage of the move has its own epoch. `layout` is the latest one, which nodes adopt later. */
#define NODES (3 + MOVES)
#define OLD 7
#define NEW 11
#define ALL 15
#define TRANSFERRING 1
#define DRAINING 2
#define MOVED 3
#define OWNERS(e) (e < DRAINING -> OLD : NEW)
#define HOLDERS(e) (e == TRANSFERRING || e == DRAINING -> ALL : OWNERS(e))
#define MOST(set, owners) ((set & owners & (set & owners) - 1) != 0) /* two of the three */
#define IS_QUORUM(set, e) \
  (HOLDERS(e) == ALL && KEEPS(L32) -> MOST(set, OLD) && MOST(set, NEW) : MOST(set, OWNERS(e)))
byte layout = MOVES, epoch[4];
byte forgetful; /* a node that has reported the adoption of `layout`, and then lost its disk */
byte unused; /* the old owners that have reported no promise to the new one */
bit isFenced = !LOSSES || !KEEPS(FENCE); /* Without a lost disk, the log needs no fence. */

/* A position stands for a ballot and a sequence. A later tail has a higher one, and 0 is none. */
#define AT(b, s) ((b - 1) * (ENTRIES + 1) + s + 1)
#define SEQUENCE(at) (at -> (at - 1) % (ENTRIES + 1) : 0)
#define POSITIONS (BALLOTS * (ENTRIES + 1) + 1)
bit isUsed[BALLOTS + 1], isSent[POSITIONS]; /* the prepare and accept requests in the network */
byte proposer[BALLOTS + 1], epochOf[BALLOTS + 1], entry[POSITIONS], previous[POSITIONS];
byte written, chosen, chosenAt[ENTRIES + 1]; /* An entry is a bit, and the empty entry is 0. */

byte promised[4], tail[4], rows[4], intact = OLD; /* the disks, and those with all their votes */
byte losable = LOSSES, lost = NODES, isRefilled, asked, seenPromise, seenTail; /* the recovery */
#define CAN_VOTE(x, e) (HAS(HOLDERS(e), x) && (HAS(intact | ~OWNERS(e), x) || !KEEPS(L26_OWNER)))

/* The election or term of each node. `latest` is the best tail reported, then the one sent. */
#define PREPARING 1
#define COMPLETING 2
#define WRITING 3
#define IDLE 4
byte ballot[NODES], phase[NODES], votes[NODES], latest[NODES], rounds[NODES], confirmed[2 * NODES];
byte reconnected[NODES]; /* a voter whose next vote would follow a connection that ends the term */
#define CONFIRMED(x, round) confirmed[2 * x + round - 1]
byte reader, awaited; /* the ballot of a stale read, and the round that it awaits */
bit isRedundant;
hidden byte last, at;

/* An election that is given up has only raised promises. That can only disable steps, so the search
   stops there. Nor does it need the proposer of an old ballot, unless votes for it count. */
inline resign(x) {
  WHEN(KEEPS(L8_BALLOT), proposer[ballot[x]] = 0; WHEN(phase[x] == PREPARING, isRedundant = 1));
  ballot[x] = 0; phase[x] = 0; votes[x] = 0; latest[x] = 0; reconnected[x] = 0;
  rounds[x] = 0; CONFIRMED(x, 1) = 0; CONFIRMED(x, 2) = 0
}
inline endSurvey() { asked = 0; seenPromise = 0; seenTail = 0 }
/* A node adopts an epoch only when a step needs that. Doing so earlier would only disable steps. */
inline adopt(x, e) { WHEN(e > epoch[x], epoch[x] = e; resign(x); WHEN(x == lost, endSurvey())) }
inline promise(x, new) { WHEN(new > promised[x], promised[x] = new; WHEN(KEEPS(L12), resign(x))) }
#define MERGE(x, entries) assert((entries & ~chosen) == 0); rows[x] = rows[x] | entries
inline store(x) { /* stores the entry at the position `at` */
  WHEN(KEEPS(L4), MERGE(x, (KEEPS(L5) -> previous[at] : previous[at] | entry[at]))); tail[x] = at
}

/* The steps of node n as the leader of ballot b. Once a stale read has run, only confirmations and
   recoveries can help it to a quorum, so elections and entries take no further step. */
#define LEADS(least) (ballot[n] == b && phase[n] >= least && !reader)
#define MAY_LEAD(e) (n != 3 || e != TRANSFERRING || isFenced || tail[n])
#define IS_SYMMETRIC (b == 1 && (n == 1 || n == 2 && !MOVES)) /* Node 0 stands for these nodes. */
inline elect(e) {
  !isUsed[b] && b > promised[n] && epoch[n] <= e && e <= layout && CAN_VOTE(n, e) && MAY_LEAD(e) &&
    !IS_SYMMETRIC && !reader;
  adopt(n, e); resign(n); promised[n] = b; isUsed[b] = 1; epochOf[b] = e; proposer[b] = n;
  ballot[n] = b; phase[n] = PREPARING; votes[n] = 1 << n; latest[n] = tail[n]
}
inline propose(new, before, next) {
  isSent[at] = 1; entry[at] = new; previous[at] = before; latest[n] = at; phase[n] = next;
  votes[n] = 0; WHEN(KEEPS(L11), store(n); votes[n] = 1 << n)
}
inline sendRound() { rounds[n]++; CONFIRMED(n, rounds[n]) = 1 << n }
/* A read is stale if the rows of the leader and of two owners all lack the same chosen entry. */
#define LACKS(x) (HAS(intact, x) || !KEEPS(L15) -> chosen & ~rows[n] & ~rows[x] : 0)
#define THIRD_OWNER (epoch[n] < DRAINING -> 2 : 3)
#define TWO_LACK (LACKS(0) & LACKS(1) | (LACKS(0) | LACKS(1)) & LACKS(THIRD_OWNER))

/* The steps of node n as an acceptor of ballot b. Votes become ALL once they are a quorum. */
#define LEADER proposer[b]
#define MAY_VOTE(rule) (isUsed[b] && (b >= promised[n] || !KEEPS(rule)) && \
  (epoch[n] <= epochOf[b] || !KEEPS(L31)) && CAN_VOTE(n, epochOf[b]))
#define IS_OWN_BALLOT (ballot[LEADER] == b || !KEEPS(L8_BALLOT))
#define COUNTS(set) (IS_OWN_BALLOT && !HAS(set | reconnected[LEADER], n))
#define COUNT(set) set = set | 1 << n; WHEN(IS_QUORUM(set, epoch[LEADER]), set = ALL)
#define IS_AWAITED(s) ((phase[LEADER] == COMPLETING || phase[LEADER] == WRITING) && \
  COUNTS(votes[LEADER]) && (SEQUENCE(latest[LEADER]) == s || !KEEPS(L8_SEQUENCE)))
inline onPrepare() {
  phase[LEADER] == PREPARING && COUNTS(votes[LEADER]) && MAY_VOTE(L1_PREPARE) && !reader;
  latest[LEADER] = MAX(latest[LEADER], tail[n]); COUNT(votes[LEADER]);
  adopt(n, epochOf[b]); promise(n, b); promised[n] = b
}
inline onAccept(s) {
  s <= ENTRIES && isSent[AT(b, s)] && (tail[n] != AT(b, s) || IS_AWAITED(s)) && !reader &&
    MAY_VOTE(L1_ACCEPT) && (tail[n] <= AT(b, s) || tail[n] > AT(b, ENTRIES) || !KEEPS(L3));
  WHEN(IS_AWAITED(s), COUNT(votes[LEADER]));
  adopt(n, epochOf[b]); WHEN(KEEPS(L1_PROMISE), promise(n, b)); at = AT(b, s); store(n)
}
inline onConfirm(round) {
  round <= rounds[LEADER] && COUNTS(CONFIRMED(LEADER, round)) && MAY_VOTE(L1_CONFIRM);
  COUNT(CONFIRMED(LEADER, round)); adopt(n, epochOf[b])
}

active [NODES * BALLOTS] proctype paxos() provided (!isRedundant) {
  unsigned n : 2 = _pid / BALLOTS, b : 2 = _pid % BALLOTS + 1;
  do
  :: d_step { elect(0) } :: d_step { elect(TRANSFERRING) } :: d_step { elect(DRAINING) }
  :: d_step { elect(MOVED) } :: d_step { onPrepare() }
  :: d_step { onAccept(0) } :: d_step { onAccept(1) } :: d_step { onAccept(2) }
  :: d_step { onAccept(3) } :: d_step { onConfirm(1) } :: d_step { onConfirm(2) }
  :: d_step { /* The term starts, and proposes the latest tail of its quorum again. */
       LEADS(PREPARING) && phase[n] == PREPARING && (votes[n] == ALL || !KEEPS(L7_TERM));
       last = (KEEPS(L9_TAIL) -> latest[n] : tail[n]); at = AT(b, SEQUENCE(last));
       propose(entry[last], previous[last], COMPLETING) }
  :: d_step { /* The leader proposes a new entry. */
       LEADS((KEEPS(L10) -> IDLE : WRITING)) && written < ENTRIES;
       last = latest[n]; at = last + 1; propose(1 << written, entry[last], WRITING); written++ }
  :: d_step { /* The entry is chosen and acknowledged. No other may be chosen at its sequence. */
       LEADS(COMPLETING) && phase[n] != IDLE && (votes[n] == ALL || !KEEPS(L7_ENTRY));
       at = latest[n]; assert(chosenAt[SEQUENCE(at)] == 0 || chosenAt[SEQUENCE(at)] == entry[at]);
       chosenAt[SEQUENCE(at)] = entry[at]; chosen = chosen | entry[at];
       MERGE(n, entry[at]); phase[n] = IDLE; votes[n] = 0 }
  :: d_step { /* Earlier reads send a round of confirmation. */
       LEADS(WRITING) && rounds[n] < ROUNDS - 1; sendRound() }
  :: d_step { /* A read runs, and awaits the next round. Only a stale one needs to be followed. */
       LEADS((KEEPS(L9_WAIT) -> WRITING : COMPLETING)) && (KEEPS(L14) -> TWO_LACK : LACKS(n));
       WHEN(KEEPS(L13) || rounds[n] == 0, sendRound()); reader = b; awaited = rounds[n] }
  :: d_step { /* No quorum may confirm a stale read. */
       reader == b && ballot[n] == b && CONFIRMED(n, (KEEPS(L8_ROUND) -> awaited : 1)) == ALL;
       assert(false) }
  od
}

/* The steps of node p that concern lost disks and the move. */
#define IS_ASKED(set) (lost < NODES && HAS(OWNERS(epoch[lost]), lost) && p != lost && \
  HAS(set(epoch[lost]) & ~asked, p) && epoch[p] <= epoch[lost])
#define HAS_ASKED(set) ((asked | 1 << lost) == set(epoch[lost]))
#define IS_RECEIVING (MOVES && isFenced && !HAS(intact, 3) && epoch[3] <= TRANSFERRING)
#define AWAIT_ADOPTION(set) \
  for (at : 0 .. NODES - 1) { WHEN(HAS(set & ~forgetful, at), adopt(at, layout)) }; forgetful = 0
active [NODES] proctype disksAndLayout() provided (!isRedundant) {
  unsigned p : 2 = _pid - NODES * BALLOTS;
  do
  :: d_step { /* The node loses its disk, including its layout. */
       HAS(losable, p); losable = 0; lost = p; intact = intact & ~(1 << p); resign(p);
       promised[p] = 0; tail[p] = 0; rows[p] = 0; epoch[p] = 0; WHEN(p == 3, unused = 0);
       WHEN(MOVES && (!isFenced || layout == DRAINING), forgetful = 1 << p);
       for (at : 0 .. NODES - 1) {
         WHEN(ballot[at] && HAS(~OWNERS(epoch[at]), p) && KEEPS(L26_HOLDER),
           reconnected[at] = 1 << p) } }
  :: d_step { /* It learns of a later layout. */
       p == lost && epoch[p] < layout; at = epoch[p] + 1; adopt(p, at) }
  :: d_step { /* As an owner, it refills its rows from one owner after the other. */
       !isRefilled && IS_ASKED(OWNERS); adopt(p, epoch[lost]); MERGE(lost, rows[p]);
       asked = asked | 1 << p; WHEN(HAS_ASKED(OWNERS) || !KEEPS(L28), isRefilled = 1; asked = 0) }
  :: d_step { /* It then reads the log of one holder after the other. */
       isRefilled && IS_ASKED(HOLDERS); adopt(p, epoch[lost]); asked = asked | 1 << p;
       seenPromise = MAX(seenPromise, promised[p]); seenTail = MAX(seenTail, tail[p]) }
  :: d_step { /* It adopts the highest promise and the latest tail, and has its vote again. */
       p == lost && isRefilled && asked && (HAS_ASKED(HOLDERS) || !KEEPS(L27_ALL));
       WHEN(KEEPS(L27_PROMISE), promise(p, seenPromise));
       WHEN(KEEPS(L27_TAIL), at = MAX(tail[p], seenTail); store(p));
       intact = intact | 1 << p; lost = NODES; isRefilled = 0; endSurvey() }
  :: d_step { /* The transfer starts once the old owners other than p have adopted its epoch. */
       MOVES && !isFenced && p < 3; AWAIT_ADOPTION(OLD & ~(1 << p)); isFenced = 1 }
  :: d_step { /* An old owner tells the new one that it has never voted. */
       IS_RECEIVING && !MOST(unused, OLD) && HAS(intact & ~unused, p) && epoch[p] <= TRANSFERRING &&
         !tail[p] && (!promised[p] || !KEEPS(L33_PROMISE));
       adopt(p, TRANSFERRING); adopt(3, TRANSFERRING); unused = unused | 1 << p }
  :: d_step { /* The new owner has led the log, or there is none, so the new owners take over. */
       p == 3 && IS_RECEIVING && (phase[p] >= WRITING || MOST(unused, OLD) || !KEEPS(L33_LEAD));
       intact = intact | 1 << p; unused = 0; WHEN(p == lost, lost = NODES);
       WHEN(layout == TRANSFERRING, layout = (LOSSES && KEEPS(DRAIN) -> DRAINING : MOVED)) }
  :: d_step { /* The move ends once two old and two new owners have adopted the epoch. */
       layout == DRAINING && p < 3;
       AWAIT_ADOPTION((p == 2 -> OLD & NEW : ALL & ~(1 << p))); layout = MOVED }
  od
}
