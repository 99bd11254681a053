/**
 * Keeps a node informed about the health of its cluster, and reports when problems start and end.
 *
 *     every second ──▶ own condition ──if it has changed──▶ all connected peers
 *                            ▼
 *     conditions of the peers ──▶ assessCluster ──▶ metrics, problem-started, problem-ended
 *
 * The conditions of a healthy cluster do not change, so it sends almost no messages for this. The
 * request counts change all the time, so they are sent only while most requests of a member fail.
 */
import { isDeepStrictEqual } from "node:util";
import * as v from "valibot";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { NAMED_LEVELS } from "../../core/model/buckets/level.ts";
import { type NodeId, nodeOf, processIndexOf } from "../../core/model/node-id.ts";
import { assessCluster, type ClusterHealth } from "../../core/node/reports/cluster-health.ts";
import {
  type RowDamage,
  mostlyFail,
  NO_REQUESTS,
  type NodeCondition,
  type Shortage,
  writeDefectOf,
} from "../../core/node/condition.ts";
import type { ConditionMessage } from "../../core/node/messages.ts";
import type { Problem, ProblemCode } from "../../core/node/reports/problems.ts";
import type { NodeEvent } from "./events.ts";

export interface HealthMonitorDeps {
  readonly self: NodeId;
  readonly layout: () => Layout;
  readonly condition: () => NodeCondition;
  /** Returns two fields of the condition, which are cheaper to get. */
  readonly storage: () => Pick<NodeCondition, "full" | "stalledWriteMs">;
  /** See `Host.probeDisk`. */
  readonly probeDisk: () => Promise<void>;
  readonly isConnected: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: ConditionMessage) => void;
  readonly emit: (event: NodeEvent) => void;
}

interface TrackedProblem {
  /** Once the start is reported, this stays as it was then. */
  problem: Problem;
  readonly firstSeenAt: number;
  lastSeenAt: number;
  isReported: boolean;
}

const CHECK_MS = 1_000;
/** A peer that has missed a message learns the condition within this time. */
const REPEAT_MS = 30_000;
/** A change that must not wait for the next check is sent after this time. */
const URGENT_MS = 5;
const POLL_TIMEOUT_MS = 2_000;
/** A problem is reported once it has lasted this long, and its end after the same time. */
const SETTLE_MS = 3_000;
/** The members of a cluster may take this long to start one after another. */
const STARTUP_MS = 60_000;
const STARTUP_CODES: ReadonlySet<ProblemCode> = new Set([
  "quorum-lost",
  "votes-lost",
  "fallbacks-needed",
  "region-down",
  "node-down",
  "link-down",
  "feeds-waiting",
  "backups-waiting",
  "refill-blocked",
  "refilling",
  "hints-waiting",
  "node-starting",
]);

const NAMES = v.array(v.string());
const PARTITIONS = v.array(v.number());
const INDEX = v.pipe(v.number(), v.integer(), v.minValue(0));
const LEVEL = v.union([v.picklist(NAMED_LEVELS), v.number()]);
const STANDBY = v.object({
  id: v.string(),
  address: v.string(),
  zone: v.string(),
  processes: v.number(),
});
const REQUESTS = v.object({ succeeded: v.number(), failed: v.number(), overdue: v.number() });
const CONDITION: v.GenericSchema<unknown, NodeCondition> = v.object({
  id: v.string(),
  r: LEVEL,
  w: LEVEL,
  usesHints: v.boolean(),
  disconnected: NAMES,
  full: v.nullable(v.picklist(["disk", "memory"])),
  isSlow: v.boolean(),
  isDiskSlow: v.boolean(),
  isDegraded: v.boolean(),
  stalledWriteMs: v.number(),
  stalledBy: NAMES,
  refilling: PARTITIONS,
  refillBlockers: NAMES,
  damaged: v.array(
    v.tuple([INDEX, v.number(), v.number(), v.picklist(["linearizable", "strict", "sloppy"])]),
  ),
  readsAlone: v.array(v.number()),
  hasVote: v.boolean(),
  usesLogs: v.boolean(),
  recoveringLogs: PARTITIONS,
  hasLostLogs: v.boolean(),
  stuckHolds: v.array(v.tuple([INDEX, INDEX, v.number(), NAMES])),
  hintBacklogs: v.array(v.tuple([v.string(), v.number()])),
  journals: v.array(v.string()),
  consumers: v.array(v.tuple([v.string(), v.string(), v.boolean()])),
  gcDelay: v.string(),
  clockProblem: v.string(),
  replacements: v.array(v.tuple([v.string(), v.string(), v.nullable(STANDBY)])),
  state: v.picklist(["waiting", "running", "stopping", "stopped"]),
  waitsFor: NAMES,
  isWaitingToStop: v.boolean(),
  startsAlone: v.boolean(),
  volatileHints: v.number(),
  isMemoryLow: v.boolean(),
  isStartSlow: v.boolean(),
  largeGroup: v.string(),
  isOverloaded: v.boolean(),
  isCpuLow: v.boolean(),
  recentReads: REQUESTS,
  recentWrites: REQUESTS,
  certificate: v.nullable(v.object({ expiresAt: v.string(), hasExpired: v.boolean() })),
});

