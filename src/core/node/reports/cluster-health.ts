/**
 * Judges the health of a cluster from the conditions of its members. Healthy means that reads and
 * writes succeed, so a replica counts only for what it can really do. Everything that reports
 * health renders the result of `assessCluster`.
 */
import type { DataSize } from "../../model/ring/changes/plan-report.ts";
import { formatCount } from "../../base/format-count.ts";
import { copysetsOf, majorityCopysets, neededMembers } from "../../model/ring/copysets.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { SLOT_COUNT } from "../../model/ring/slot.ts";
import { formatNames, type NodeId, nodeName, nodeOf } from "../../model/node-id.ts";
import { BACKUP_CONSUMER, bucketOfJournal } from "../../journal/reads.ts";
import { laggingConsumers } from "./journal-totals.ts";
import type { ClusterVerdict, MemberPresence } from "./cluster-view.ts";
import {
  type RowDamage,
  mostlyFail,
  type NodeCondition,
  type RequestCounts,
} from "../condition.ts";
import {
  formatShare,
  type Problem,
  PROBLEM_CODES,
  PROBLEM_KINDS,
  type ProblemCode,
  shardingAdvice,
} from "./problems.ts";
import {
  defaultQuorum,
  lacksQuorum,
  levelsOf,
  LINEARIZABLE_BUCKETS,
  partitionsWhere,
  type QuorumRule,
  Replicas,
  type Requirement,
  requirementsOf,
} from "../quorums.ts";
import { describeHolds } from "./stuck-holds.ts";
import { adviseRemoval, type RemovalAdvice } from "./removal-advice.ts";

export interface ClusterHealth {
  readonly verdict: ClusterVerdict;
  /** The most severe first. */
  readonly problems: readonly Problem[];
  /** The highest number of replicas that a request with the default R or W needs. */
  readonly quorum: number;
  /** The partitions in which some requests fail, in ascending order. */
  readonly unavailablePartitions: readonly number[];
  /** By region, the number of partitions in which a request with `local-quorum` fails. */
  readonly withoutLocalQuorum: ReadonlyMap<string, number>;
  /** By node. A node with several processes has the state of the one that is worst off. */
  readonly states: ReadonlyMap<string, MemberPresence>;
  readonly linksDown: readonly (readonly [string, string])[];
  /** Set if members are unreachable. Its text ends the next step of their problems. */
  readonly removal: RemovalAdvice | undefined;
}

/** From the best to the worst. */
const STATES = ["up", "refilling", "waiting", "stopping", "unreachable", "down"] as const;
const ABSENCES: Partial<Record<MemberPresence, string>> = {
  stopping: "is shutting down",
  unreachable: "is connected, but not responding",
  down: "is down or cut off",
};
const CAUSED_BY_ABSENCE: readonly ProblemCode[] = [
  "quorum-lost",
  "votes-lost",
  "region-down",
  "node-down",
];
const NEEDS_ABSENT_NODES: readonly ProblemCode[] = [
  "quorum-lost",
  "votes-lost",
  "logs-lost",
  "feeds-waiting",
  "backups-waiting",
];
/** A lack of CPU time causes these problems too. */
const CAUSED_BY_DELAYS: readonly ProblemCode[] = [
  "writes-stalled",
  "requests-failing",
  "disk-stalled",
  "node-slow",
  "disk-slow",
  "write-stall",
  "overloaded",
];
const CAUSED_BY_SPACE: readonly ProblemCode[] = [
  "writes-blocked",
  "disk-full",
  "memory-full",
  "memory-low",
];
const LINK_PROBLEMS_MAX = 10;
const CONSUMER_PROBLEMS_MAX = 10;
const HOLD_PROBLEMS_MAX = 10;
/** Fewer failed requests than this say too little about a cluster. */
export const FAILED_REQUESTS_MIN = 10;

/**
 * `conditions` holds the members that responded. No other member counts as usable. `sizes` has the
 * size of each partition, and only the shares of keys depend on it.
 */
