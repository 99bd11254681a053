/**
 * Follows the peers of a node that was just started by the node's facts: says when it is ready, and
 * who comes and goes.
 *
 *     some peers linked      any key has its quorum, with this node or without it
 *     all of them, or        it could take the place of one that stops: who restarts nodes one
 *     nobody else for 3 s    after the other may go on
 */
import { execFile } from "node:child_process";
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import { bucketOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { PeerStatus } from "../../core/node/status.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import { levelCount } from "../../core/replication/coordinator/quorum.ts";
import { resolveSettings, type NodeSettings } from "../../server/config/node-settings.ts";
import type { NodeEvent, RestoreCheckEvent } from "../../server/runtime/events.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { printStderr, printError, formatDuration, print } from "../shared/output.ts";

/** Peers that do not come are done without after so long. */
const READY_GRACE_MS = 3_000;
/** Refusals remembered, so as not to repeat them. */
const REJECTIONS_MAX = 256;

const BOOT_MESSAGES: Readonly<Record<BootReason, string>> = {
  first: "",
  clean: "",
  unclean: "the last run did not stop in order: its epochs are not used again",
  copied: "the directory is a copy of another: this node goes on under a new identity",
  restored: "the directory or its rows come from a backup: this node goes on under a new identity",
  superseded: "other nodes know a younger boot: this node goes on under a new identity",
  damaged: "the stored identity cannot be read: this node goes on under a new one",
  exhausted: "the epochs of the identity are used up: this node goes on under a new one",
};

/** What a clean stop would not have left. */
function reportBoot({ reason, findings }: Extract<NodeEvent, { kind: "storage-opened" }>): void {
  if (BOOT_MESSAGES[reason] !== "") printStderr(BOOT_MESSAGES[reason]);
  if (findings !== "") printStderr(`found in the data directory: ${findings}`);
}

/** What becomes of rows that were put back. */
function reportRestoreCheck(event: RestoreCheckEvent): void {
  if (event.kind === "restore-check-waiting") return printStderr(`waiting: ${event.reason}`);
  if (event.kind === "restored-data-accepted") {
    return printStderr(`its rows, which were put back, count`);
  }
  printStderr(
    `its rows, which were put back, are too old: the others have forgotten deletions since. They ` +
      `were moved to ${event.path}, and what the others hold fills this node again`,
  );
}

export class NodeReporter {
  isStopping = false;
  /** Resolves when the node is no member any more. */
  readonly removed: Promise<void>;
  readonly #id: string;
  readonly #config: NodeConfig;
  readonly #connected: Set<string> = new Set();
  readonly #lost: Set<string> = new Set();
  /** Those that were told: whoever is refused comes again for ever, and is told the same. */
  readonly #rejections: Set<string> = new Set();
  /** Undefined before it knows them. */
  #peers: ReadonlySet<string> | undefined = undefined;
  #missingMax = 0;
  #address = "";
  #isServing = false;
  #isReady = false;
  #graceTimer: NodeJS.Timeout | undefined = undefined;
  #onRemoved: () => void = () => {};

  constructor(settings: NodeSettings) {
    const { id, config } = resolveSettings(settings);
    this.#id = id;
    this.#config = config;
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
  }

  onEvent(event: NodeEvent): void {
    if (event.kind === "listening") return this.#onListening(event.address);
    if (event.kind === "storage-opened") return reportBoot(event);
    if (event.kind === "restore-check-waiting" || event.kind === "restored-data-accepted") {
      return reportRestoreCheck(event);
    }
    if (event.kind === "restored-data-quarantined") return reportRestoreCheck(event);
    if (event.kind === "join-waiting") return printStderr(`waiting: ${event.reason}`);
    if (event.kind === "certificate-reloaded") {
      return printStderr(`${event.path} was renewed: valid until ${event.expiresAt}`);
    }
    if (event.kind === "certificate-rejected") {
      return printStderr(`a certificate cannot be used, and the old one is: ${event.problem}`);
    }
    if (this.isStopping) return;
    if (event.kind === "members-updated") return this.#onMembers(event.layout);
    if (event.kind === "removed") return this.#onNodeRemoved(event);
    if (event.kind === "peer-connected") return this.#onConnected(event.peer);
    if (event.kind === "peer-lost") return this.#onLost(event.peer);
    if (event.kind === "row-damaged") printStderr(`a damaged row in bucket ${bucketOf(event.key)}`);
    if (event.kind === "sends-dropped") {
      printStderr(`${event.peer} is too slow: dropping messages to it`);
    }
    if (event.kind === "seed-probed") return this.#onSeedQueried(event);
    if (event.kind === "connection-rejected") this.#onRejected(event);
  }

  /** All its doors are open. */
  onServing(): void {
    this.#isServing = true;
    this.#checkReady();
  }

  reportWaiting(peers: readonly PeerStatus[]): void {
    if (this.#isReady) return;
    const missing = this.#missing().map((id) => {
      const problem = peers.find((peer) => peer.id === id)?.problem ?? "";
      return problem === "" ? id : `${id} (${problem})`;
    });
    printStderr(`not ready, waiting for ${missing.join(", ")}`);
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
      printStderr(`${id} was removed from the cluster`);
    }
    for (const id of before === undefined ? [] : peers) {
      if (!before!.has(id)) printStderr(`${id} was added to the cluster`);
    }
    this.#checkReady();
  }

  #onNodeRemoved({ clusterId, epoch }: Extract<NodeEvent, { kind: "removed" }>): void {
    print(`removed ${this.#id} from cluster ${clusterId} at epoch ${epoch}`);
    printStderr("the others hold all that it had, and its id is not used again");
    this.#onRemoved();
  }

  #onSeedQueried({ seed, found: met, problem }: Extract<NodeEvent, { kind: "seed-probed" }>): void {
    const found = met.length === 0 ? "nobody new is there" : `met ${met.join(", ")}`;
    printStderr(`seed ${seed}: ${problem === "" ? found : problem}`);
  }

  #onRejected({
    by,
    code,
    message,
    remote,
  }: Extract<NodeEvent, { kind: "connection-rejected" }>): void {
    // What a seed answers is told where it was asked, and who waits for its cluster comes soon.
    if (remote.startsWith("seed ") || code === "UNFOUNDED") return;
    // Each connection comes from another port.
    const host = by === "us" ? remote.slice(0, remote.lastIndexOf(":")) : remote;
    const rejection = `${host}: ${code}, refused by ${by}: ${message}`;
    if (this.#rejections.has(rejection)) return;
    if (this.#rejections.size >= REJECTIONS_MAX) this.#rejections.clear();
    this.#rejections.add(rejection);
    printStderr(rejection);
  }

  #onListening(address: string): void {
    this.#address = address;
    print(`listening ${this.#id} at ${address}`);
    this.#checkReady();
  }

  #onConnected(peer: string): void {
    if (this.#lost.delete(peer)) printStderr(`linked with ${peer} again`);
    this.#connected.add(peer);
    this.#checkReady();
  }

  #onLost(peer: string): void {
    this.#connected.delete(peer);
    if (this.#peers?.has(peer) !== true) return;
    this.#lost.add(peer);
    printStderr(`lost ${peer}`);
  }

  #checkReady(): void {
    const peers = this.#peers;
    if (this.#isReady || !this.#isServing || peers === undefined) return;
    const missing = this.#missing().length;
    if (missing === 0) return this.#becomeReady(peers);
    if (missing > this.#missingMax) return;
    this.#graceTimer ??= setTimeout(() => this.#onGraceExpired(), READY_GRACE_MS).unref();
  }

  #onGraceExpired(): void {
    this.#graceTimer = undefined;
    const peers = this.#peers!;
    if (this.#isReady || this.isStopping) return;
    if (this.#missing().length <= this.#missingMax) this.#becomeReady(peers);
  }

  #becomeReady(peers: ReadonlySet<string>): void {
    this.#isReady = true;
    clearTimeout(this.#graceTimer);
    const [connected, all] = [peers.size - this.#missing().length, peers.size];
    print(`ready ${this.#id} at ${this.#address}, linked with ${connected} of ${all} peers`);
    notifySupervisor("READY=1");
  }

  #missing(): readonly string[] {
    return [...(this.#peers ?? [])].filter((peer) => !this.#connected.has(peer));
  }
}

/** What a node owes whoever runs it: to say when it is ready, and to be gone in time. */

const NOTIFY_TIMEOUT_MS = 5_000;

/**
 * For systemd's `Type=notify`. Node.js has no local datagram sockets, so its own program says it.
 */
function notifySupervisor(state: "READY=1" | "STOPPING=1"): void {
  if (process.env["NOTIFY_SOCKET"] === undefined) return;
  execFile("systemd-notify", [state], { timeout: NOTIFY_TIMEOUT_MS }, (error) => {
    if (error !== null) printStderr(`warning: systemd was not told ${state}: ${error.message}`);
  });
}

/** To end before all is in order is as safe as a kill, and says why. */
export function beginStopping(id: string, timeoutMs: number): void {
  notifySupervisor("STOPPING=1");
  const forceExit = (): void => {
    const hint = "its next start is as after a kill; --shutdown-timeout gives it more time";
    printError(`${id} has not stopped in order within ${formatDuration(timeoutMs)}`, hint);
    process.exit(EXIT.unavailable);
  };
  setTimeout(forceExit, timeoutMs).unref();
}
