/**
 * A random run of a small overlay: it bootstraps, stores records under churn, and is
 * checked after a quiet period.
 *
 *     0 s         30 s                                        230 s           300 s
 *     all join    churn, forged messages and message loss     quiet           lookups
 */
import type { Instant } from "#src/core/base/instant.ts";
import type { Random } from "#src/core/base/random.ts";
import { type Contact, CONTACTS_MAX } from "#src/core/kademlia/messages.ts";
import type { OverlayConfig } from "#src/core/kademlia/overlay-config.ts";
import {
  type OverlayId,
  overlayIdOfNode,
  overlayIdOfRecord,
  randomOverlayId,
} from "#src/core/kademlia/overlay-id.ts";
import type { Overlay } from "#src/core/kademlia/overlay.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { type OverlayFinding, OverlayChecker } from "./overlay-checker.ts";
import {
  OverlayCluster,
  type OverlayMessage,
  type OverlayProcess,
} from "#src/sim/subsystems/overlay-cluster.ts";

/** Compresses an hour of a real overlay into about a minute. */
const FAST_CONFIG: Partial<OverlayConfig> = {
  bucketSize: 8,
  rpcTimeoutMs: 200,
  pingIntervalMs: 2_000,
  refreshIntervalMs: 60_000,
  neighborIntervalMs: 20_000,
  republishIntervalMs: 20_000,
  recordTtlMs: 3_600_000,
};
const NETWORK = { delayMs: 2, delayMsMean: 3 };
/** Records that are stored again and again. */
const HOT_KEYS = 4;
/** Records that are stored once, and then survive only through republishing. */
const COLD_KEYS = 12;
const CLIENTS = 2;
const BOOTSTRAP_MS = 30_000;
const FAULT_PHASE_MS = 200_000;
/** Long enough for two rounds of republishing and neighbor refresh. */
const QUIET_MS = 70_000;
const FINAL_LOOKUPS = 20;
const CLOSEST_NODES = 3;

export function runOverlayScenario(seed: number): readonly OverlayFinding[] {
  return new Scenario(seed).run();
}

class Scenario {
  readonly #cluster: OverlayCluster;
  readonly #checker: OverlayChecker;
  readonly #random: Random;
  /** The last value of each record, if a node has confirmed it. */
  readonly #expected: Map<OverlayId, string> = new Map();
  readonly #pending: Set<{ readonly kind: string; readonly at: Instant }> = new Set();
  #values = 0;
  #isQuiet = false;