export function assessCluster(
  layout: Layout,
  conditions: readonly NodeCondition[],
  sizes: readonly DataSize[] = [],
): ClusterHealth {
  const members = new Set<string>(layout.nodes.map(({ id }) => id));
  const known = conditions.filter(({ id }) => members.has(id));
  return new Assessment(layout, new Replicas(known, layout), sizes).result();
}

export interface DamagedKey {
  readonly partition: number;
  readonly keyHash: number;
  readonly headerHash: number;
  readonly quorums: RowDamage[3];
  /** The members whose copy is damaged. */
  readonly ids: readonly string[];
}

/** Groups the damaged rows that the members have reported by their key. */
export function damagedKeys(
  layout: Layout,
  conditions: readonly NodeCondition[],
): readonly DamagedKey[] {
  const keys = new Map<string, DamagedKey>();
  for (const { id, damaged } of conditions) {
    for (const [partition, keyHash, headerHash, quorums] of damaged) {
      if (partition >= layout.partitionCount) continue;
      const name = `${partition} ${keyHash}`;
      keys.set(name, {
        partition,
        keyHash,
        headerHash,
        quorums,
        ids: [...(keys.get(name)?.ids ?? []), id],
      });
    }
  }
  return [...keys.values()];
}

/** Returns the message for the affected keys, and for their holders that do not count. */
type ShortageText = (keys: string, members: readonly string[]) => string;

type Counts = QuorumRule["counts"];

class Assessment {
  readonly #layout: Layout;
  readonly #sizes: readonly DataSize[];
  readonly #replicas: Replicas;
  readonly #requirements: readonly Requirement[];
  readonly #states: Map<string, MemberPresence> = new Map();
  readonly #problems: Map<string, Problem> = new Map();
  readonly #unavailable: Set<number> = new Set();
  readonly #withoutLocalQuorum: Map<string, number> = new Map();
  /** The partitions of each member. It is filled on first use. */
  readonly #owned: Map<string, number[]> = new Map();

  constructor(layout: Layout, replicas: Replicas, sizes: readonly DataSize[]) {
    this.#sizes = sizes;
    this.#layout = layout;
    this.#replicas = replicas;
    this.#requirements = requirementsOf(layout, replicas.all);
    for (const { id } of layout.nodes) {
      const ranks = [this.#stateOf(id), this.#states.get(nodeOf(id)) ?? "up"];
      this.#states.set(
        nodeOf(id),
        STATES.findLast((state) => ranks.includes(state))!,
      );
    }
  }

