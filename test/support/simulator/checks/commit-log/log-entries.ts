/**
 * Checker `log-entries`: the chosen entries of a commit log form one sequence that no leader and no
 * layout can contradict, and only those entries reach the rows.
 */
import { groupsOf, type LogMessage } from "#src/core/commit-log/messages.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import type { Dot } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { recordOf } from "../storage/stored-records.ts";
import { LogChecker } from "./log-checker.ts";
import {
  compareBallots,
  comparePositions,
  isQuorum,
  type LogListener,
  type LogWrite,
  nameOf,
  type ProposalRecord,
  repliesOf,
} from "./log-tracker.ts";

export const logEntries: CheckerFactory = (run) => new LogEntriesChecker(run);

class LogHistory {
  /** The latest chosen proposal. */
  chosen: ProposalRecord | undefined = undefined;
  /** The first proposal of each ballot that is not below that of `chosen`. */
  firsts: ProposalRecord[] = [];
  /** The proposal of each entry under the highest ballot, by its name. */
  readonly proposed: Map<string, ProposalRecord> = new Map();
  readonly chosenNames: Set<string> = new Set();
}

class LogEntriesChecker extends LogChecker implements LogListener {
  readonly id = "log-entries";
  readonly rule = "no chosen entry of a commit log is lost, and no other reaches the rows";
  readonly #histories: LogHistory[] = [];
  /** The values of the proposals that are not chosen, by key and dot. */
  readonly #unchosen: Map<Key, Map<string, ProposalRecord>> = new Map();
  /** The values that have been in a row, which a later delta may repeat. */
  readonly #chosenDots: Set<string> = new Set();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (node, writes) => this.#checkRows(node, writes),
      onEvent: (_node, event) => {
        if (event.kind === "layout-adopted") this.#checkLayout(run.layout);
      },
    });
  }

  onWrite({ kind, node, partition, after: { promised } }: LogWrite): void {
    if (kind !== "promise") return;
    const term = this.logs.ballotOf(partition, promised);
    this.expect(term?.leader !== node || !term.isAlive, "L6", partition, () => {
      return `${node} took ballot ${promised.counter} for a second time`;
    });
  }

  onSend(from: NodeId, _to: NodeId, message: LogMessage): void {
    const { kind, partition } = message;
    if (kind !== "log-prepare" && kind !== "log-accept" && kind !== "log-confirm") return;
    const term = this.logs.ballotOf(partition, message.ballot);
    if (kind === "log-confirm" && (term?.leader !== from || !term.isAlive)) {
      const isPromised =
        compareBallots(this.logs.log(from, partition).promised, message.ballot) >= 0;
      return this.expect(isPromised, "L52", partition, () => {
        return `${from} sent a barrier under a ballot that it has not promised`;
      });
    }
    const isStored =
      term?.leader === from &&
      term.layout.epochOf(partition) === message.epoch &&
      (kind !== "log-accept" ||
        term.proposals.get(message.sequence)?.name === nameOf(message.sequence, message.entry));
    this.expect(isStored, "L11", partition, () => `${from} sent a ${kind} that is not in its log`);
  }

  onProposed(proposal: ProposalRecord): void {
    const { term, sequence } = proposal;
    const { partition, leader } = term;
    const history = this.#historyOf(partition);
    this.expect(this.logs.isCurrent(term), "L12 or L31", partition, () => {
      return `${leader} proposed entry ${sequence} after its term had ended`;
    });
    if (term.proposals.size === 1) this.#checkFirst(proposal, history);
    else {
      const before = term.proposals.get(sequence - 1);
      const isNext = before?.isChosen && before.name === nameOf(sequence - 1, proposal.previous);
      this.expect(isNext === true, "L10", partition, () => {
        return `${leader} proposed entry ${sequence}, which does not follow a chosen one`;
      });
    }
    if (comparePositions(proposal, history.proposed.get(proposal.name)) > 0) {
      history.proposed.set(proposal.name, proposal);
    }
    if (history.chosenNames.has(proposal.name)) return;
    this.#checkContent(proposal);
    for (const [key, dot] of dotsOf(proposal)) {
      if (this.#chosenDots.has(`${key} ${dot}`)) continue;
      const dots = this.#unchosen.get(key) ?? new Map<string, ProposalRecord>();
      this.#unchosen.set(key, dots.set(dot, proposal));
    }
  }

  onChosen(proposal: ProposalRecord): void {
    const history = this.#historyOf(proposal.term.partition);
    history.chosenNames.add(proposal.name);
    for (const [key, dot] of dotsOf(proposal)) {
      this.#chosenDots.add(`${key} ${dot}`);
      this.#unchosen.get(key)?.delete(dot);
    }
    for (const first of history.firsts) this.#checkKeeps(first, proposal);
    if (comparePositions(proposal, history.chosen) <= 0) return;
    history.chosen = proposal;
    history.firsts = history.firsts.filter(({ ballot }) => {
      return compareBallots(ballot, proposal.ballot) >= 0;
    });
  }

  #historyOf(partition: number): LogHistory {
    return (this.#histories[partition] ??= new LogHistory());
  }

  /** The first proposal of a term must repeat the latest tail of a quorum that has promised. */
  #checkFirst(proposal: ProposalRecord, history: LogHistory): void {
    const { partition, leader, ballot, layout, promises } = proposal.term;
    const { promised } = this.logs.durableLog(leader, partition);
    const hasPromised = (node: NodeId): boolean =>
      node === leader ? compareBallots(promised, ballot) >= 0 : promises.has(node);
    this.expect(isQuorum(layout, partition, hasPromised), "L7 or L8", partition, () => {
      return `${leader} leads under ballot ${ballot.counter} without the promises of a quorum`;
    });
    const origin = history.proposed.get(proposal.name);
    const isCovered = (node: NodeId): boolean =>
      promises.has(node) && comparePositions(promises.get(node), origin) <= 0;
    const isSame = nameOf(0, (origin ?? proposal).previous) === nameOf(0, proposal.previous);
    this.expect(isSame && isQuorum(layout, partition, isCovered), "L9", partition, () => {
      return `${leader} began with entry ${proposal.sequence}, which is not the latest tail`;
    });
    history.firsts.push(proposal);
    if (history.chosen !== undefined) this.#checkKeeps(proposal, history.chosen);
  }

  /** This is the invariant of Paxos: a higher ballot builds on whatever a lower one chooses. */
  #checkKeeps(first: ProposalRecord, chosen: ProposalRecord): void {
    const { partition, leader } = first.term;
    if (compareBallots(first.ballot, chosen.ballot) <= 0) return;
    if (!this.counts(!this.logs.resets.has(partition))) return;
    const { proposed } = this.#historyOf(partition);
    const isLater =
      first.sequence > chosen.sequence && proposed.has(nameOf(first.sequence - 1, first.previous));
    this.expect(first.name === chosen.name || isLater, "L9", partition, () => {
      return `ballot ${first.ballot.counter} of ${leader} drops the chosen ${chosen.name}`;
    });
  }

  #checkContent({ term: { partition }, name, entry, previous }: ProposalRecord): void {
    const isAfter = entry.token >= previous.token + previous.groupSizes.length;
    const isOrdered = groupsOf(entry, entry.rows).every((rows) => {
      return new Set(rows.map(({ key }) => key)).size === rows.length;
    });
    this.expect(isAfter && isOrdered, "L20", partition, () => `${name} repeats a fencing token`);
    const timesMs = [previous.fenceMs, ...repliesOf(entry).map(({ call }) => call.timeMs)];
    this.expect(entry.fenceMs >= Math.max(...timesMs), "L23", partition, () => {
      return `the call fence of ${name} is before one of the calls up to it`;
    });
  }

  #checkRows(node: NodeId, writes: readonly RowWrite[]): void {
    for (const { partition, key, row } of writes) {
      const unchosen = this.#unchosen.get(key);
      if (unchosen === undefined || unchosen.size === 0) continue;
      this.logs.update();
      const dot = recordOf(row)?.dots.find((each) => unchosen.has(nameOfDot(each)));
      this.expect(dot === undefined, "L5", partition, () => {
        return `${node} merged ${unchosen.get(nameOfDot(dot!))!.name}, which is not chosen`;
      });
    }
  }

  /** Every quorum of a new layout must include a node that has accepted the last chosen entry. */
  #checkLayout(layout: Layout): void {
    this.logs.update();
    for (const [partition, history] of this.#histories.entries()) {
      const chosen = history?.chosen;
      if (chosen === undefined || !this.counts(!this.logs.resets.has(partition))) continue;
      const lacksEntry = (node: NodeId): boolean => !chosen.acceptors.has(node);
      this.expect(!isQuorum(layout, partition, lacksEntry), "L32 or L33", partition, () => {
        return `a quorum of layout ${layout.epoch} has not accepted the chosen ${chosen.name}`;
      });
    }
  }
}

function dotsOf({ entry }: ProposalRecord): readonly (readonly [Key, string])[] {
  return entry.rows.flatMap(({ key, delta }) => {
    return decodeRecord(delta)!.dots.map((dot) => [key, nameOfDot(dot)] as const);
  });
}

function nameOfDot({ high, low, epoch, n }: Dot): string {
  return `${high} ${low} ${epoch} ${n}`;
}