  constructor(seed: number) {
    let forgerCount = 0;
    this.#cluster = new OverlayCluster({
      seed,
      count: 24 + (seed % 5) * 8,
      clients: CLIENTS,
      config: FAST_CONFIG,
      network: NETWORK,
      refusesConnections: seed % 2 === 0,
      intercept: (from, message) => {
        if (from.index < forgerCount) return forgeMessage(this.#random, message);
        this.#checker.onMessage(message);
        return message;
      },
    });
    this.#random = this.#cluster.random.fork("scenario");
    this.#checker = new OverlayChecker(this.#cluster);
    forgerCount = this.#random.integer(4);
  }

  run(): readonly OverlayFinding[] {
    const [cluster, random] = [this.#cluster, this.#random];
    for (const process of cluster.processes) {
      const delayMs = process.isClient ? BOOTSTRAP_MS / 2 : random.fraction() * 5_000;
      cluster.after(delayMs, () => this.#join(process));
    }
    cluster.runFor(BOOTSTRAP_MS);
    const lossRate = random.pick([0, 0, 0.01, 0.03]);
    const lifetimeMs = random.pick([100_000, 200_000, 600_000]);
    cluster.network.options = { ...cluster.network.options, lossRate };
    for (const process of cluster.processes) {
      if (!process.isClient) this.#scheduleChurn(process, lifetimeMs);
    }
    for (let key = 0; key < HOT_KEYS + COLD_KEYS; key++) {
      this.#store(overlayIdOfRecord(`key ${key}`), key < HOT_KEYS);
    }
    cluster.runFor(FAULT_PHASE_MS);
    this.#isQuiet = true;
    cluster.network.options = { ...cluster.network.options, lossRate: 0 };
    cluster.runFor(QUIET_MS);
    this.#checkAll();
    return this.#checker.findings;
  }

  #join(process: OverlayProcess): void {
    this.#cluster.join(process);
    this.#checker.onJoined(process);
  }

  /** Repeatedly crashes the process. It returns as a new node or as the same one. */
  #scheduleChurn(process: OverlayProcess, lifetimeMs: number): void {
    this.#cluster.after(this.#random.exponential(lifetimeMs), () => {
      if (this.#isQuiet) return;
      this.#cluster.crash(process);
      this.#cluster.after(this.#random.between(1_000, 10_000), () => {
        if (this.#random.chance(0.3)) this.#cluster.restart(process);
        else this.#join(process);
        this.#scheduleChurn(process, lifetimeMs);
      });
    });
  }

  #store(key: OverlayId, isRepeated: boolean): void {
    const value = `value ${this.#values++}`;
    const client = this.#random.pick(this.#cluster.processes.filter(({ isClient }) => isClient));
    this.#expected.delete(key);
    this.#call("store", client, (overlay, now, end) => {
      overlay.store(now, key, value, (stored) => {
        end();
        if (stored > 0) this.#expected.set(key, value);
        if (!isRepeated) return;
        this.#cluster.after(1_000 + this.#random.exponential(5_000), () => {
          if (!this.#isQuiet) this.#store(key, true);
        });
      });
    });
  }

  #call(
    kind: string,
    by: OverlayProcess,
    call: (overlay: Overlay, now: Instant, end: () => void) => void,
  ): void {
    const pending = { kind, at: this.#cluster.now };
    this.#pending.add(pending);
    this.#cluster.run(by, (overlay, now) =>
      call(overlay, now, () => this.#pending.delete(pending)),
    );
  }

  #checkAll(): void {
    const [cluster, checker] = [this.#cluster, this.#checker];
    checker.checkTables();
    const others = Array.from({ length: FINAL_LOOKUPS }, () => randomOverlayId(this.#random));
    for (const target of [...this.#expected.keys(), ...others]) {
      const by = this.#random.pick(cluster.processes);
      const value = this.#expected.get(target);
      this.#call("lookup", by, (overlay, now, end) => {
        overlay.lookup(now, { kind: "find-value", target }, CLOSEST_NODES, (_, result) => {
          end();
          checker.checkLookup(target, CLOSEST_NODES, by, result);
          if (value !== undefined) checker.checkValue(value, result);
        });
      });
    }
    cluster.runFor(cluster.config.lookupTimeoutMs * 2);
    for (const { kind, at } of this.#pending) checker.onNoResponse(kind, at);
  }
}

/** Forges the contacts of a reply, or the address of a sender. */
function forgeMessage(random: Random, message: OverlayMessage): OverlayMessage {
  const { sender, body } = message;
  if (body.kind === "nodes") {
    // An oversized list with the sender, duplicates and many nonexistent nodes.
    const honest = body.contacts.slice(0, CONTACTS_MAX / 4);
    const contacts = [sender, ...honest, ...honest];
    while (contacts.length < CONTACTS_MAX) contacts.push(fakeContact(random));
    random.shuffle(contacts);
    return { ...message, body: { ...body, contacts } };
  }
  if (body.kind !== "ping" || random.chance(0.5)) return message;
  return { ...message, sender: { ...sender, address: fakeContact(random).address } };
}

function fakeContact(random: Random): Contact {
  const number = random.integer(1_000_000);
  const node = nodeId(`nobody-${number}`);
  return { id: overlayIdOfNode(node), node, address: `192.0.2.${number & 255}:${number}` };
}
