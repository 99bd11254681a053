/**
 * One run of a small overlay, drawn from a seed: it is born, nodes come and go while clients read
 * and write, then it is quiet, and everything is checked.
 *
 *     0 s         30 s                                        230 s           300 s
 *     all join    some crash, others join; some lie, messages are lost    quiet   reads, look-ups
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { Random } from "../../../core/base/random.ts";
import type { OverlayConfig } from "../../../core/kademlia/overlay-config.ts";
import { placeOfKey, randomOverlayId } from "../../../core/kademlia/overlay-id.ts";
import type { OverlayOutcome } from "../../../core/kademlia/overlay-outcomes.ts";
import type { Overlay } from "../../../core/kademlia/overlay.ts";
import type { Context } from "../../../core/model/causality/context.ts";
import { keyOf } from "../../../core/model/ring/key.ts";
import { type KeyStory, type OverlayFinding, OverlayChecker } from "./overlay-checker.ts";
import { OverlayCluster } from "./overlay-cluster.ts";
import { lie } from "./overlay-liars.ts";
import type { OverlayProcess } from "./overlay-process.ts";

/** An hour of a real overlay in a minute. */
const HASTY: Partial<OverlayConfig> = {
  bucketSize: 8,
  answerTimeoutMs: 200,
  pingIntervalMs: 2_000,
  refreshIntervalMs: 60_000,
  neighbourIntervalMs: 20_000,
  republishIntervalMs: 20_000,
  recordLifetimeMs: 3_600_000,
};
const NETWORK = { delayMs: 2, delayMsMean: 3 };
const QUORUM = 2;
/** Read and written all the time. */
const BUSY_KEYS = 4;
/** Written once, and then nobody's business but that of those who hold them. */
const QUIET_KEYS = 12;
const CLIENTS = 2;
const BIRTH_MS = 30_000;
const TROUBLE_MS = 200_000;
/** Two rounds of republishing, and of looking at the neighbours. */
const QUIET_MS = 70_000;
const LAST_LOOK_UPS = 20;

export interface OverlayStory {
  readonly findings: readonly OverlayFinding[];
  readonly acked: number;
  readonly excused: number;
  readonly crashes: number;
}

export function runOverlayStory(seed: number): OverlayStory {
  const story = new Story(seed);
  return story.run();
}

interface Asked {
  readonly kind: string;
  readonly asker: OverlayProcess;
  readonly at: Instant;
  /** Nothing comes when the asker crashes. */
  readonly onOutcome: (outcome: OverlayOutcome | undefined) => void;
}

class Story {
  readonly #cluster: OverlayCluster;
  readonly #checker: OverlayChecker;
  readonly #random: Random;
  readonly #keys: readonly KeyStory[];
  readonly #open: Set<Asked> = new Set();
  readonly #sessionMs: number;
  readonly #lossRate: number;
  #values = 0;
  #crashes = 0;
  #isQuiet = false;

