/**
 * The last phase of a run with regions. It starts on a healthy, converged cluster.
 *
 * 1. Connected (`region-traffic`): a write crosses the link to each other region exactly once.
 * 2. Cut (`region-isolation`): every local request succeeds without a retry or a wait, and the lag
 *    grows.
 * 3. Healed (`region-isolation`): local requests still succeed, and the regions catch up without
 *    any read.
 * 4. Destroyed (`region-loss`): a region is lost just as it acknowledges an `each-quorum` write,
 *    and a local read in every other region returns that write.
 *
 * The rules do not apply to a key that is evicted, or that a replica reports as damaged because of
 * disk corruption in the fault phase.
 */
import type { Random } from "#src/core/base/random.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { COMMAND_KEY_MARK } from "#src/sim/cluster/commands.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

const LOCAL = { r: "local-quorum", w: "local-quorum" } as const;
const ROUND_MS = 500;
const CATCH_UP_MS = 10_000;
const VERIFY_WITHIN_MS = 180_000;
const REPLY_WITHIN_MS = 10_000;
const BOOT_WITHIN_MS = 60_000;
const KEYS = 4;

export interface OutageFinding {
  readonly verdict: "safety" | "liveness";
  readonly checker: "region-loss" | "region-traffic" | "region-isolation";
  readonly detail: string;
}

export interface OutageOptions {
  /** Whether the checkers of the run accept counters. */
  readonly hasCounters: boolean;
  /** Whether the lost region returns without its disks. Commit logs would not survive that. */
  readonly losesDisks: boolean;
}

export class RegionOutage {
  readonly #findings: OutageFinding[] = [];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #options: OutageOptions;
  readonly #client: Client;
  /** The region that is cut off and later destroyed. */
  readonly #region: string;
  readonly #keys: Set<Key> = new Set();
  readonly #excused: Set<Key> = new Set();
  #values = 0;

  constructor(sim: Simulation, random: Random, options: OutageOptions) {
    this.#sim = sim;
    this.#random = random;
    this.#options = options;
    this.#client = sim.client("regions", { bypassThrottle: true });
    this.#region = random.pick(sim.layout.regions);
    sim.observe({
      onFault: (kind, _node, key) => {
        if (kind === "row-damaged" && key !== undefined) this.#excused.add(key);
      },
      onEvent: (_node, event) => {
        if (event.kind === "row-damaged" || event.kind === "key-evicted") {
          this.#excused.add(event.key);
        }
      },
    });
  }

