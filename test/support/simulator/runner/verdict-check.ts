/**
 * Checker `health-verdict` compares the verdict on a cluster, and `safe-to-stop`, with what clients
 * really get.
 *
 *     write keys ─▶ inject faults ─▶ 10 s ─▶ verdict ─▶ probe ─▶ safe to stop? ─▶ stop ─▶ probe
 *
 * A probe reads and writes a key of each partition through each node, in an ordinary and in a
 * linearizable bucket. It knows no quorum rules. A partition must be reported as unavailable
 * exactly if one of its probes fails. Unless the check is asked to send writes during the 10 s, the
 * cluster is idle then.
 */
import type { Random } from "#src/core/base/random.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { assessCluster, type ClusterHealth } from "#src/core/node/reports/cluster-health.ts";
import { HEALTHY, type NodeCondition } from "#src/core/node/condition.ts";
import { checkSafeToStop } from "#src/core/node/reports/safe-to-stop.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";

export const VERDICT_FAULTS = [
  "hang-disk",
  "stall-disk",
  "slow-disk",
  "crash",
  "pause",
  "isolate",
  "cut-link",
  "cut-one-way",
  "fill-disk",
  "lose-disk",
  "damage-copy",
  "damage-key",
] as const;
export type VerdictFault = (typeof VERDICT_FAULTS)[number];

/**
 *     idle      no requests arrive between the faults and the verdict
 *     loaded    clients keep writing
 *     sudden    `safe-to-stop` is asked right after the faults, and the verdict is not checked
 */
export const VERDICT_TIMINGS = ["idle", "loaded", "sudden"] as const;
export type VerdictTiming = (typeof VERDICT_TIMINGS)[number];

/** The time within which the verdict must be right. */
const DETECTION_MS = 10_000;
/** The time of a sync. Requests still succeed on a slow disk, and time out on the other two. */
const SYNC_MS = { "hang-disk": 86_400_000, "stall-disk": 1_500, "slow-disk": 100 };
const LOAD_INTERVAL_MS = 100;
/** The key that the faults damage. It is only read, because a write would replace it. */
const FRAGILE = "fragile";
export const FRAGILE_BUCKETS = ["siblings", "linearizable"] as const;
type FragileBucket = (typeof FRAGILE_BUCKETS)[number];

/** A plain cluster. Its connections time out like those of real nodes. */
export function verdictCluster(seed: number, nodes: number): SimulationOptions {
  return { seed, nodes, replicas: 3, connections: { timeoutMs: 6_000 } };
}

/** The cluster must be healthy. Each fault hits another node. Returns the wrong predictions. */
export function checkVerdict(
  sim: Simulation,
  random: Random,
  faults: readonly VerdictFault[],
  {
    fragileBucket = FRAGILE_BUCKETS[random.integer(FRAGILE_BUCKETS.length)]!,
    timing = "idle",
  }: { readonly fragileBucket?: FragileBucket; readonly timing?: VerdictTiming } = {},
): readonly string[] {
  return new VerdictCheck(sim, random, fragileBucket).run(faults, timing);
}

/** Like real nodes, each of these knows the damaged rows of the others. */
export function conditionsOf(sim: Simulation, ids: readonly NodeId[]): readonly NodeCondition[] {
  const conditions = ids.map((id) => ({ ...HEALTHY, ...sim.node(id).condition! }));
  const damaged = conditions.flatMap((each) => each.damaged);
  return conditions.map((each) => ({ ...each, readsAlone: sim.node(each.id).readsAlone(damaged) }));
}

function stalledNodes({ problems }: ClusterHealth): string {
  return problems.flatMap(({ code, nodes }) => (code === "disk-stalled" ? nodes : [])).join();
}

class VerdictCheck {
  readonly #sim: Simulation;
  readonly #nodes: NodeId[];
  readonly #clients: readonly [plain: CommandClient, linearizable: CommandClient];
  readonly #fragileClient: CommandClient;
  /** A linearizable bucket accepts no R or W. */
  readonly #hasLevels: boolean;
  readonly #findings: string[] = [];

