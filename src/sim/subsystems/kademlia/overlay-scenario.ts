/**
 * A random run of a small overlay: it bootstraps, serves reads and writes under churn, and is
 * checked after a quiet period.
 *
 *     0 s         30 s                                        230 s           300 s
 *     all join    churn, forged messages and message loss     quiet           reads, lookups
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { Random } from "../../../core/base/random.ts";
import {
  type Contact,
  type KademliaMessage,
  CONTACTS_MAX,
} from "../../../core/kademlia/messages.ts";
import type { OverlayConfig } from "../../../core/kademlia/overlay-config.ts";
import {
  overlayIdOfNode,
  overlayIdOfKey,
  randomOverlayId,
} from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import type { Overlay } from "../../../core/kademlia/overlay.ts";
import type { CausalContext } from "../../../core/model/causality/context.ts";
import { keyOf } from "../../../core/model/ring/key.ts";
import { nodeId } from "../../../core/model/ring/node-id.ts";
import { type KeyScenario, type OverlayFinding, OverlayChecker } from "./overlay-checker.ts";
import { OverlayCluster, type OverlayProcess } from "./overlay-cluster.ts";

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
const DISK_MS_MEAN = 10;
const QUORUM = 2;
/** Keys that are read and written continuously. */
const HOT_KEYS = 4;
/** Keys that are written once and then survive only through their holders. */
const COLD_KEYS = 12;
const CLIENTS = 2;
const BOOTSTRAP_MS = 30_000;
const FAULT_PHASE_MS = 200_000;
/** Long enough for two rounds of republishing and neighbor refresh. */
const QUIET_MS = 70_000;
const FINAL_LOOKUPS = 20;

export interface OverlayScenarioResult {
  readonly findings: readonly OverlayFinding[];
  readonly acked: number;
  readonly exempt: number;
  readonly crashes: number;
}

export function runOverlayScenario(seed: number): OverlayScenarioResult {
  const scenario = new Scenario(seed);
  return scenario.run();
}

interface PendingRequest {
  readonly kind: string;
  readonly client: OverlayProcess;
  readonly at: Instant;
  /** Receives undefined if the requesting process crashes. */
  readonly onOutcome: (outcome: OverlayOutcome | undefined) => void;
}

class Scenario {
  readonly #cluster: OverlayCluster;
  readonly #checker: OverlayChecker;
  readonly #random: Random;
  readonly #keys: readonly KeyScenario[];
  readonly #pending: Set<PendingRequest> = new Set();
  readonly #sessionMs: number;
  readonly #lossRate: number;
  #values = 0;
  #crashes = 0;
  #isQuiet = false;

