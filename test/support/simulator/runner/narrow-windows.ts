/**
 * Faults that wait for one step of a consensus protocol, and strike within the round trip or the
 * disk write that follows it. A fault at a random instant rarely hits such a window.
 *
 *     crash-before-sync   a node loses power between the write of a vote and its sync
 *     vote-held           a vote reaches its leader only after that has taken a later ballot
 *     entry-preempted     an entry reaches only some acceptors before another node takes the ballot
 *     cut-in-move         a node is cut off just when one has adopted a step of a layout change
 *
 * The others strike the leader of a home or a participant in a transaction across partitions, when
 * it sends an entry with a hold, a decision or a finish.
 *
 *     crash-in-commit       it crashes
 *     preempted-in-commit   another node takes its ballot
 */
import type { Random } from "#src/core/base/random.ts";
import type { LogEntry, LogMessage } from "#src/core/commit-log/messages.ts";
import { isReserved } from "#src/core/model/buckets/catalogue.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

export const LOG_FAULTS = [
  "crash-before-sync",
  "vote-held",
  "entry-preempted",
  "cut-in-move",
] as const;
export const COMMIT_FAULTS = ["crash-in-commit", "preempted-in-commit"] as const;
export const WINDOW_FAULTS: readonly WindowFault[] = [...LOG_FAULTS, ...COMMIT_FAULTS];

export type WindowFault = (typeof LOG_FAULTS | typeof COMMIT_FAULTS)[number];

interface ArmedFault {
  readonly random: Random;
  readonly durationMs: number;
  /** The number of opportunities that it lets pass. */
  skipsLeft: number;
}

/** A link that is held until its receiver has sent this many more requests under a new ballot. */
interface HeldVote {
  readonly voter: NodeId;
  readonly leader: NodeId;
  readonly partition: number;
  readonly counter: number;
  requestsLeft: number;
}

const VOTES: ReadonlySet<string> = new Set(["log-promised", "log-accepted", "log-confirmed"]);
const REQUESTS: ReadonlySet<string> = new Set(["log-prepare", "log-accept", "log-confirm"]);
/** An election, an inherited entry and a read, each with two peers. */
const REQUESTS_LEFT_MAX = 8;
/** Two prepares, a decision and two finishes, each sent to two peers. */
const COMMIT_MESSAGES = 10;

export class NarrowWindows {
  readonly #sim: Simulation;
  readonly #later: (ms: number, action: () => void) => void;
  readonly #armed: Map<WindowFault, ArmedFault> = new Map();
  readonly #heldVotes: Set<HeldVote> = new Set();

  /** `later` schedules an action, unless all faults have ended by then. */
  constructor(sim: Simulation, later: (ms: number, action: () => void) => void) {
    this.#sim = sim;
    this.#later = later;
    sim.observe({
      onMetadata: (node, writes) => {
        if (!writes.some(({ key }) => /^(log\/\d|vote$)/.test(key))) return;
        this.#fire("crash-before-sync", (fault) => this.#crash(node, fault));
      },
      onSend: (from, to, envelope) => {
        if (envelope.kind !== "commit-log") return;
        for (const message of envelope.messages) this.#onSend(from, to, message);
      },
      onEvent: (node, { kind }) => {
        if (kind !== "layout-adopted" || sim.layout.change === undefined) return;
        this.#fire("cut-in-move", (fault) => this.#cut(node, fault));
      },
    });
  }

  /** The fault strikes at its next opportunity, or at any step of the next transaction. */
  arm(kind: WindowFault, random: Random, durationMs: number): void {
    const skipsLeft = kind.endsWith("in-commit") ? random.integer(COMMIT_MESSAGES) : 0;
    this.#armed.set(kind, { random, durationMs, skipsLeft });
  }

