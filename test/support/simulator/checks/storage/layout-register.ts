/**
 * Checker `layout-register`: the voters follow the Paxos rules, and choose one layout per epoch.
 *
 *     a node writes its vote    ballots only rise, promises are kept, and a ballot has one value
 *     it sends a response       the reported state is durable
 *     it sends an accept        a quorum has promised, and the value includes the chosen layout
 *     a quorum holds a layout   no other layout is chosen for that epoch
 *     a node stores a layout    that layout is chosen
 *
 * Two cases are exempt from the last three checks, as they are from the rules. A forced election
 * uses other quorums, whose votes need not be durable. If most voters lose their state, they forget
 * what they chose. Messages from a node to itself are not visible, so its disk stands in for them.
 *
 * Applies always.
 */
import { ByteReader, bytesEqual } from "#src/core/base/bytes.ts";
import { neededToForce } from "#src/core/cluster/rebalance/forced-election.ts";
import type { CopyResponse } from "#src/core/cluster/rebalance/messages.ts";
import {
  decodeLayoutEpoch,
  decodeLayoutRow,
} from "#src/core/cluster/rebalance/persisted-layout.ts";
import { LAYOUT_PARTITION } from "#src/core/cluster/rebalance/system-rows.ts";
import {
  type AcceptorState,
  decodeAcceptorState,
} from "#src/core/cluster/register/acceptor-state.ts";
import { decodeContent } from "#src/core/cluster/register/content.ts";
import type { Accept, Accepted, Promised } from "#src/core/cluster/register/messages.ts";
import { type ActorId, sameIdentity } from "#src/core/model/causality/actor.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { type Ballot, isHigherBallot, isSameBallot } from "#src/core/protocol/ballot.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { RestartKind } from "#src/sim/storage/model-identity.ts";
import { BaseChecker } from "../base-checker.ts";

const STAMP_BYTES = 8;
const NEW_ACTOR_RESTARTS: readonly RestartKind[] = ["new-identity", "restored", "copied"];

/** What is known about one ballot. */
interface Round {
  readonly ballot: Ballot;
  /** How its requests were marked. It is undefined if none has left the proposer. */
  kind: "regular" | "forced" | undefined;
  /** The acceptors whose promise has reached the proposer. */
  readonly promised: Set<NodeId>;
  /** The acceptors that have durably accepted the value. */
  readonly accepted: Set<NodeId>;
  /** The proposed layout, encoded, and its epoch. */
  row: Uint8Array | undefined;
  epoch: number;
}

interface AcceptorDisk {
  /** The latest written state. It is undefined while the node has no state of its own. */
  vote: AcceptorState | undefined;
  /** The written acceptances that have not been seen durable yet, oldest first. */
  readonly pending: Round[];
  hasLostVote: boolean;
  /** The stamp of a row that the node has inherited from an old copy of its disk. */
  foreignStamp: Uint8Array | undefined;
}

export function layoutRegister(run: RunView): Checker {
  return new LayoutRegisterChecker(run);
}

class LayoutRegisterChecker extends BaseChecker {
  readonly id = "layout-register";
  readonly rule = "the voters keep their votes, and nodes store only the chosen layout of an epoch";
  readonly #rounds: Map<string, Round> = new Map();
  readonly #disks: Map<NodeId, AcceptorDisk> = new Map();
  /** The layouts that any node has stored, by epoch. */
  readonly #layouts: Map<number, Layout> = new Map();
  readonly #chosen: Map<number, Round> = new Map();
  #latestChosen: Round | undefined = undefined;
  /** The epochs whose layout may have been chosen in one of the exempt ways. */
  readonly #exempt: Set<number> = new Set();

  constructor(run: RunView) {
    super(run);
    this.#layouts.set(run.layout.epoch, run.layout);
    this.observe({
      onMetadata: (node, writes) => {
        for (const write of writes) this.#onWrite(node, write);
      },
      onSend: (from, _to, message) => this.#onSend(from, message),
      onReceive: (from, _to, message) => {
        if (message.kind !== "rebalance" || message.payload.kind !== "promised") return;
        this.#round(message.payload.ballot).promised.add(from);
      },
      onBoot: (node, { actor }) => this.#onBoot(node, actor),
      onCrash: (node) => this.#countDurable(node),
      onRestart: (node, kind) => this.#onRestart(node, kind),
    });
  }