  constructor(seed: number) {
    let liars = 0;
    const cluster = new OverlayCluster({
      seed,
      count: 24 + (seed % 5) * 8,
      clients: CLIENTS,
      config: HASTY,
      network: NETWORK,
      refuses: seed % 2 === 0,
      mangle: (from, message) => {
        if (from.index < liars) return lie(this.#random, message);
        this.#checker.onMessage(message);
        return message;
      },
    });
    this.#cluster = cluster;
    this.#random = cluster.random.fork("story");
    this.#checker = new OverlayChecker(cluster, QUORUM);
    this.#keys = Array.from({ length: BUSY_KEYS + QUIET_KEYS }, (_, index) => ({
      place: placeOfKey(keyOf("story", `key ${index}`)),
      expected: undefined,
      replaced: new Set(),
    }));
    liars = this.#random.integer(4);
    this.#lossRate = this.#random.pick([0, 0, 0.01, 0.03]);
    this.#sessionMs = this.#random.pick([100_000, 200_000, 600_000]);
  }

  run(): OverlayStory {
    const cluster = this.#cluster;
    for (const process of cluster.processes) {
      cluster.at(this.#random.fraction() * 5_000, () => this.#join(process));
    }
    cluster.runFor(BIRTH_MS);
    cluster.network.options = { ...cluster.network.options, lossRate: this.#lossRate };
    for (const process of cluster.processes) if (!process.isClient) this.#live(process);
    for (const key of this.#keys.slice(0, BUSY_KEYS)) this.#use(key);
    for (const key of this.#keys.slice(BUSY_KEYS)) this.#put(key, undefined, [], () => {});
    cluster.runFor(TROUBLE_MS);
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

  /** Up for a while, away for a moment, and back as somebody else. */
  #live(process: OverlayProcess): void {
    this.#cluster.at(this.#random.exponential(this.#sessionMs), () => {
      if (this.#isQuiet) return;
      this.#crashes++;
      this.#checker.beforeCrash(process);
      this.#cluster.crash(process);
      for (const asked of this.#open) {
        if (asked.asker !== process) continue;
        this.#open.delete(asked);
        asked.onOutcome(undefined);
      }
      this.#cluster.at(this.#random.between(1_000, 10_000), () => {
        this.#join(process);
        this.#live(process);
      });
    });
  }

  /** One thing after the other, for as long as there is trouble. */
  #use(key: KeyStory): void {
    this.#cluster.at(this.#random.exponential(5_000), () => {
      if (this.#isQuiet) return;
      const goOn = (): void => this.#use(key);
      if (this.#random.chance(0.4)) return this.#put(key, undefined, [], goOn);
      this.#read(this.#anybody(), key, (outcome) => {
        if (outcome?.kind !== "found") return goOn();
        const seen = outcome.siblings.map(({ value }) => String.fromCharCode(...value));
        const isDeleted = this.#random.chance(0.3);
        if (isDeleted) this.#write(key, undefined, outcome.context, seen, goOn);
        else this.#put(key, outcome.context, seen, goOn);
      });
    });
  }

  #put(
    key: KeyStory,
    context: Context | undefined,
    seen: readonly string[],
    goOn: () => void,
  ): void {
    this.#write(key, `value ${this.#values++}`, context, seen, goOn);
  }

  #write(
    key: KeyStory,
    text: string | undefined,
    context: Context | undefined,
    seen: readonly string[],
    goOn: () => void,
  ): void {
    const { place } = key;
    key.expected = undefined;
    const value = text === undefined ? undefined : Uint8Array.from(Array.from(text, codeOf));
    const wallMs = this.#cluster.now;
    const order = { place, needed: QUORUM, wallMs, value, context };
    const store = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.store(now, request, order);
    this.#ask("write", this.#anybody(), store, (outcome) => {
      if (outcome?.kind === "stored") {
        this.#checker.onStored(place, outcome.context);
        key.expected = text;
        for (const replaced of seen) key.replaced.add(replaced);
      }
      goOn();
    });
  }

  #read(
    asker: OverlayProcess,
    { place }: KeyStory,
    onOutcome: (outcome: OverlayOutcome | undefined) => void,
  ): void {
    const order = { place, needed: QUORUM, wallMs: this.#cluster.now };
    const find = (overlay: Overlay, now: Instant, request: number): void =>
      overlay.find(now, request, order);
    this.#ask("read", asker, find, onOutcome);
  }

  #ask(
    kind: string,
    asker: OverlayProcess,
    ask: (overlay: Overlay, now: Instant, request: number) => void,
    onOutcome: (outcome: OverlayOutcome | undefined) => void,
  ): void {
    const asked: Asked = { kind, asker, at: this.#cluster.now, onOutcome };
    this.#open.add(asked);
    this.#cluster.request(asker, ask, (outcome) => {
      if (this.#open.delete(asked)) onOutcome(outcome);
    });
  }

  #anybody(): OverlayProcess {
    return this.#random.pick(this.#cluster.processes.filter(({ isUp }) => isUp));
  }

  #checkAll(): void {
    const cluster = this.#cluster;
    for (const { kind, at } of this.#open) this.#checker.onUnanswered(kind, at);
    this.#checker.checkTables();
    for (const key of this.#keys) {
      this.#read(this.#anybody(), key, (outcome) => this.#checker.checkKey(key, outcome!));
    }
    for (let i = 0; i < LAST_LOOK_UPS; i++) {
      const target = randomOverlayId(this.#random);
      const asker = this.#anybody();
      const lookUp = (overlay: Overlay, now: Instant, request: number): void =>
        overlay.lookUp(now, request, target, { wanted: 3, paths: 1 + (i % 3) });
      this.#ask("look-up", asker, lookUp, (outcome) => {
        this.#checker.checkLocated(target, asker, outcome!);
      });
    }
    cluster.runFor(cluster.config.lookUpTimeoutMs * 2);
    for (const { kind, at } of this.#open) this.#checker.onUnanswered(kind, at);
  }
}

function codeOf(character: string): number {
  return character.charCodeAt(0);
}