  /** An observer must not act on the cluster, so the fault follows the current event. */
  #fire(kind: WindowFault, strike: (fault: ArmedFault) => void): void {
    const fault = this.#armed.get(kind);
    if (fault === undefined || fault.skipsLeft-- > 0) return;
    this.#armed.delete(kind);
    this.#later(0, () => {
      this.#sim.countFault(kind);
      strike(fault);
    });
  }

  #onSend(from: NodeId, to: NodeId, message: LogMessage): void {
    if (!("ballot" in message)) return;
    const { kind, partition } = message;
    const { counter } = message.ballot;
    if (VOTES.has(kind)) {
      const vote = { voter: from, leader: to, partition, counter, requestsLeft: 0 };
      this.#fire("vote-held", (fault) => this.#holdVote(vote, fault));
    }
    if (message.kind === "log-accept" && message.entry.rows.length > 0) {
      this.#fire("entry-preempted", (fault) => this.#preempt(from, partition, fault));
    }
    if (message.kind === "log-accept" && isOfCommit(message.entry)) {
      this.#fire("crash-in-commit", (fault) => this.#crashSoon(from, fault));
      this.#fire("preempted-in-commit", (fault) => this.#preempt(from, partition, fault));
    }
    for (const vote of REQUESTS.has(kind) ? this.#heldVotes : []) {
      const isLater =
        vote.leader === from && vote.partition === partition && counter > vote.counter;
      if (isLater && --vote.requestsLeft === 0) this.#later(0, () => this.#release(vote));
    }
  }

  #crash(id: NodeId, { random, durationMs }: ArmedFault): void {
    const node = this.#sim.node(id);
    if (node.isDown) return;
    node.crash({ silent: random.chance(0.3), crashScope: "machine" });
    this.#later(durationMs * random.fraction(), () => node.isDown && node.restart());
  }

  /** The crash comes before the entry is chosen, or just after that. */
  #crashSoon(id: NodeId, fault: ArmedFault): void {
    const { delayMs, delayMsMean } = this.#sim.network.options;
    const roundMs = 2 * (delayMs + delayMsMean);
    this.#later(2 * roundMs * fault.random.fraction(), () => this.#crash(id, fault));
  }

  /** Another holder takes the ballot, and the leader then takes it back. */
  #holdVote(vote: HeldVote, { random, durationMs }: ArmedFault): void {
    const { voter, leader, partition } = vote;
    vote.requestsLeft = random.between(1, REQUESTS_LEFT_MAX);
    this.#heldVotes.add(vote);
    this.#sim.network.hold(voter, leader);
    this.#takeBallot(partition, [voter, leader], random);
    this.#later(random.fraction() * 10, () => this.#sim.node(leader).takeBallot(partition));
    this.#later(durationMs, () => this.#release(vote));
  }

  #release(vote: HeldVote): void {
    if (this.#heldVotes.delete(vote)) this.#sim.network.release(vote.voter, vote.leader);
  }

  #preempt(leader: NodeId, partition: number, { random, durationMs }: ArmedFault): void {
    for (const peer of this.#sim.layout.holders(partition).all) {
      if (peer === leader) continue;
      if (random.chance(0.7)) this.#sim.network.clog(leader, peer, durationMs * random.fraction());
      if (random.chance(0.7)) this.#sim.network.clog(peer, leader, durationMs * random.fraction());
    }
    this.#takeBallot(partition, [leader], random);
  }

  #takeBallot(partition: number, excluded: readonly NodeId[], random: Random): void {
    const others = this.#sim.layout.holders(partition).all.filter((id) => !excluded.includes(id));
    if (others.length > 0) this.#sim.node(random.pick(others)).takeBallot(partition);
  }

  /** Either the node with the new layout is cut off, or one that may not have it yet. */
  #cut(adopter: NodeId, { random, durationMs }: ArmedFault): void {
    const node = random.chance(0.5) ? adopter : random.pick(this.#sim.members);
    const direction = random.chance(0.3) ? "one-way" : "both";
    const cut = this.#sim.network.partition([node], undefined, { direction });
    this.#later(durationMs, () => cut.heal());
  }
}

function isOfCommit({ holds, rows }: LogEntry): boolean {
  return holds.length > 0 || rows.some(({ key }) => isReserved(key));
}