  constructor(sim: Simulation, random: Random, fragileBucket: FragileBucket) {
    this.#sim = sim;
    this.#nodes = [...sim.members];
    random.shuffle(this.#nodes);
    this.#fragileClient = new CommandClient(sim, fragileBucket);
    this.#hasLevels = fragileBucket !== "linearizable";
    this.#clients = [new CommandClient(sim), new CommandClient(sim, "linearizable")];
  }

  run(faults: readonly VerdictFault[], timing: VerdictTiming): readonly string[] {
    const sim = this.#sim;
    this.#probeIdleDisks();
    this.#fragileClient.run(
      { kind: "put", key: FRAGILE, value: "v" },
      this.#nodes[0]!,
      this.#hasLevels ? { w: "all" } : {},
    );
    this.#compare("before the faults");
    sim.runFor(1_000);
    for (const [at, fault] of faults.entries()) this.#inject(fault, at);
    const situation = `${timing}, after ${faults.join(" and ")} on ${this.#nodes.join(", ")}`;
    if (timing !== "sudden") {
      // The model engine has no scrub, so only a read finds damage.
      if (faults.some((each) => each.startsWith("damage"))) this.#readsFragileKey();
      if (timing === "loaded") this.#writeFor(DETECTION_MS);
      else sim.runFor(DETECTION_MS);
      this.#compare(situation);
    }
    this.#checkStop(situation);
    return this.#findings;
  }

  /** The health monitor of a server does this every second. */
  #probeIdleDisks(): void {
    for (const id of this.#responding()) this.#sim.node(id).probeDisk();
    this.#sim.after(1_000, () => this.#probeIdleDisks());
  }

