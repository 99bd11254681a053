/**
 * Follows the peers of a node that was just started by the node's facts: says when it is ready, and
 * who comes and goes.
 *
 *     some peers linked      any key has its quorum, with this node or without it
 *     all of them, or        it could take the place of one that stops: who restarts nodes one
 *     nobody else for 3 s    after the other may go on
 */
import type { NodeConfig } from "../../core/protocol/config.ts";
import { levelCount } from "../../core/replication/coordinator/quorum.ts";
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import { bucketOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { checkSettings, type NodeSettings } from "../../server/config/cluster-settings.ts";
import type { HostFact, SettlingFact } from "../../server/runtime/host-fact.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import { print, remark } from "../shared/output.ts";
import { notifySupervisor } from "./supervisor.ts";

/** Peers that do not come are done without after so long. */
const PATIENCE_MS = 3_000;
/** Refusals remembered, so as not to repeat them. */
const REFUSALS_MAX = 256;

const BOOTS: Readonly<Record<BootReason, string>> = {
  first: "",
  clean: "",
  unclean: "the last run did not stop in order: its epochs are not used again",
  copied: "the directory is a copy of another: this node goes on under a new identity",
  restored: "the directory or its rows come from a backup: this node goes on under a new identity",
  outlived: "other nodes know a younger boot: this node goes on under a new identity",
  damaged: "the stored identity cannot be read: this node goes on under a new one",
  exhausted: "the epochs of the identity are used up: this node goes on under a new one",
};

/** What a clean stop would not have left. */
function remarkBoot({ reason, findings }: Extract<HostFact, { kind: "storage-opened" }>): void {
  if (BOOTS[reason] !== "") remark(BOOTS[reason]);
  if (findings !== "") remark(`found in the data directory: ${findings}`);
}

/** What becomes of rows that were put back. */
function remarkSettling(fact: SettlingFact): void {
  if (fact.kind === "rows-unsettled") return remark(`waiting: ${fact.waits}`);
  if (fact.kind === "rows-kept") return remark(`its rows, which were put back, count`);
  remark(
    `its rows, which were put back, are too old: the others have forgotten deletions since. They ` +
      `were moved to ${fact.path}, and what the others hold fills this node again`,
  );
}

export class PeerWatch {
  isStopping = false;
  /** Resolves when the node is no member any more. */
  readonly removed: Promise<void>;
  readonly #id: string;
  readonly #config: NodeConfig;
  readonly #linked: Set<string> = new Set();
  readonly #lost: Set<string> = new Set();
  /** Those that were told: whoever is refused comes again for ever, and is told the same. */
  readonly #refusals: Set<string> = new Set();
  /** Undefined before it knows them. */
  #peers: ReadonlySet<string> | undefined = undefined;
  #missingMax = 0;
  #address = "";
  #isServing = false;
  #isReady = false;
  #patience: NodeJS.Timeout | undefined = undefined;
  #onRemoved: () => void = () => {};

  constructor(settings: NodeSettings) {
    const { id, config } = checkSettings(settings);
    this.#id = id;
    this.#config = config;
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
  }

  onFact(fact: HostFact): void {
    if (fact.kind === "listening") return this.#onListening(fact.address);
    if (fact.kind === "storage-opened") return remarkBoot(fact);
    if (fact.kind === "rows-unsettled" || fact.kind === "rows-kept") return remarkSettling(fact);
    if (fact.kind === "rows-given-up") return remarkSettling(fact);
    if (fact.kind === "join-waits") return remark(`waiting: ${fact.waits}`);
    if (fact.kind === "certificate-read") {
      return remark(`${fact.path} was renewed: valid until ${fact.until}`);
    }
    if (fact.kind === "certificate-refused") {
      return remark(`a certificate cannot be used, and the old one is: ${fact.problem}`);
    }
    if (this.isStopping) return;
    if (fact.kind === "members-followed") return this.#onMembers(fact.layout);
    if (fact.kind === "removed") return this.#onGone(fact);
    if (fact.kind === "peer-linked") return this.#onLinked(fact.peer);
    if (fact.kind === "peer-lost") return this.#onLost(fact.peer);
    if (fact.kind === "row-damaged") remark(`a damaged row in bucket ${bucketOf(fact.key)}`);
    if (fact.kind === "sends-dropped") remark(`${fact.peer} is too slow: dropping messages to it`);
    if (fact.kind === "seed-asked") return this.#onSeedAsked(fact);
    if (fact.kind === "connection-refused") this.#onRefused(fact);
  }

  /** All its doors are open. */
  onServing(): void {
    this.#isServing = true;
    this.#lookWhetherReady();
  }

  remarkWaiting(peers: readonly PeerStatus[]): void {
    if (this.#isReady) return;
    const missing = this.#missing().map((id) => {
      const problem = peers.find((peer) => peer.id === id)?.problem ?? "";
      return problem === "" ? id : `${id} (${problem})`;
    });
    remark(`not ready, waiting for ${missing.join(", ")}`);
  }

  #onMembers({ nodes, ownersEach }: Layout): void {
    const before = this.#peers;
    const peers = new Set<string>(nodes.map(({ id }) => id).filter((id) => id !== this.#id));
    const { r, w } = this.#config;
    const needed = [r, w].map((each) => levelCount(each, ownersEach) ?? ownersEach);
    this.#missingMax = ownersEach - Math.max(...needed);
    this.#peers = peers;
    for (const id of before ?? []) {
      if (peers.has(id)) continue;
      this.#lost.delete(id);
      remark(`${id} was removed from the cluster`);
    }
    for (const id of before === undefined ? [] : peers) {
      if (!before!.has(id)) remark(`${id} was added to the cluster`);
    }
    this.#lookWhetherReady();
  }

  #onGone({ clusterId, epoch }: Extract<HostFact, { kind: "removed" }>): void {
    print(`removed ${this.#id} from cluster ${clusterId} at epoch ${epoch}`);
    remark("the others hold all that it had, and its id is not used again");
    this.#onRemoved();
  }

  #onSeedAsked({ seed, met, problem }: Extract<HostFact, { kind: "seed-asked" }>): void {
    const found = met.length === 0 ? "nobody new is there" : `met ${met.join(", ")}`;
    remark(`seed ${seed}: ${problem === "" ? found : problem}`);
  }

  #onRefused({
    by,
    code,
    message,
    remote,
  }: Extract<HostFact, { kind: "connection-refused" }>): void {
    // What a seed answers is told where it was asked, and who waits for its cluster comes soon.
    if (remote.startsWith("seed ") || code === "UNFOUNDED") return;
    // Each connection comes from another port.
    const host = by === "us" ? remote.slice(0, remote.lastIndexOf(":")) : remote;
    const refusal = `${host}: ${code}, refused by ${by}: ${message}`;
    if (this.#refusals.has(refusal)) return;
    if (this.#refusals.size >= REFUSALS_MAX) this.#refusals.clear();
    this.#refusals.add(refusal);
    remark(refusal);
  }

  #onListening(address: string): void {
    this.#address = address;
    print(`listening ${this.#id} at ${address}`);
    this.#lookWhetherReady();
  }

  #onLinked(peer: string): void {
    if (this.#lost.delete(peer)) remark(`linked with ${peer} again`);
    this.#linked.add(peer);
    this.#lookWhetherReady();
  }

  #onLost(peer: string): void {
    this.#linked.delete(peer);
    if (this.#peers?.has(peer) !== true) return;
    this.#lost.add(peer);
    remark(`lost ${peer}`);
  }

  #lookWhetherReady(): void {
    const peers = this.#peers;
    if (this.#isReady || !this.#isServing || peers === undefined) return;
    const missing = this.#missing().length;
    if (missing === 0) return this.#becomeReady(peers);
    if (missing > this.#missingMax) return;
    this.#patience ??= setTimeout(() => this.#onPatienceEnd(), PATIENCE_MS).unref();
  }

  #onPatienceEnd(): void {
    this.#patience = undefined;
    const peers = this.#peers!;
    if (this.#isReady || this.isStopping) return;
    if (this.#missing().length <= this.#missingMax) this.#becomeReady(peers);
  }

  #becomeReady(peers: ReadonlySet<string>): void {
    this.#isReady = true;
    clearTimeout(this.#patience);
    const [linked, all] = [peers.size - this.#missing().length, peers.size];
    print(`ready ${this.#id} at ${this.#address}, linked with ${linked} of ${all} peers`);
    notifySupervisor("READY=1");
  }

  #missing(): readonly string[] {
    return [...(this.#peers ?? [])].filter((peer) => !this.#linked.has(peer));
  }
}
