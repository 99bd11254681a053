/**
 * Real layout registers, between which a scenario delivers each message by hand.
 *
 * The nodes are named by single letters, so `"ab"` means the nodes a and b. A message stays in
 * flight until it is delivered or dropped. A write completes after the input that caused it, unless
 * the disk is held. A node learns a layout only through `adopt`. The `layout-register` checker
 * watches every step, and a violation throws.
 */
import assert from "node:assert/strict";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import type { LayoutAgreement } from "#src/core/cluster/rebalance/layout-agreement.ts";
import { LayoutRegister } from "#src/core/cluster/rebalance/layout-register.ts";
import { rebalanceEnvelope, type RegisterMessage } from "#src/core/cluster/rebalance/messages.ts";
import { PersistedLayout } from "#src/core/cluster/rebalance/persisted-layout.ts";
import { SystemRows } from "#src/core/cluster/rebalance/system-rows.ts";
import { withTarget, withVoters } from "#src/core/model/ring/changes/change-steps.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { type NodeId, nodeId } from "#src/core/model/node-id.ts";
import { balancedPlacement } from "#src/core/model/ring/placement/balanced-placement.ts";
import { planLayout } from "#src/core/model/ring/placement/placement.ts";
import type { OnCompleted } from "#src/core/protocol/completions.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import { readRegister, writeRegister } from "#src/core/wire/register-codec.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { layoutRegister } from "../simulator/checks/storage/layout-register.ts";

export const PROPOSAL_TIMEOUT_MS = 5_000;
/** More steps than any scenario needs, so that an endless loop fails the test. */
const STEPS_MAX = 20_000;

export interface InFlight {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: RegisterMessage;
}

export interface ProposalResult {
  agreement: LayoutAgreement | undefined;
}

type Kind = RegisterMessage["kind"];
type Rows = Map<string, Uint8Array | undefined>;

export class RegisterNode {
  register!: LayoutRegister;
  persisted!: PersistedLayout;
  durable: Rows = new Map();
  writes: { readonly write: RowWrite; readonly isRefused: boolean; readonly done: OnCompleted }[] =
    [];
  actor = 1;
  isDiskHeld = false;
  isDiskFull = false;
  isBehind = false;
  /** When the timer of the register would fire. */
  firesAt: number = Infinity;
  /** The layouts that were passed to `onFound`. */
  readonly found: Layout[] = [];
  /** The number of calls of `onVotingChanged`. */
  votingChanges = 0;
}

export class RegisterCluster {
  readonly first: Layout;
  readonly all: string;
  readonly down: Set<string> = new Set();
  inFlight: InFlight[] = [];
  now = 0;
  readonly #nodes: Map<string, RegisterNode> = new Map();
  readonly #random: Random = new Random(1);
  readonly #checker: Checker;
  readonly #view: RunView;
  #steps = 0;

  /** Starts a new cluster. Its nodes can vote once their first messages have been delivered. */
  constructor(members: string, voters: string = members) {
    this.all = members;
    this.first = new Layout({ ...planned(members).data, voters: [idsOf(voters)] });
    const view: Pick<RunView, "layout" | "durableStoredRow"> = {
      layout: this.first,
      durableStoredRow: (node, _partition, key) => this.node(node).durable.get(key),
    };
    this.#view = view as RunView;
    this.#checker = layoutRegister(this.#view);
    for (const name of members) this.#nodes.set(name, new RegisterNode());
    for (const name of members) this.#boot(name);
  }

  node(name: string): RegisterNode {
    return this.#nodes.get(name)!;
  }

  hasVote(name: string): boolean {
    return this.node(name).register.hasVote;
  }

  propose(name: string, next: Layout, timeoutMs: number = PROPOSAL_TIMEOUT_MS): ProposalResult {
    const result: ProposalResult = { agreement: undefined };
    this.node(name).register.propose(this.now, next, timeoutMs, (_at, agreement) => {
      assert.equal(result.agreement, undefined, "a proposal has only one result");
      result.agreement = agreement;
    });
    this.#endInput(name);
    return result;
  }

  /** Has the nodes choose the layout, with the first as the proposer. Other messages are lost. */
  choose(among: string, next: Layout): Layout {
    const result = this.propose(among[0]!, next);
    this.finish(among, result);
    assert.equal(describe(result), `ours ${labelOf(next)}`);
    return next;
  }

  /** Lets only these nodes communicate until the proposal ends, and describes its result. */
  finish(among: string, result: ProposalResult): string {
    this.run(among);
    while (result.agreement === undefined) this.#advance(among, this.#nextDeadline(among));
    this.drop();
    return describe(result);
  }

  adopt(names: string, layout: Layout): void {
    for (const name of names) {
      this.node(name).persisted.offer(layout);
      this.#endInput(name);
    }
  }

  /** Delivers the messages among these nodes until none is left, or only those of some kinds. */
  run(among: string = this.all, ...kinds: readonly Kind[]): void {
    for (;;) {
      const sent = this.take(among, among, ...kinds);
      if (sent.length === 0) return;
      this.deliver(sent);
    }
  }