  #writeFor(durationMs: number): void {
    for (let count = 0; count < durationMs / LOAD_INTERVAL_MS; count++) {
      const entries = this.#responding();
      for (const client of this.#clients) {
        const put = { kind: "put", key: `{${count}}load`, value: "v" } as const;
        client.send(put, entries[count % entries.length]!, {}, () => {});
      }
      this.#sim.runFor(LOAD_INTERVAL_MS);
    }
  }

  #inject(fault: VerdictFault, at: number): void {
    const sim = this.#sim;
    const [id, last] = [this.#nodes[at]!, this.#nodes.at(-1)!];
    const key = this.#fragileClient.keyOf(FRAGILE);
    const copies = sim.replicas(key).filter((each) => sim.node(each).isUp);
    switch (fault) {
      case "crash":
        return sim.node(id).crash();
      case "pause":
        return sim.node(id).pause();
      case "isolate":
        return void sim.network.partition([id]);
      case "cut-link":
        return void sim.network.partition([id], [last]);
      case "cut-one-way":
        return void sim.network.partition([id], [last], { direction: "one-way" });
      case "fill-disk":
        return sim.node(id).fillDisk();
      case "hang-disk":
      case "stall-disk":
      case "slow-disk":
        return sim.node(id).slowDisk(SYNC_MS[fault]);
      case "lose-disk":
        sim.node(id).crash();
        return sim.node(id).restart("lost");
      default:
        for (const each of fault === "damage-key" ? copies : copies.slice(at, at + 1)) {
          sim.node(each).damage(key);
        }
    }
  }

  #compare(situation: string): void {
    const { layout } = this.#sim;
    const before = assessCluster(layout, this.#conditions());
    const isReadable = this.#readsFragileKey();
    const failing = this.#probe();
    // A refill can end during the probes, and either result is then right.
    const after = assessCluster(layout, this.#conditions());
    // The verdict must know of a stalled disk before any request reveals it.
    const verdicts = stalledNodes(before) === stalledNodes(after) ? [before, after] : [before];
    const report = (text: string): void => {
      const problems = after.problems.map(({ id }) => id).join(", ");
      this.#findings.push(`${situation}: ${text}; the problems are ${problems || "none"}`);
    };
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      const failure = failing.get(partition);
      const isWrong = verdicts.every(({ unavailablePartitions }) => {
        return unavailablePartitions.includes(partition) !== (failure !== undefined);
      });
      if (isWrong) report(`in partition ${partition}, ${failure ?? "every probe succeeds"}`);
    }
    const isDamaged = before.problems.some(({ code }) => code === "keys-damaged");
    const key = this.#fragileClient.keyOf(FRAGILE);
    const partition = layout.partitioner.of(key);
    if (isReadable === isDamaged && !before.unavailablePartitions.includes(partition)) {
      report(`the key ${key} is ${isReadable ? "readable" : "unreadable"}`);
    }
  }

  #checkStop(situation: string): void {
    const sim = this.#sim;
    const id = this.#responding().at(-1);
    if (id === undefined || this.#responding().length === 1) return;
    let pending = this.#responding().length;
    for (const each of this.#responding()) sim.node(each).probeDisk(() => pending--);
    if (!sim.runUntil(() => pending === 0, { within: sim.config.requestTimeoutMs })) {
      this.#findings.push(`${situation}: the probe of a disk does not end`);
    }
    const conditions = this.#conditions();
    const { reasons } = checkSafeToStop(sim.layout, id, conditions);
    const isPredicted = reasons.some((reason) => reason.includes("partition"));
    sim.node(id).stop();
    sim.runFor(1_000);
    const owned = [...this.#probe()].filter(([partition]) => sim.layout.isOwner(id, partition));
    if (owned.length > 0 && !isPredicted) {
      this.#findings.push(`${situation}: ${id} was safe to stop, but ${owned[0]![1]}`);
    }
    // Damaged rows forbid a stop, although the probes use other keys.
    if (
      owned.length === 0 &&
      isPredicted &&
      conditions.every((each) => each.damaged.length === 0)
    ) {
      this.#findings.push(`${situation}: ${id} has stopped without harm: ${reasons.join("; ")}`);
    }
  }

  #responding(): readonly NodeId[] {
    return this.#nodes.filter((id) => this.#sim.node(id).isUp && !this.#sim.node(id).isPaused);
  }

  /** The nodes that clients use. They avoid a node that the verdict names as cut off. */
  #entries(): readonly NodeId[] {
    const { problems } = assessCluster(this.#sim.layout, this.#conditions());
    const named = problems.flatMap(({ code, nodes }) =>
      code === "link-down" && nodes.length === 1 ? nodes : [],
    );
    const others = this.#responding().filter((id) => !named.includes(id));
    return others.length > 0 ? others : this.#responding();
  }

  #conditions(): readonly NodeCondition[] {
    return conditionsOf(this.#sim, this.#responding());
  }

  #readsFragileKey(): boolean {
    const read = { kind: "get", key: FRAGILE } as const;
    const levels = this.#hasLevels ? ({ r: "quorum" } as const) : {};
    return this.#entries()
      .map((id) => this.#fragileClient.run(read, id, levels)?.status === "ok")
      .every(Boolean);
  }

  /** A resent write can succeed on a stalled disk, but only after its first request timed out. */
  #succeeds(client: CommandClient, command: SimulatedCommand, id: NodeId): boolean {
    const sim = this.#sim;
    const startedAt = sim.now;
    const isOk = client.run(command, id)?.status === "ok";
    return isOk && sim.now - startedAt < SYNC_MS["stall-disk"];
  }

  /** Returns the first failure of each partition that has one. */
  #probe(): ReadonlyMap<number, string> {
    const { layout } = this.#sim;
    const entries = this.#entries();
    const failing = new Map<number, string>();
    for (const client of this.#clients) {
      const probed = new Set<number>();
      for (let tag = 0; probed.size < layout.partitionCount; tag++) {
        const key = `{${tag}}probe`;
        const partition = layout.partitioner.of(client.keyOf(key));
        if (probed.has(partition)) continue;
        probed.add(partition);
        const put = { kind: "put", key, value: "v" } as const;
        for (const command of [put, { kind: "get", key } as const]) {
          const failed = failing.has(partition)
            ? undefined
            : entries.find((id) => !this.#succeeds(client, command, id));
          if (failed === undefined) continue;
          const name = client.keyOf(key);
          failing.set(partition, `a ${command.kind} of ${name} through ${failed} fails`);
        }
      }
    }
    return failing;
  }
}