  #onWrite(node: NodeId, { partition, key, row }: RowWrite): void {
    if (partition !== LAYOUT_PARTITION || row === undefined) return;
    if (key === "vote") this.#onVote(node, decodeAcceptorState(row.slice(STAMP_BYTES))!);
    else if (key === "layout") this.#onLayout(node, row);
  }

  #onVote(node: NodeId, vote: AcceptorState): void {
    const disk = this.#disk(node);
    const before = disk.vote;
    disk.vote = vote;
    disk.hasLostVote = false;
    if (before === undefined) {
      // The first state is copied from the others. Its value counts as accepted, because no quorum
      // that is still being counted includes the lost state. See rules P12 and P15.
      const copied = this.#rounds.get(formatBallot(vote.accepted));
      if (copied?.row !== undefined) disk.pending.push(copied);
      return;
    }
    this.checked++;
    const change = `${node} changed its state from ${formatVote(before)} to ${formatVote(vote)}`;
    if (isHigherBallot(before.promise, vote.promise)) this.violations.push(change);
    if (isSameBallot(before.accepted, vote.accepted)) return;
    if (isHigherBallot(before.promise, vote.accepted)) this.violations.push(change);
    disk.pending.push(this.#propose(node, vote.accepted, vote.value));
  }

  #onSend(from: NodeId, message: Message): void {
    if (message.kind !== "rebalance") return;
    const { payload: sent } = message;
    const isForced = sent.kind === "forced-request";
    const payload = isForced ? sent.request : sent;
    if (payload.kind === "promised" || payload.kind === "accepted") this.#onResponse(from, payload);
    if (payload.kind === "copy-response") this.#onResponse(from, payload);
    if (payload.kind !== "prepare" && payload.kind !== "accept") return;
    if (payload.ballot.counter === 0) return;
    this.#round(payload.ballot).kind = isForced ? "forced" : "regular";
    if (payload.kind === "prepare") return;
    if (isForced) this.#exempt.add(payload.epoch + 1);
    else this.#checkPromises(from, payload);
    this.#propose(from, payload.ballot, payload.value);
  }

  #onResponse(node: NodeId, response: Promised | Accepted | CopyResponse): void {
    const { kind } = response;
    const ballot = kind === "copy-response" ? response.promise : response.ballot;
    const durable = this.#durableVote(node);
    if (this.#disk(node).vote === undefined) {
      const isVote = kind !== "copy-response" && ballot.counter > 0;
      if (!isVote || this.#round(ballot).kind === "forced") return;
      this.violations.push(`${node} has no state, but ${kind} ${formatBallot(ballot)}`);
      return;
    }
    if (!this.counts(durable !== "unreadable")) return;
    const accepted = kind === "accepted" ? ballot : response.accepted;
    const isDurable =
      typeof durable === "object"
        ? !isHigherBallot(ballot, durable.promise) && !isHigherBallot(accepted, durable.accepted)
        : ballot.counter === 0 && accepted.counter === 0;
    if (isDurable) return this.#countDurable(node);
    const state = typeof durable === "object" ? formatVote(durable) : "empty";
    this.violations.push(
      `${node} sent ${kind} for ${formatBallot(ballot)}, but its durable state is ${state}`,
    );
  }

  #checkPromises(proposer: NodeId, { ballot, epoch }: Accept): void {
    const layout = this.#layouts.get(epoch);
    const own = this.#durableVote(proposer);
    if (!this.counts(layout !== undefined && own !== "unreadable")) return;
    const promised = new Set(this.#round(ballot).promised);
    if (typeof own === "object" && !isHigherBallot(ballot, own.promise)) promised.add(proposer);
    if (isQuorum(layout!, promised)) return;
    this.violations.push(
      `${proposer} sent an accept for ${formatBallot(ballot)} with only the promises of ` +
        `{${[...promised].join(" ")}}`,
    );
  }

  /** Records the value of a ballot, and checks that it agrees with what is already chosen. */
  #propose(node: NodeId, ballot: Ballot, value: Uint8Array): Round {
    const round = this.#round(ballot);
    const row = decodeContent(value)?.value?.slice() ?? new Uint8Array(0);
    const name = formatBallot(ballot);
    if (round.row !== undefined) {
      if (!bytesEqual(round.row, row)) {
        this.violations.push(`${node} has a second value for ${name}`);
      }
      return round;
    }
    round.row = row;
    round.epoch = decodeLayoutEpoch(row) ?? 0;
    // Only a sole voter or the sole survivor of a forced election proposes without a message.
    const voters = this.#layouts.get(round.epoch - 1)?.voters.flat() ?? [];
    if (round.kind === undefined && voters.some((id) => id !== node)) this.#exempt.add(round.epoch);
    const chosen = this.#latestChosen;
    if (chosen === undefined || round.kind !== "regular" || this.#exempt.has(chosen.epoch)) {
      return round;
    }
    const isIncluded = round.epoch > chosen.epoch || bytesEqual(row, chosen.row!);
    if (isIncluded || isHigherBallot(chosen.ballot, ballot)) return round;
    this.violations.push(
      `${node} proposed a layout of epoch ${round.epoch} under ${name}, although another of ` +
        `epoch ${chosen.epoch} was chosen under ${formatBallot(chosen.ballot)}`,
    );
    return round;
  }

  /** Counts the node's acceptances that have become durable. Its writes complete in order. */
  #countDurable(node: NodeId): void {
    const { pending } = this.#disk(node);
    const durable = pending.length === 0 ? undefined : this.#durableVote(node);
    if (typeof durable !== "object") return;
    while (pending.length > 0 && !isHigherBallot(pending[0]!.ballot, durable.accepted)) {
      const round = pending.shift()!;
      round.accepted.add(node);
      const base = this.#layouts.get(round.epoch - 1);
      if (base !== undefined && isQuorum(base, round.accepted)) this.#onChosen(round);
    }
  }

  #onChosen(round: Round): void {
    const { epoch } = round;
    const earlier = this.#chosen.get(epoch);
    if (epoch > (this.#latestChosen?.epoch ?? 0)) this.#latestChosen = round;
    if (earlier === undefined) this.#chosen.set(epoch, round);
    else if (this.counts(!this.#exempt.has(epoch)) && !bytesEqual(earlier.row!, round.row!)) {
      const ballots = `${formatBallot(earlier.ballot)} and ${formatBallot(round.ballot)}`;
      this.violations.push(`different layouts of epoch ${epoch} were chosen under ${ballots}`);
    }
  }

  #onLayout(node: NodeId, row: Uint8Array): void {
    const epoch = decodeLayoutEpoch(row)!;
    for (const each of this.#disks.keys()) this.#countDurable(each);
    const base = this.#layouts.get(epoch - 1);
    if (!this.#layouts.has(epoch) || this.#exempt.has(epoch)) {
      const layout = decodeLayoutRow(row.slice())!;
      this.#layouts.set(epoch, layout);
      const isForced = layout.votersSince === epoch && base && neededToForce(base, layout);
      if (isForced) this.#exempt.add(epoch);
    }
    if (!this.counts(base !== undefined && !this.#exempt.has(epoch))) return;
    const chosen = this.#chosen.get(epoch);
    if (chosen !== undefined && bytesEqual(chosen.row!, row)) return;
    this.violations.push(`${node} stored a layout of epoch ${epoch} that was not chosen`);
  }

  /** A node also takes a new actor after an ordinary restart, if it finds that a file is lost. */
  #onBoot(node: NodeId, actor: ActorId): void {
    const row = this.run.durableStoredRow(node, LAYOUT_PARTITION, "vote" as Key);
    if (!(row instanceof Uint8Array)) return;
    const stamp = new ByteReader(row);
    if (sameIdentity({ high: stamp.i32(), low: stamp.i32() }, actor)) return;
    this.#disk(node).foreignStamp = row.slice(0, STAMP_BYTES);
  }

  #onRestart(node: NodeId, kind: RestartKind): void {
    const disk = this.#disk(node);
    const row = this.run.durableStoredRow(node, LAYOUT_PARTITION, "vote" as Key);
    if (NEW_ACTOR_RESTARTS.includes(kind) && row instanceof Uint8Array) {
      disk.foreignStamp = row.slice(0, STAMP_BYTES);
    }
    this.#countDurable(node);
    const durable = this.#durableVote(node);
    const vote = typeof durable === "object" ? durable : undefined;
    const unseen = disk.pending.splice(0);
    disk.hasLostVote ||= disk.vote !== undefined && vote === undefined;
    disk.vote = vote;
    if (!disk.hasLostVote) return;
    // These acceptances may have been durable when the disk was lost.
    for (const { epoch } of unseen) this.#exempt.add(epoch);
    this.#checkForLostMajority();
  }

  /** Most voters can have lost their state only in the epochs that have been reached so far. */
  #checkForLostMajority(): void {
    const hasLostMost = (set: readonly NodeId[]): boolean =>
      2 * set.filter((id) => this.#disk(id).hasLostVote).length > set.length;
    for (const { epoch, voters } of this.#layouts.values()) {
      if (voters.some(hasLostMost)) this.#exempt.add(epoch + 1);
    }
  }

  #durableVote(node: NodeId): AcceptorState | "unreadable" | undefined {
    const row = this.run.durableStoredRow(node, LAYOUT_PARTITION, "vote" as Key);
    if (row === undefined) return undefined;
    if (!(row instanceof Uint8Array)) return "unreadable";
    const { foreignStamp } = this.#disk(node);
    if (foreignStamp && bytesEqual(foreignStamp, row.subarray(0, STAMP_BYTES))) return undefined;
    return decodeAcceptorState(row.subarray(STAMP_BYTES));
  }

  #disk(node: NodeId): AcceptorDisk {
    let disk = this.#disks.get(node);
    if (disk === undefined) {
      disk = { vote: undefined, pending: [], hasLostVote: false, foreignStamp: undefined };
      this.#disks.set(node, disk);
    }
    return disk;
  }

  #round(ballot: Ballot): Round {
    const name = formatBallot(ballot);
    let round = this.#rounds.get(name);
    if (round === undefined) {
      const votes = { promised: new Set<NodeId>(), accepted: new Set<NodeId>() };
      round = { ballot, kind: undefined, ...votes, row: undefined, epoch: 0 };
      this.#rounds.set(name, round);
    }
    return round;
  }
}

/** It does not use `JointQuorum`, because a bug in that class must not affect the checker. */
function isQuorum({ voters }: Layout, nodes: ReadonlySet<NodeId>): boolean {
  return voters.every((set) => 2 * set.filter((id) => nodes.has(id)).length > set.length);
}

function formatBallot({ counter, proposer }: Ballot): string {
  return `${counter}.${proposer}`;
}

function formatVote({ promise, accepted }: AcceptorState): string {
  return `(promise ${formatBallot(promise)}, accepted ${formatBallot(accepted)})`;
}