  /** Removes the matching messages from the network, so that they can be delivered later. */
  take(senders: string, receivers: string, ...kinds: readonly Kind[]): InFlight[] {
    const matches = ({ from, to, message }: InFlight): boolean =>
      senders.includes(from) &&
      receivers.includes(to) &&
      (kinds.length === 0 || kinds.includes(kindOf(message)));
    const taken = this.inFlight.filter(matches);
    this.inFlight = this.inFlight.filter((each) => !matches(each));
    return taken;
  }

  /** Delivers the matching messages that are in flight now, but not the responses to them. */
  pass(senders: string, receivers: string, ...kinds: readonly Kind[]): void {
    this.deliver(this.take(senders, receivers, ...kinds));
  }

  deliver(sent: readonly InFlight[]): void {
    for (const { from, to, message } of sent) {
      const writer = new ByteWriter();
      writeRegister(writer, message);
      const frame = writer.finish();
      this.#checker.observer!.onReceive!(from, to, rebalanceEnvelope(message), this.now);
      this.node(to).register.receive(this.now, from, readRegister(new ByteReader(frame))!);
      // The bytes of a message are a view of its frame, which the transport reuses.
      frame.fill(0xdb);
      this.#endInput(to);
    }
  }

  drop(): void {
    this.inFlight = [];
  }