  result(): ClusterHealth {
    this.#checkQuorums();
    this.#checkRegions();
    this.#checkDamage();
    this.#checkHolds();
    this.#checkRequests();
    this.#checkLinks();
    this.#checkJournals();
    this.#checkConsumers();
    this.#checkHints();
    for (const { id } of this.#layout.nodes) this.#checkMember(id);
    this.#checkCpu();
    this.#checkGroups();
    const rank = ({ code }: Problem): number => PROBLEM_CODES.indexOf(code);
    const removal = this.#adviseRemoval();
    const problems = [...this.#problems.values()]
      .map((problem) => {
        if (removal === undefined || !CAUSED_BY_ABSENCE.includes(problem.code)) return problem;
        return { ...problem, nextStep: `${problem.nextStep} ${removal.text}` };
      })
      .sort((one, other) => rank(one) - rank(other));
    return {
      removal,
      verdict: this.#verdict(problems[0]),
      problems,
      quorum: Math.max(1, ...this.#replicas.all.map((each) => defaultQuorum(this.#layout, each))),
      unavailablePartitions: [...this.#unavailable].sort((one, other) => one - other),
      withoutLocalQuorum: this.#withoutLocalQuorum,
      states: this.#states,
      linksDown: this.#replicas.links.down,
    };
  }

  #adviseRemoval(): RemovalAdvice | undefined {
    const nodes = [...this.#layout.processCounts.keys()];
    const down = nodes.filter((id) => this.#states.get(id) === "down");
    const { running, votes } = this.#replicas;
    if (down.length === 0 || running.length === 0) return undefined;
    const replacements = running.flatMap((each) => each.replacements);
    const kept = replacements.map(([node]) => node);
    const advice = adviseRemoval(this.#layout, down, kept, {
      // A move needs the votes of the old owners even without a log, to learn that there is none.
      isIntact: votes,
      hasVote: (id) => this.#replicas.get(id)?.hasVote === true,
      standbyOf: (id) => replacements.find(([node]) => node === id)?.[2] ?? undefined,
    });
    // Accepting a loss cannot be undone, so it is advised only if something needs the nodes now.
    const isNeeded =
      this.#layout.change !== undefined ||
      [...this.#problems.values()].some(({ code }) => NEEDS_ABSENT_NODES.includes(code));
    if (isNeeded || !advice.change?.lost.length) return advice;
    const removal = `gramme layout apply --remove ${down.map(nodeName).join(",")}`;
    const wait = `Wait for ${formatNames(down)}, which may have the only copies of some writes.`;
    return { text: `${wait} If that is in vain, run ${removal}, which says how to continue.` };
  }

  #stateOf(id: string): MemberPresence {
    const member = this.#replicas.get(id);
    if (member === undefined) {
      const isConnected = this.#replicas.running.some((each) => !each.disconnected.includes(id));
      return isConnected ? "unreachable" : "down";
    }
    if (member.state === "running") return member.refilling.length > 0 ? "refilling" : "up";
    return member.state === "waiting" ? "waiting" : "stopping";
  }

  /** Each partition is reported with the first rule that it fails. */
  #checkQuorums(): void {
    const { runs, reads, writes, votes, running, isStalled } = this.#replicas;
    const report = (code: ProblemCode, counts: Counts, lacking: number[], text: ShortageText) => {
      const partitions = lacking.filter((each) => !this.#unavailable.has(each));
      if (PROBLEM_KINDS[code].level === "critical") {
        for (const partition of partitions) this.#unavailable.add(partition);
      }
      this.#addShortage(code, "", counts, partitions, text);
    };
    const all = this.#requirements;
    const [r, w] = [all.filter(({ access }) => access === "r"), all.filter(isForWrites)];
    const lackingOf = (each: Requirement): number[] =>
      this.#lacking([each], isForWrites(each) ? runs : reads);
    const unmet = all.filter((each) => lackingOf(each).length > 0);
    report("quorum-lost", reads, [...new Set(unmet.flatMap(lackingOf))], (keys) => {
      const failing = new Set(unmet.map(({ buckets }) => buckets));
      const isAll = all.every(({ buckets }) => failing.has(buckets));
      const requests = isAll ? "Requests" : `Requests to ${[...failing].join(" and ")}`;
      return `${requests} fail for ${keys}, because too few replicas are usable.`;
    });
    const logs = w.filter(({ buckets }) => buckets === LINEARIZABLE_BUCKETS);
    const isLost = running.some(({ hasLostLogs }) => hasLostLogs);
    report(isLost ? "logs-lost" : "votes-lost", votes, this.#lacking(logs, votes), (keys) => {
      const cause = isLost ? "most replicas have lost their logs" : "too few replicas can vote";
      return `Requests to linearizable buckets fail for ${keys}, because ${cause}.`;
    });
    if (!running.every(({ id }) => writes(id))) {
      // The next rule reports the partitions that would be writable if no disk were stalled.
      const hasSpace = (id: string): boolean => writes(id) || isStalled(id);
      report("writes-blocked", hasSpace, this.#lacking(w, hasSpace), (keys) => {
        return `Writes that add data fail for ${keys}, because too few replicas have space.`;
      });
      report("writes-stalled", writes, this.#lacking(w, writes), (keys, ids) => {
        return `Writes time out, or nearly do, for ${keys}, because ${this.#stalledDisks(ids)}.`;
      });
    }
    const strict = r.map((each) => ({ ...each, isSloppy: false }));
    report("fallbacks-needed", reads, this.#lacking(strict, reads), (keys) => {
      const effects = "Their reads can miss writes, and ranges and scans fail.";
      return `Fallbacks stand in for replicas of ${keys}. ${effects}`;
    });
  }