  run(): readonly OutageFinding[] {
    this.#expectSingleCrossing();
    this.#expectLocalService();
    if (this.#findings.length === 0) this.#expectSurvival();
    return this.#findings;
  }

  /**
   * Reads the excused keys that differ, because only a read repairs a damaged row without copies.
   * A local read during tombstone GC can leave a tombstone in one region, which only a read of all
   * replicas finds sooner than anti-entropy.
   */
  readDivergent(): void {
    const sim = this.#sim;
    for (const key of this.#excused) {
      if (!sim.keys.includes(key) || bucketOf(key) !== "default" || sim.isConverged(key)) {
        continue;
      }
      for (const node of sim.replicas(key)) {
        for (const r of ["local-quorum", "all"] as const) {
          this.#client.send(clientRequest({ operation: "get", key, ...LOCAL, r }), node);
        }
      }
    }
  }

  #expectSingleCrossing(): void {
    const sim = this.#sim;
    const node = this.#random.pick(sim.members);
    const names = ["crossing-1", "crossing-2"];
    const crossings = new Map(names.map((name) => [keyIn("default", name), [] as string[]]));
    sim.observe({
      onSend: (from, to, message) => {
        if (message.kind !== "write" || sim.regionOf(from) === sim.regionOf(to)) return;
        crossings.get(message.key)?.push(sim.regionOf(to));
      },
      onEvent: (from, event) => {
        if (event.kind !== "hint-delivered") return;
        const region = sim.regionOf(event.target);
        if (region !== sim.regionOf(from)) crossings.get(event.key)?.push(region);
      },
    });
    // Two writes at once can share their frames.
    const put = (name: string, value: string): ClientOperation =>
      this.#client.put(name, value, { ...LOCAL, node });
    const puts = names.map((name) => put(name, name));
    this.#complete(...puts);
    // A tiny limit on requests in flight may admit only one of them.
    for (const [at, name] of names.entries()) {
      if (puts[at]!.entry.code === "OVERLOADED") this.#complete(put(name, `${name}-again`));
    }
    sim.runFor(sim.config.requestTimeoutMs + 3 * sim.config.hintDeliveryDelayMs);
    const others = sim.layout.regions.filter((region) => region !== sim.regionOf(node));
    for (const [key, regions] of crossings) {
      if (this.#excused.has(key)) continue;
      if (regions.toSorted().join() === others.join() && sim.isConverged(key)) continue;
      const detail = `${key} was sent to [${regions.join()}], but must reach ${others.join()} once`;
      this.#findings.push({ verdict: "safety", checker: "region-traffic", detail });
    }
  }

  #expectLocalService(): void {
    const sim = this.#sim;
    const lags = (): number[] =>
      sim.members.flatMap((id) => sim.node(id).regionLag.map(({ lagMs }) => lagMs));
    // A node that restarted in the fault phase has a lag until anti-entropy has verified its peers.
    const verifyBy = sim.now + VERIFY_WITHIN_MS;
    while (Math.max(...lags()) > 0 && sim.now < verifyBy) {
      this.readDivergent();
      sim.runFor(ROUND_MS);
    }
    if (sim.now >= verifyBy) return this.#fail(`the lag stays at ${lags().join()} without faults`);
    const cut = sim.network.partition(this.#nodesIn(this.#region, sim.nodes));
    const cutMs = this.#random.pick([2_000, 10_000, 30_000]);
    const node = this.#random.pick(this.#nodesIn(this.#region));
    this.#complete(this.#client.put("unsent", "unsent", { ...LOCAL, node }));
    const unsent = keyIn("default", "unsent");
    this.#keys.add(unsent);
    this.#serveFor(cutMs);
    if (Math.max(...lags()) < cutMs && !this.#excused.has(unsent)) {
      this.#fail(`the lag is ${lags().join()} after ${cutMs} ms`);
    }
    cut.heal();
    const healedAt = sim.now;
    this.#serveFor(4 * ROUND_MS);
    const differing = (): Key[] =>
      [...this.#keys].filter((key) => !this.#excused.has(key) && !sim.isConverged(key));
    const hasExcusedHint = (): boolean => sim.hints.some(({ key }) => this.#excused.has(key));
    const isCaughtUp = (): boolean =>
      differing().length === 0 && (Math.max(...lags()) === 0 || hasExcusedHint());
    while (!isCaughtUp() && sim.now < healedAt + CATCH_UP_MS) sim.runFor(ROUND_MS);
    if (isCaughtUp()) return;
    const keys = differing().join();
    this.#fail(
      `${CATCH_UP_MS} ms after healing, [${keys}] differ, and the lags are ${lags().join()}`,
    );
  }

  #serveFor(ms: number): void {
    const sim = this.#sim;
    const endsAt = sim.now + ms;
    while (sim.now < endsAt && this.#findings.length === 0) {
      for (const region of sim.layout.regions) {
        const operation = this.#sendLocal(this.#random.pick(this.#nodesIn(region)));
        this.#complete(operation);
        const { key, node, status, code, invokedAt } = operation.entry;
        this.#keys.add(key);
        const elapsedMs = sim.now - invokedAt;
        if (this.#excused.has(key)) continue;
        if (status === "ok" && elapsedMs < sim.config.fallbackDelayMs) continue;
        const request = `the local ${operation.entry.operation} of ${key} through ${node}`;
        this.#fail(`${request} ended with ${code ?? status} after ${Math.round(elapsedMs)} ms`);
      }
      sim.runFor(ROUND_MS);
    }
  }

  #sendLocal(node: NodeId): ClientOperation {
    const random = this.#random;
    const key = `local-${random.integer(KEYS)}`;
    const options = { ...LOCAL, node, session: random.chance(0.2) };
    const draw = random.integer(this.#options.hasCounters ? 7 : 5);
    if (draw < 2) return this.#client.put(key, `local.${++this.#values}`, options);
    if (draw < 4) return this.#client.get(key, options);
    if (draw < 5) return this.#client.delete(key, options);
    return this.#client.add(`${COMMAND_KEY_MARK}local`, 1, options);
  }

  #expectSurvival(): void {
    const sim = this.#sim;
    const lost = this.#nodesIn(this.#region, sim.nodes);
    const node = this.#random.pick(this.#nodesIn(this.#region));
    const options = {
      r: "local-quorum",
      w: "each-quorum",
      timeoutMs: REPLY_WITHIN_MS,
      node,
    } as const;
    const put = this.#client.put("survivor", "survivor", options);
    this.#complete(put);
    if (this.#excused.has(put.entry.key)) return;
    if (put.entry.status !== "ok") {
      return this.#fail(`an each-quorum put failed: ${put.entry.code}`);
    }
    // The cut drops the messages in flight.
    const cut = sim.network.partition(lost);
    for (const id of lost) if (sim.isUp(id)) sim.node(id).crash({ crashScope: "machine" });
    for (const reader of sim.members.filter((id) => !lost.includes(id))) {
      const get = this.#client.get("survivor", { ...LOCAL, node: reader });
      this.#complete(get);
      if (get.entry.returned?.[0] === "survivor" || this.#excused.has(put.entry.key)) continue;
      const detail = `${reader} lacks an each-quorum write after the loss of ${this.#region}`;
      this.#findings.push({ verdict: "safety", checker: "region-loss", detail });
    }
    cut.heal();
    for (const id of lost) sim.node(id).restart(this.#options.losesDisks ? "lost" : "default");
    sim.runUntil(() => sim.areAllUp, { within: BOOT_WITHIN_MS });
  }

  #nodesIn(region: string, nodes: readonly NodeId[] = this.#sim.members): readonly NodeId[] {
    return nodes.filter((node) => this.#sim.regionOf(node) === region);
  }

  #complete(...operations: readonly ClientOperation[]): void {
    this.#sim.runUntil(() => operations.every(({ isDone }) => isDone), { within: REPLY_WITHIN_MS });
  }

  #fail(detail: string): void {
    this.#findings.push({ verdict: "liveness", checker: "region-isolation", detail });
  }
}