  constructor(seed: number) {
    let attackerCount = 0;
    const cluster = new OverlayCluster({
      seed,
      count: 24 + (seed % 5) * 8,
      clients: CLIENTS,
      config: FAST_CONFIG,
      network: NETWORK,
      refusesConnections: seed % 2 === 0,
      diskMsMean: seed % 3 === 1 ? DISK_MS_MEAN : undefined,
      intercept: (from, message) => {
        if (from.index < attackerCount) return forgeMessage(this.#random, message);
        this.#checker.onMessage(message);
        return message;
      },
    });
    this.#cluster = cluster;
    this.#random = cluster.random.fork("story");
    this.#checker = new OverlayChecker(cluster, QUORUM);
    this.#keys = Array.from({ length: HOT_KEYS + COLD_KEYS }, (_, index) => ({
      keyId: overlayIdOfKey(keyOf("story", `key ${index}`)),
      expected: undefined,
      replaced: new Set(),
    }));
    attackerCount = this.#random.integer(4);
    this.#lossRate = this.#random.pick([0, 0, 0.01, 0.03]);
    this.#sessionMs = this.#random.pick([100_000, 200_000, 600_000]);
  }

  run(): OverlayScenarioResult {
    const cluster = this.#cluster;
    for (const process of cluster.processes) {
      cluster.after(this.#random.fraction() * 5_000, () => this.#join(process));
    }
    cluster.runFor(BOOTSTRAP_MS);
    cluster.network.options = { ...cluster.network.options, lossRate: this.#lossRate };
    for (const process of cluster.processes) if (!process.isClient) this.#scheduleChurn(process);
    for (const key of this.#keys.slice(0, HOT_KEYS)) this.#runWorkload(key);
    for (const key of this.#keys.slice(HOT_KEYS)) this.#put(key, undefined, [], () => {});
    cluster.runFor(FAULT_PHASE_MS);
    this.#isQuiet = true;
    cluster.network.options = { ...cluster.network.options, lossRate: 0 };
    cluster.runFor(QUIET_MS);
    this.#checkAll();
    const { findings, counts } = this.#checker;
    return { findings, ...counts, crashes: this.#crashes };
  }

  #join(process: OverlayProcess): void {
    this.#cluster.join(process);
    this.#checker.onJoined(process);
  }

  /** Repeatedly crashes the process. It returns as a new node, or restarts from its disk. */
  #scheduleChurn(process: OverlayProcess): void {
    this.#cluster.after(this.#random.exponential(this.#sessionMs), () => {
      if (this.#isQuiet) return;
      this.#crashes++;
      this.#checker.beforeCrash(process);
      this.#cluster.crash(process);
      for (const pending of this.#pending) {
        if (pending.client !== process) continue;
        this.#pending.delete(pending);
        pending.onOutcome(undefined);
      }
      this.#cluster.after(this.#random.between(1_000, 10_000), () => {
        if (process.disk !== undefined && this.#random.chance(0.5)) this.#cluster.restart(process);
        else this.#join(process);
        this.#scheduleChurn(process);
      });
    });
  }

  /** Runs operations on the key sequentially until the fault phase ends. */
  #runWorkload(key: KeyScenario): void {
    this.#cluster.after(this.#random.exponential(5_000), () => {
      if (this.#isQuiet) return;
      const next = (): void => this.#runWorkload(key);
      if (this.#random.chance(0.4)) return this.#put(key, undefined, [], next);
      this.#read(this.#randomNode(), key, (outcome) => {
        if (outcome?.kind !== "found") return next();
        const seen = outcome.siblings.map(({ value }) => String.fromCharCode(...value));
        const isDeleted = this.#random.chance(0.3);
        if (isDeleted) this.#write(key, undefined, outcome.context, seen, next);
        else this.#put(key, outcome.context, seen, next);
      });
    });
  }

  #put(
    key: KeyScenario,
    context: CausalContext | undefined,
    seen: readonly string[],
    next: () => void,
  ): void {
    this.#write(key, `value ${this.#values++}`, context, seen, next);
  }

  #write(
    key: KeyScenario,
    text: string | undefined,
    context: CausalContext | undefined,
    seen: readonly string[],
    next: () => void,
  ): void {
    const { keyId } = key;
    key.expected = undefined;
    const value = text === undefined ? undefined : Uint8Array.from(Array.from(text, codeOf));
    const wallMs = this.#cluster.now;
    const params = { keyId, needed: QUORUM, wallMs, value, context };
    const store = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.store(now, request, params);
    this.#submit("write", this.#randomNode(), store, (outcome) => {
      if (outcome?.kind === "stored") {
        this.#checker.onStored(keyId, outcome.context);
        key.expected = text;
        for (const replaced of seen) key.replaced.add(replaced);
      }
      next();
    });
  }

  #read(
    client: OverlayProcess,
    { keyId }: KeyScenario,
    onOutcome: (outcome: OverlayOutcome | undefined) => void,
  ): void {
    const params = { keyId, needed: QUORUM, wallMs: this.#cluster.now };
    const find = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.find(now, request, params);
    this.#submit("read", client, find, onOutcome);
  }

  #submit(
    kind: string,
    client: OverlayProcess,
    call: (overlay: Overlay, now: Instant, request: number) => void,
    onOutcome: (outcome: OverlayOutcome | undefined) => void,
  ): void {
    const pending: PendingRequest = { kind, client, at: this.#cluster.now, onOutcome };
    this.#pending.add(pending);
    this.#cluster.request(client, call, (outcome) => {
      if (this.#pending.delete(pending)) onOutcome(outcome);
    });
  }

  #randomNode(): OverlayProcess {
    return this.#random.pick(this.#cluster.processes.filter(({ isUp }) => isUp));
  }

  #checkAll(): void {
    const cluster = this.#cluster;
    for (const { kind, at } of this.#pending) this.#checker.onNoResponse(kind, at);
    this.#checker.checkTables();
    for (const key of this.#keys) {
      this.#read(this.#randomNode(), key, (outcome) => this.#checker.checkKey(key, outcome!));
    }
    for (let i = 0; i < FINAL_LOOKUPS; i++) {
      const target = randomOverlayId(this.#random);
      const client = this.#randomNode();
      const lookup = (overlay: Overlay, now: Instant, request: number): void =>
        overlay.lookup(now, request, target, { resultCount: 3, paths: 1 + (i % 3) });
      this.#submit("lookup", client, lookup, (outcome) => {
        this.#checker.checkLocated(target, client, outcome!);
      });
    }
    cluster.runFor(cluster.config.lookupTimeoutMs * 2);
    for (const { kind, at } of this.#pending) this.#checker.onNoResponse(kind, at);
  }
}

function codeOf(character: string): number {
  return character.charCodeAt(0);
}

/**
 * Forges an attacker's contacts or its own address. Attackers still store records honestly: an open
 * overlay has no defense, other than more replicas, against a node that drops them.
 */
function forgeMessage(random: Random, message: KademliaMessage): KademliaMessage {
  const { sender, body } = message;
  if (body.kind === "nodes" || body.kind === "value") {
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