  #stalledDisks(members: readonly string[]): string {
    const nodes = [...new Set(members.filter(this.#replicas.isStalled).map(nodeOf))].sort();
    const names = formatNames(nodes);
    return nodes.length === 1
      ? `the disk of ${names} is stalled`
      : `the disks of ${names} are stalled`;
  }

  /**
   * The other checks predict failures from known causes, and this one reports those that remain.
   * Reads and writes are judged apart, so that many reads cannot hide that all writes fail.
   */
  #checkRequests(): void {
    if ([...this.#problems.values()].some(({ level }) => level === "critical")) return;
    const { running } = this.#replicas;
    const failing = (["recentReads", "recentWrites"] as const).filter((kind) => {
      const sum = (count: keyof RequestCounts): number =>
        running.reduce((total, member) => total + member[kind][count], 0);
      const [succeeded, failed, overdue] = [sum("succeeded"), sum("failed"), sum("overdue")];
      return failed + overdue >= FAILED_REQUESTS_MIN && mostlyFail({ succeeded, failed, overdue });
    });
    if (failing.length === 0) return;
    const nodes = running
      .filter((member) => failing.some((kind) => mostlyFail(member[kind])))
      .map(({ id }) => id)
      .sort();
    const kinds = failing.map((kind) => (kind === "recentReads" ? "reads" : "writes"));
    const requests = `${kinds.join(" and ")} through ${formatNames(nodes)}`;
    const message = `Most of the recent ${requests} fail or hang.`;
    this.#add("requests-failing", "", nodes, message, 0);
  }

  #checkRegions(): void {
    const layout = this.#layout;
    const { reads, writes, running, isStalled } = this.#replicas;
    const counts: Counts = (id, partition) => reads(id, partition) && writes(id);
    const countsOrIsStalled: Counts = (id, partition) =>
      reads(id, partition) && (writes(id) || isStalled(id));
    for (const region of layout.regions) {
      // Any client can choose a local level for a Dynamo bucket.
      const local = this.#requirements
        .filter((each) => isForWrites(each) && each.buckets !== LINEARIZABLE_BUCKETS)
        .map((each) => ({ ...each, level: "quorum" as const, region }));
      const partitions = this.#lacking(local, counts);
      this.#withoutLocalQuorum.set(region, partitions.length);
      if (layout.regions.length < 2 || !stays(layout, region)) continue;
      // Clients leave a region that is down as a whole, so only a partial failure affects requests.
      if (running.some(({ id }) => layout.regionOf(id as NodeId) === region)) {
        const lost = new Set(this.#lacking(local, countsOrIsStalled));
        this.#addShortage("quorum-lost", region, counts, [...lost], (keys) => {
          return `Region ${region} has no local quorum for ${keys}.`;
        });
        const stalled = partitions.filter((partition) => !lost.has(partition));
        this.#addShortage("writes-stalled", region, counts, stalled, (keys, members) => {
          const cause = this.#stalledDisks(members);
          return `Region ${region} has no local quorum for writes of ${keys}, because ${cause}.`;
        });
      } else {
        const nodes = layout.nodes.filter((node) => node.region === region).map(({ id }) => id);
        this.#add("region-down", region, nodes, `Region ${region} is down or cut off.`, 1);
      }
    }
  }

  /** A key is reported only if it would be readable without the damage. */
  #checkDamage(): void {
    const { running, links } = this.#replicas;
    const unreadable = damagedKeys(this.#layout, running).filter((key) => {
      return !this.#isReadable(key) && this.#isReadable({ ...key, ids: [] });
    });
    if (unreadable.length === 0) return;
    const nodes = unreadable.flatMap(({ ids }) => ids).sort();
    // While a link is down, that depends on the coordinator.
    const verb = links.down.length > 0 ? "can fail" : "fail";
    const message =
      `Reads of ${formatCount(unreadable.length, "key")} ${verb}, because the copies on ` +
      `${formatNames(nodes)} are damaged.`;
    this.#add("keys-damaged", "", nodes, message, 0);
  }

  /** Any replica may read a Dynamo key, but the read of a linearizable one needs the leader. */
  #isReadable({ partition, headerHash, ids, quorums }: DamagedKey): boolean {
    const layout = this.#layout;
    const { all, reads, votes, links } = this.#replicas;
    const isIntact = (id: string): boolean => reads(id, partition) && !ids.includes(id);
    const owners = layout.owners(partition);
    const coordinators = owners.filter((id) => links.coordinates(id));
    if (quorums !== "linearizable") {
      const lacks = (level: Requirement["level"]): boolean => {
        const read = { access: "r", level, isSloppy: quorums === "sloppy" } as const;
        return lacksQuorum(layout, partition, this.#replicas.ruleOf(read, isIntact));
      };
      return coordinators.some(isIntact) && !levelsOf(all, "r").some(lacks);
    }
    const voters = coordinators.flatMap((id) =>
      votes(id, partition) ? this.#replicas.get(id)! : [],
    );
    const leader = voters.find(({ isDegraded }) => !isDegraded) ?? voters[0];
    if (leader === undefined) return false;
    if (isIntact(leader.id) && leader.readsAlone.includes(headerHash)) return true;
    const counts = (id: string): boolean =>
      isIntact(id) && votes(id, partition) && links.connects(leader.id, id);
    // A leader repairs its own copy from all other replicas, even if they are no majority.
    const others = owners.filter((id) => id !== leader.id);
    if (others.length > 0 && others.every(counts)) return true;
    return !lacksQuorum(layout, partition, { level: "quorum", counts });
  }

  /** Each home that holds wait for is a problem of its own. */
  #checkHolds(): void {
    const layout = this.#layout;
    const { running, votes } = this.#replicas;
    const all = running.flatMap(({ stuckHolds }) => stuckHolds);
    const homes = [...new Set(all.map(([, home]) => home))]
      .filter((home) => home < layout.partitionCount)
      .sort((one, other) => one - other);
    for (const home of homes.slice(0, HOLD_PROBLEMS_MAX)) {
      const holds = all.filter(([, each]) => each === home);
      const missing = layout.holders(home).all.filter((id) => !votes(id, home));
      const { message, slots, groups } = describeHolds(layout, holds, missing);
      const share = Math.min(1, slots.length / SLOT_COUNT + this.#shareOf(groups));
      this.#add("keys-held", `${home}`, missing, message, share);
    }
  }

  #checkLinks(): void {
    const { links, running } = this.#replicas;
    for (const id of links.isolated) {
      const peers = links.down.flatMap(([a, b]) => (a === id ? [b] : b === id ? [a] : []));
      const isAlone = running.every((each) => [id, ...peers].includes(nodeOf(each.id)));
      const others = isAlone ? "all other nodes" : formatNames(peers.sort());
      this.#add("link-down", id, [id], `${nodeName(id)} is running, but cut off from ${others}.`);
    }
    const regionsOf = (ids: readonly string[]): string =>
      ids
        .map((id) => this.#layout.regionOf(id as NodeId))
        .sort()
        .join(" and ");
    const down = links.down.filter((link) => !link.some((id) => links.isolated.has(id)));
    const connected = new Set<string>();
    for (const { id } of this.#layout.regions.length > 1 && down.length > 0 ? running : []) {
      for (const peer of running) {
        if (links.connects(id, peer.id)) connected.add(regionsOf([id, peer.id]));
      }
    }
    // If all links between two regions are down, they are listed as one.
    const groups = new Map<string, string[]>();
    for (const link of down) {
      const isCut = connected.size > 0 && !connected.has(regionsOf(link));
      const name = isCut ? `the regions ${regionsOf(link)}` : formatNames(link);
      groups.set(name, [...(groups.get(name) ?? []), ...link]);
    }
    if (groups.size > LINK_PROBLEMS_MAX) {
      const message = `${formatCount(down.length, "link")} between running nodes are down.`;
      return this.#add("link-down", "", down.flat(), message);
    }
    for (const [name, nodes] of groups) {
      this.#add("link-down", name, nodes, `The link between ${name} is down.`);
    }
  }

  #checkJournals(): void {
    const layout = this.#layout;
    const { running, runs } = this.#replicas;
    const missing = layout.nodes.map(({ id }) => id).filter((id) => !runs(id));
    if (missing.length === 0) return;
    const waitFor = (ids: readonly string[]): string =>
      `wait for ${formatNames(ids.toSorted())}, which may have the only copies of a write.`;
    const feeds = new Map<string, readonly string[]>();
    for (const name of new Set(running.flatMap((each) => each.journals))) {
      // A base backup reads a majority, so half of an even number of owners is too few.
      const bucket = bucketOfJournal(name);
      const sets =
        bucket === undefined
          ? majorityCopysets(layout).map((set) => ({ ...set, copies: set.members.length / 2 }))
          : levelsOf(running, "w").flatMap((w) => copysetsOf(layout, bucket, w));
      const needed = neededMembers(sets, missing);
      if (needed.length === 0) continue;
      if (bucket !== undefined) feeds.set(bucket, needed);
      else this.#add("backups-waiting", "", needed, `Backups ${waitFor(needed)}`);
    }
    if (feeds.size === 0) return;
    const nodes = [...feeds.values()].flat();
    const message = `The change feeds of ${formatCount(feeds.size, "bucket")} ${waitFor(nodes)}`;
    this.#add("feeds-waiting", "", nodes, message);
  }

  #checkConsumers(): void {
    const lagging = laggingConsumers(this.#replicas.running);
    for (const { journal } of lagging.filter(({ name }) => name === BACKUP_CONSUMER)) {
      const bucket = bucketOfJournal(journal) ?? "";
      const message =
        `The continuous backup${bucket && ` of bucket ${bucket}`} has stopped, is stuck, or ` +
        "has no base backup yet, so it cannot restore the latest writes.";
      this.#add("backup-stopped", bucket, [], message, 0);
    }
    const consumers = lagging.filter(({ name }) => name !== BACKUP_CONSUMER);
    for (const { journal, name } of consumers.slice(0, CONSUMER_PROBLEMS_MAX)) {
      const message = `Consumer ${name} is far behind the changes of bucket ${journal}.`;
      this.#add("consumer-lagging", `${journal}/${name}`, [], message, 0);
    }
  }

  #checkHints(): void {
    const counts = new Map<string, number>();
    for (const [target, count] of this.#replicas.running.flatMap((each) => each.hintBacklogs)) {
      counts.set(nodeOf(target), (counts.get(nodeOf(target)) ?? 0) + count);
    }
    for (const target of [...counts.keys()].sort()) {
      const count = counts.get(target)!;
      const message = `${nodeName(target)} has yet to receive ${formatCount(count, "hint")}.`;
      this.#add("hints-waiting", target, [target], message);
    }
  }

  #checkMember(id: string): void {
    const node = nodeOf(id);
    const add = (code: ProblemCode, predicate: string, share?: number): void =>
      this.#add(code, node, [node], `${nodeName(node)} ${predicate}.`, share);
    const absence = ABSENCES[this.#stateOf(id)];
    if (absence !== undefined) return add("node-down", absence);
    const member = this.#replicas.get(id)!;
    const { full, refillBlockers, damaged, stalledBy, certificate, gcDelay } = member;
    const waits = member.waitsFor.join("; ");
    if (member.state === "waiting") return add("restore-check", `is waiting: ${waits}`);
    if (member.stalledWriteMs > 0) {
      const seconds = (member.stalledWriteMs / 1_000).toFixed(1);
      add("disk-stalled", `has a stalled disk, on which a write has waited for ${seconds} s`);
    } else if (member.isDiskSlow) add("disk-slow", "has a slow disk");
    if (full === "disk") add("disk-full", "has a full disk, and stores no more data");
    if (full === "memory") add("memory-full", "is out of memory, and stores no new keys");
    else if (member.isMemoryLow) add("memory-low", "is running out of memory for its keys");
    if (refillBlockers.length > 0) {
      add("refill-blocked", `cannot complete its refill from ${formatNames(refillBlockers)}`);
    }
    const progress = `is not ready: ${waits || "refilling"}`;
    const isRecovering = member.usesLogs && member.recoveringLogs.length > 0;
    if (member.refilling.length > 0) add("refilling", progress);
    else if (waits !== "" && !isRecovering) add("node-starting", progress);
    if (isRecovering) add("logs-recovering", "cannot vote on the logs of linearizable buckets yet");
    if (damaged.length > 0) {
      add("rows-damaged", `has ${formatCount(damaged.length, "damaged row")}`, 0);
    }
    if (member.clockProblem !== "") add("clock-wrong", member.clockProblem);
    if (member.isSlow) add("node-slow", "responds slowly");
    // Work piles up behind a stalled disk. The advice to add nodes would then be wrong.
    const waitsForDisks = member.stalledWriteMs > 0 || this.#problems.has("writes-stalled");
    if (member.isOverloaded && !waitsForDisks) {
      add("overloaded", "is overloaded, and refuses some requests");
    }
    if (stalledBy.length > 0 && !waitsForDisks) {
      add("write-stall", `slows down writes, because its ${stalledBy[0]} backlog keeps growing`);
    }
    if (certificate?.hasExpired === true) add("certificate-expired", "has an expired certificate");
    else if (certificate !== null) {
      add("certificate-expiring", `has a certificate that expires at ${certificate.expiresAt}`);
    }
    if (member.startsAlone && this.#layout.processCounts.size > 1) {
      add("join-missing", "would start a second cluster if it lost its data");
    }
    if (member.isStartSlow) {
      add("start-slow", "has so many keys that a start after a crash takes half a minute or more");
    }
    if (gcDelay !== "") add("tombstones-waiting", gcDelay);
  }

  /**
   * A node that waits for a CPU also delays the requests of its peers, which then refuse some. The
   * advice to add nodes would be wrong. A busy machine that delays nothing is not reported.
   */
  #checkCpu(): void {
    const starved = this.#replicas.running.flatMap(({ id, isCpuLow }) => (isCpuLow ? id : []));
    const delays = [...this.#problems.values()].filter(({ code }) =>
      CAUSED_BY_DELAYS.includes(code),
    );
    if (starved.length === 0 || delays.length === 0) return;
    const names = formatNames(starved.toSorted());
    for (const problem of delays) {
      const nextStep = `First give ${names} more CPU time. ${problem.nextStep}`;
      if (problem.code === "overloaded") this.#problems.delete(problem.id);
      else this.#problems.set(problem.id, { ...problem, nextStep });
    }
    this.#add(
      "cpu-low",
      "",
      starved,
      `Requests are slow, because too little CPU time is left for ${names}.`,
    );
  }

  /** More nodes alone do not help a node that a group fills, so its problems get other advice. */
  #checkGroups(): void {
    const { catalogue, change } = this.#layout;
    const add = (code: ProblemCode, group: string, members: string[], message: string): void => {
      this.#add(code, group, members, message, 0);
      const problem = this.#problems.get(`${code} ${group}`)!;
      this.#problems.set(problem.id, {
        ...problem,
        nextStep: problem.nextStep.replace("GROUP", group),
      });
    };
    const { running } = this.#replicas;
    for (const group of new Set(running.flatMap(({ largeGroup }) => largeGroup || []))) {
      const members = running.flatMap(({ id, largeGroup }) => (largeGroup === group ? id : []));
      const nodes: readonly string[] = [...new Set(members.map(nodeOf))].sort();
      const names = formatNames(nodes);
      add(
        "group-large",
        group,
        members,
        `Group ${group} is filling ${names}, and does not spread to other nodes.`,
      );
      for (const problem of this.#problems.values()) {
        if (!CAUSED_BY_SPACE.includes(problem.code)) continue;
        if (!problem.nodes.some((node) => nodes.includes(node))) continue;
        const choices = `Give the nodes more space, delete keys, or shard group ${group}.`;
        const nextStep = `${choices} ${shardingAdvice(group)}`;
        this.#problems.set(problem.id, { ...problem, nextStep });
      }
    }
    for (const [bucket, { isIsolated }] of change === undefined ? catalogue.placements : []) {
      const group = catalogue.namedGroupOf(bucket);
      if (!isIsolated || group === undefined || !catalogue.isSharded(bucket)) continue;
      add(
        "sharding-unfinished",
        group,
        [],
        `Group ${group} is sharded, but its former nodes own almost no keys.`,
      );
    }
  }

  /** Returns the partitions that fail any of these requirements. */
  #lacking(requirements: readonly Requirement[], counts: Counts): number[] {
    const rules = requirements.map((each) => this.#replicas.ruleOf(each, counts));
    return partitionsWhere(this.#layout, (partition) =>
      rules.some((rule) => lacksQuorum(this.#layout, partition, rule)),
    );
  }

  /** Adds a problem of these partitions, and blames their holders that do not count. */
  #addShortage(
    code: ProblemCode,
    subject: string,
    counts: Counts,
    partitions: readonly number[],
    text: ShortageText,
  ): void {
    if (partitions.length === 0) return;
    const { partitionCount } = this.#layout;
    const nodes = partitions.flatMap((partition) =>
      this.#layout.holders(partition).all.filter((id) => !counts(id, partition)),
    );
    const message = text(partitions.length === partitionCount ? "all keys" : "some keys", nodes);
    this.#add(code, subject, nodes, message, this.#shareOf(partitions));
  }

  /** The default `share` is that of the keys which have a replica on one of the members. */
  #add(
    code: ProblemCode,
    subject: string,
    members: readonly string[],
    message: string,
    share?: number,
  ): void {
    const id = subject === "" ? code : `${code} ${subject}`;
    if (this.#problems.has(id)) return;
    const nodes = new Set<string>([...new Set(members)].map(nodeOf));
    share ??= this.#shareOf(this.#partitionsOn(nodes));
    const { level, nextStep, alert } = PROBLEM_KINDS[code];
    const problem = { id, code, level, message, nodes: [...nodes].sort(), share, nextStep, alert };
    const known = code === "node-down" ? this.#replicas.running : [];
    const [, replacement] =
      known.flatMap((each) => each.replacements).find(([node]) => node === subject) ?? [];
    this.#problems.set(id, replacement === undefined ? problem : { ...problem, replacement });
  }

  /** Every node may have a problem at once, so one pass over the partitions serves them all. */
  #partitionsOn(nodes: ReadonlySet<string>): readonly number[] {
    const layout = this.#layout;
    if (this.#owned.size === 0) {
      for (const { id } of layout.nodes) this.#owned.set(id, []);
      for (let partition = 0; partition < layout.partitionCount; partition++) {
        for (const owner of layout.owners(partition)) this.#owned.get(owner)!.push(partition);
      }
    }
    const members = layout.nodes.filter(({ id }) => nodes.has(nodeOf(id)));
    return [...new Set(members.flatMap(({ id }) => this.#owned.get(id)!))];
  }

  /** The next new key counts too, so that a problem of empty partitions has a share above 0. */
  #shareOf(partitions: readonly number[]): number {
    const affected = partitions.reduce((sum, each) => sum + (this.#sizes[each]?.keys ?? 0), 0);
    const all = this.#sizes.reduce((sum, { keys }) => sum + keys, 0);
    return (affected + partitions.length / this.#layout.partitionCount) / (all + 1);
  }

  #verdict(worst: Problem | undefined): ClusterVerdict {
    if (worst?.level === "critical") {
      const { message, share } = worst;
      const extent = share > 0 && share < 1 ? ` This affects ${formatShare(share)}.` : "";
      return { level: "unavailable", headline: message + extent };
    }
    if (worst?.level === "warning") {
      const { isolated } = this.#replicas.links;
      const except = isolated.size === 0 ? "" : `, except through ${formatNames([...isolated])}`;
      return { level: "degraded", headline: `Every key can be read and written${except}.` };
    }
    const { size } = this.#states;
    const up = size === 1 ? "The only node is up" : `All ${size} nodes are up and connected`;
    const change = this.#layout.change === undefined ? "" : ", and a layout change is in progress";
    return { level: "healthy", headline: `${up}${change}.` };
  }
}

function isForWrites({ access }: Requirement): boolean {
  return access === "w";
}

/** A region that is joining or leaving lacks some partitions, which is not a failure. */
function stays({ nodes, change }: Layout, name: string): boolean {
  const members = nodes.filter(({ region }) => region === name);
  const sides = [change?.joining ?? [], change?.leaving ?? []];
  return sides.every((side) => members.some(({ id }) => !side.includes(id)));
}