export class HealthMonitor {
  /** The peers whose last condition reported a shortage. */
  readonly fullPeers: Map<NodeId, Shortage> = new Map();
  readonly #deps: HealthMonitorDeps;
  /** The last condition of each member, which counts only while that member is connected. */
  readonly #peers: Map<NodeId, NodeCondition> = new Map();
  readonly #problems: Map<string, TrackedProblem> = new Map();
  /** Receive the sender of each response to the poll with this ID. */
  readonly #polls: Map<number, (peer: NodeId) => void> = new Map();
  #lastPollId = 0;
  #sent = { json: "", at: 0 };
  #assessed: { layout: Layout; conditions: NodeCondition[]; health: ClusterHealth } | undefined;
  #own: NodeCondition | undefined = undefined;
  #startupEndsAt = 0;
  #timer: NodeJS.Timeout | undefined = undefined;
  #isUrgent = false;

  constructor(deps: HealthMonitorDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#startupEndsAt = performance.now() + STARTUP_MS;
    this.#schedule(URGENT_MS);
  }

  /** Sends the last condition, from which the peers learn that the stop is deliberate. */
  stop(): void {
    if (this.#timer === undefined) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#refresh({ ...this.#deps.condition(), state: "stopping" });
  }

  /** Brings the next check forward, because the peers must learn of a change at once. */
  checkSoon(): void {
    if (this.#timer === undefined || this.#isUrgent) return;
    this.#isUrgent = true;
    this.#schedule(URGENT_MS);
  }

  /** Judges the cluster from this node's condition, and the last ones of its peers. */
  assess(): ClusterHealth {
    const layout = this.#deps.layout();
    const conditions = [this.#refresh(), ...this.#conditionsOf(this.#connected())];
    const last = this.#assessed;
    const isSame =
      last?.layout === layout &&
      last.conditions.length === conditions.length &&
      conditions.every((each, at) => each === last.conditions[at]);
    if (!isSame) this.#assessed = { layout, conditions, health: assessCluster(layout, conditions) };
    return this.#assessed!.health;
  }

  /**
   * Returns the reason that a node which does not count for writes is not ready, so that a rollout
   * stops at it and a load balancer avoids it. There is none unless another node of its region can
   * take the requests, because reads and deletes must still reach the cluster.
   */
  storageReasons(): readonly string[] {
    const { self, storage } = this.#deps;
    const siblings = [...this.#peers.values()].filter(({ id }) => nodeOf(id) === nodeOf(self));
    const defective = [storage(), ...siblings].find((each) => writeDefectOf(each) !== undefined);
    if (defective === undefined) return [];
    const layout = this.#deps.layout();
    const isUsable = (id: NodeId): boolean => {
      const peer = this.#deps.isConnected(id) ? this.#peers.get(id) : undefined;
      if (peer?.state !== "running") return false;
      return writeDefectOf(peer) === undefined && peer.waitsFor.length === 0;
    };
    const unusable = new Set(layout.nodes.flatMap(({ id }) => (isUsable(id) ? [] : nodeOf(id))));
    const hasAlternative = [...layout.processCounts.keys()].some((node) => {
      return !unusable.has(node) && layout.regionOf(node) === layout.regionOf(self);
    });
    if (!hasAlternative) return [];
    const { full } = defective;
    if (full === null) return ["the disk is stalled"];
    return [full === "disk" ? "the disk is full" : "the stored rows do not fit into --max-memory"];
  }

  /** The damaged rows that the peers have reported. */
  get damagedOnPeers(): readonly RowDamage[] {
    return [...this.#peers.values()].flatMap(({ damaged }) => damaged);
  }

  /**
   * Returns this node's condition, and the current ones of the peers that respond in time. Each
   * peer probes its disk before it responds.
   */
  async poll(): Promise<readonly [NodeCondition, ...NodeCondition[]]> {
    const id = ++this.#lastPollId;
    const peers = this.#connected();
    const responders = new Set<NodeId>();
    this.#refresh();
    await new Promise<void>((resolve) => {
      if (peers.length === 0) return resolve();
      const timer = setTimeout(resolve, POLL_TIMEOUT_MS);
      this.#polls.set(id, (peer) => {
        if (responders.add(peer).size < peers.length) return;
        clearTimeout(timer);
        resolve();
      });
      for (const peer of peers) this.#send(peer, id, true);
    });
    this.#polls.delete(id);
    return [this.#refresh(), ...this.#conditionsOf(peers.filter((peer) => responders.has(peer)))];
  }

  receive(from: NodeId, { id, isRequest, json }: ConditionMessage): void {
    const condition = parseCondition(json);
    if (condition?.id !== from || this.#deps.layout().node(from) === undefined) return;
    const wasFailing = isFailing(this.#peers.get(from));
    // A repeated condition keeps its identity, so that the cluster is not assessed again.
    if (!isDeepStrictEqual(condition, this.#peers.get(from))) this.#peers.set(from, condition);
    if (condition.full === null) this.fullPeers.delete(from);
    else this.fullPeers.set(from, condition.full);
    // The peers cannot judge those failures without the counts of this node.
    if (isFailing(condition) && !wasFailing) this.checkSoon();
    if (!isRequest) return this.#polls.get(id)?.(from);
    if (id > 0) return void this.#respondToPoll(from, id);
    if (this.#own === undefined) this.#refresh();
    this.#send(from, id, false);
  }

  async #respondToPoll(from: NodeId, id: number): Promise<void> {
    await this.#deps.probeDisk();
    this.#refresh();
    this.#send(from, id, false);
  }

  /** The peer may have restarted, so its last condition no longer counts. */
  onPeerConnected(peer: NodeId): void {
    this.#forget(peer);
    this.checkSoon();
  }

  #forget(peer: NodeId): void {
    this.#peers.delete(peer);
    this.fullPeers.delete(peer);
  }

  #schedule(delayMs: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#check(), delayMs).unref();
  }

  #check(): void {
    this.#isUrgent = false;
    this.#schedule(CHECK_MS);
    const layout = this.#deps.layout();
    for (const peer of this.#peers.keys()) if (layout.node(peer) === undefined) this.#forget(peer);
    // All processes of a node write to one log.
    if (processIndexOf(this.#deps.self) === 0) this.#report(this.assess());
    else this.#refresh();
    for (const peer of this.#connected()) if (!this.#peers.has(peer)) this.#send(peer, 0, true);
  }

  #report({ problems }: ClusterHealth): void {
    const now = performance.now();
    if (!problems.some(({ code }) => STARTUP_CODES.has(code))) this.#startupEndsAt = 0;
    const isStartup = ({ code, nodes }: Problem): boolean =>
      STARTUP_CODES.has(code) && !(code === "node-down" && this.#peers.has(nodes[0] as NodeId));
    for (const problem of problems) {
      const first = { problem, firstSeenAt: now, lastSeenAt: now, isReported: false };
      const tracked = this.#problems.get(problem.id) ?? first;
      tracked.lastSeenAt = now;
      if (!tracked.isReported) tracked.problem = problem;
      this.#problems.set(problem.id, tracked);
    }
    for (const [id, tracked] of this.#problems) {
      const { problem, firstSeenAt, lastSeenAt, isReported } = tracked;
      if (lastSeenAt < now) {
        if (isReported && now - lastSeenAt < SETTLE_MS) continue;
        this.#problems.delete(id);
        const elapsedMs = Math.round(lastSeenAt - firstSeenAt);
        if (isReported) this.#deps.emit({ kind: "problem-ended", ...fieldsOf(problem), elapsedMs });
      } else if (!isReported && now - firstSeenAt >= SETTLE_MS) {
        if (now < this.#startupEndsAt && isStartup(problem)) continue;
        tracked.isReported = true;
        const { level: severity, nodes, nextStep } = problem;
        const isDeliberate =
          nodes.length > 0 &&
          nodes.every((node) => this.#peers.get(node as NodeId)?.state === "stopping");
        const details = { severity, nextStep, isDeliberate };
        this.#deps.emit({ kind: "problem-started", ...fieldsOf(problem), ...details });
      }
    }
  }

  /** Returns this node's condition, and sends it if it has changed. */
  #refresh(current: NodeCondition = this.#deps.condition()): NodeCondition {
    const needsCounts = [current, ...this.#conditionsOf(this.#connected())].some(isFailing);
    const own = needsCounts
      ? current
      : { ...current, recentReads: NO_REQUESTS, recentWrites: NO_REQUESTS };
    const [json, now] = [JSON.stringify(own), performance.now()];
    if (json !== this.#sent.json) this.#own = own;
    else if (now < this.#sent.at + REPEAT_MS) return this.#own!;
    this.#sent = { json, at: now };
    for (const peer of this.#connected()) this.#send(peer, 0, false);
    return this.#own!;
  }

  #send(to: NodeId, id: number, isRequest: boolean): void {
    this.#deps.send(to, { kind: "condition", id, isRequest, json: utf8Encode(this.#sent.json) });
  }

  #connected(): readonly NodeId[] {
    const { self, layout, isConnected } = this.#deps;
    return layout().nodes.flatMap(({ id }) => (id !== self && isConnected(id) ? [id] : []));
  }

  #conditionsOf(peers: readonly NodeId[]): readonly NodeCondition[] {
    return peers.flatMap((peer) => this.#peers.get(peer) ?? []);
  }
}

/** Most requests of a cluster can fail only if that is true of at least one member. */
function isFailing(member: NodeCondition | undefined): boolean {
  return member !== undefined && [member.recentReads, member.recentWrites].some(mostlyFail);
}

function fieldsOf({ code, message, nodes }: Problem): {
  code: ProblemCode;
  problem: string;
  nodes: readonly string[];
} {
  return { code, problem: message, nodes };
}

function parseCondition(json: Uint8Array): NodeCondition | undefined {
  try {
    return v.parse(CONDITION, JSON.parse(utf8Decode(json) ?? ""));
  } catch {
    return undefined;
  }
}