  /** Lets time pass for these nodes, and delivers the messages among them. */
  wait(ms: number, among: string = this.all): void {
    const until = this.now + ms;
    this.run(among);
    while (this.#nextDeadline(among) <= until) this.#advance(among, this.#nextDeadline(among));
    this.now = until;
  }

  /** Moves the time to the node's next deadline, and runs it without delivering anything. */
  expire(name: string): void {
    this.now = Math.max(this.now, this.#nextDeadline(name));
    assert.ok(Number.isFinite(this.now), `${name} has no deadline`);
    const node = this.node(name);
    node.register.advance(this.now);
    node.firesAt = node.register.nextDeadline;
    this.#endInput(name);
  }

  /** Completes the node's pending write at this position. */
  completeWrite(name: string, position = 0): void {
    const node = this.node(name);
    const { write, isRefused, done } = node.writes.splice(position, 1)[0]!;
    if (!isRefused) node.durable.set(write.key, write.row);
    done(this.now, isRefused ? "full" : "durable");
    this.#endInput(name);
  }

  releaseDisk(name: string): void {
    this.node(name).isDiskHeld = false;
    this.#endInput(name);
  }

  /** Crashes the node and starts it again. `copy` replaces its disk, and may be empty. */
  restart(name: string, copy?: Rows): void {
    const node = this.node(name);
    const observer = this.#checker.observer!;
    observer.onCrash!(nodeId(name), this.now);
    this.take(name, name);
    if (copy !== undefined) {
      node.durable = new Map(copy);
      node.actor++;
    }
    observer.onRestart!(nodeId(name), copy === undefined ? "unclean" : "restored", this.now);
    this.#boot(name);
  }

  loseDisk(name: string): void {
    this.restart(name, new Map());
  }

  #boot(name: string): void {
    const [self, node, observer] = [nodeId(name), this.node(name), this.#checker.observer!];
    const visible = new Map(node.durable);
    const persist = (write: RowWrite, done: OnCompleted): void => {
      node.writes.push({ write, isRefused: node.isDiskFull, done });
      if (node.isDiskFull) return;
      visible.set(write.key, write.row);
      observer.onMetadata!(self, [write], this.now);
    };
    const systemRows = new SystemRows(
      { get: (_partition, key) => visible.get(key), persist },
      { high: 0, low: node.actor },
    );
    node.writes = [];
    node.firesAt = Infinity;
    node.isDiskHeld = false;
    node.persisted = new PersistedLayout(this.first, systemRows, (now) =>
      node.register.onLayout(now),
    );
    node.register = new LayoutRegister({
      self,
      systemRows,
      random: this.#random,
      createTimer: (part) => {
        const update = (): void => void (node.firesAt = Math.min(node.firesAt, part.nextDeadline));
        return { start: update, update };
      },
      layout: () => node.persisted.current,
      isUp: (peer) => !this.down.has(peer),
      isBehind: () => node.isBehind,
      onVotingChanged: () => node.votingChanges++,
      onFound: (layout) => node.found.push(layout),
      send: (to, message) => {
        observer.onSend!(self, to, rebalanceEnvelope(message), this.now);
        this.inFlight.push({ from: self, to, message });
      },
    });
    node.register.start(this.now);
    if (node.register.nextDeadline <= this.now) this.expire(name);
  }

  #nextDeadline(among: string): number {
    return Math.min(...Array.from(among, (name) => this.node(name).register.nextDeadline));
  }

  #advance(among: string, at: number): void {
    assert.ok(Number.isFinite(at), "no node has a deadline");
    this.now = Math.max(this.now, at);
    for (const name of among) if (this.#nextDeadline(name) <= this.now) this.expire(name);
    this.run(among);
  }

  #endInput(name: string): void {
    assert.ok(++this.#steps < STEPS_MAX, "the scenario does not end");
    assert.deepEqual(this.#checker.finish(this.#view), []);
    const node = this.node(name);
    assert.ok(node.firesAt <= node.register.nextDeadline, `the timer of ${name} is late`);
    if (!node.isDiskHeld && node.writes.length > 0) this.completeWrite(name);
  }
}

/** Returns a cluster in which every node has stored its empty state. */
export function votingCluster(members: string, voters: string = members): RegisterCluster {
  const cluster = new RegisterCluster(members, voters);
  cluster.run();
  for (const name of members) assert.ok(cluster.hasVote(name));
  return cluster;
}

/** Starts a proposal whose prepare reaches only these nodes. Its accepts are left in flight. */
export function prepare(cluster: RegisterCluster, among: string, next: Layout): ProposalResult {
  const result = cluster.propose(among[0]!, next);
  for (;;) {
    cluster.run(among, "prepare", "promised", "vote-rejected");
    const sent = cluster.inFlight.filter(({ from }) => from === among[0]);
    if (kindsOf(sent).includes("accept")) break;
    cluster.expire(among[0]!);
  }
  cluster.take(among[0]!, cluster.all, "prepare");
  return result;
}

/** Has only `acceptors` accept the layout. Its proposer then restarts, and so forgets it. */
export function acceptOnly(
  cluster: RegisterCluster,
  among: string,
  acceptors: string,
  next: Layout,
): void {
  prepare(cluster, among, next);
  cluster.pass(among[0]!, acceptors, "accept");
  cluster.drop();
  cluster.restart(among[0]!);
}

/** Returns a cluster whose nodes have all chosen and adopted the layout `w@2`. */
export function usedCluster(members: string, voters: string = members): [RegisterCluster, Layout] {
  const cluster = votingCluster(members, voters);
  const base = cluster.choose(members, labelled(cluster.first, "w"));
  cluster.adopt(members, base);
  cluster.wait(0);
  return [cluster, base];
}

export function attempt(cluster: RegisterCluster, among: string, next: Layout): string {
  return cluster.finish(among, cluster.propose(among[0]!, next));
}

/** Describes responses by their kind, and rejections by their reason. */
export function kindsOf(sent: readonly InFlight[]): string[] {
  return sent.map(({ message }) => ("reason" in message ? message.reason : kindOf(message)));
}

/** The request of a forced election counts as a prepare or an accept. */
function kindOf(message: RegisterMessage): Kind {
  return message.kind === "forced-request" ? message.request.kind : message.kind;
}

/** Declares the members lost, on the first of the nodes `among`, which alone can communicate. */
export function force(cluster: RegisterCluster, among: string, lost: string): ProposalResult {
  for (const name of lost) cluster.down.add(name);
  const { current } = cluster.node(among[0]!).persisted;
  const result = cluster.propose(among[0]!, declaration(current, lost));
  cluster.finish(among, result);
  return result;
}

export function layoutOf({ agreement }: ProposalResult): Layout {
  assert.ok(agreement?.kind === "agreed");
  return agreement.layout;
}

/** Returns a successor that differs from others by its label, which is stored as an address. */
export function labelled(base: Layout, label: string): Layout {
  const nodes = base.nodes.map((node) => ({ ...node, address: label }));
  return new Layout({ ...base.data, epoch: base.epoch + 1, nodes });
}

/** Returns the successor that elects these voters, or the same ones again. */
export function election(base: Layout, ...sets: readonly string[]): Layout {
  const voters = sets.length === 0 ? base.voters : sets.map(idsOf);
  return withVoters(new Layout({ ...labelled(base, "election").data, epoch: base.epoch }), voters);
}

/** Returns the successor that declares members lost. By default, all others form the target. */
export function declaration(base: Layout, lost: string, target?: string): Layout {
  const others = base.nodes.flatMap(({ id }) => (lost.includes(id) ? [] : id)).join("");
  const next = withTarget(base, planned(target ?? others), idsOf(lost));
  assert.ok(next instanceof Layout);
  return new Layout({ ...labelled(next, "lost").data, epoch: next.epoch });
}

/** Describes a result, for example as `ours x@2`, `other y@2`, `unavailable` or `open`. */
export function describe({ agreement }: ProposalResult): string {
  if (agreement?.kind !== "agreed") return agreement?.kind ?? "open";
  return `${agreement.isOurs ? "ours" : "other"} ${labelOf(agreement.layout)}`;
}

export function labelOf({ nodes, epoch }: Layout): string {
  return `${nodes[0]!.address}@${epoch}`;
}

function idsOf(names: string): NodeId[] {
  return Array.from(names, (name) => nodeId(name));
}

/** Returns a layout with only these members. */
export function planned(members: string, epoch = 1): Layout {
  const layout = planLayout(balancedPlacement, {
    epoch,
    clusterId: "test",
    replicas: 1,
    partitionCount: 16,
    nodes: idsOf(members).map((id) => ({ id, address: "first", weight: 1, zone: "" })),
  });
  assert.ok(layout instanceof Layout);
  return layout;
}
