/**
 * Prints the progress of `gramme start` from the node's events: readiness, peer changes and
 * warnings. It also notifies systemd.
 */
import { execFile } from "node:child_process";
import { nodeName, workerOf } from "../../core/model/ring/node-id.ts";
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import { bucketOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { NodeEvent, RestoreCheckEvent } from "../../server/runtime/events.ts";
import { DiskFailureError } from "../../server/runtime/host.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { printStderr, printError, formatDuration, print } from "../shared/output.ts";

/** Maximum number of rejection messages remembered for deduplication. */
const REJECTIONS_MAX = 256;

/** Every worker has these events, and has those of a peer once for each worker of that peer. */
const NODE_EVENTS: ReadonlySet<NodeEvent["kind"]> = new Set([
  "members-updated",
  "peer-connected",
  "peer-lost",
  "seed-probed",
] as const);

const BOOT_MESSAGES: Readonly<Record<BootReason, string>> = {
  first: "",
  clean: "",
  unclean:
    "the previous run did not shut down cleanly; this node recovered its data from disk, " +
    "and no action is needed",
  copied: "the data directory is a copy; this node continues with a new identity",
  restored: "the data was restored from a backup; this node continues with a new identity",
  superseded: "other nodes have seen a newer boot of this node; it continues with a new identity",
  damaged: "the stored identity is unreadable; this node continues with a new identity",
  exhausted: "the identity has run out of key epochs; this node continues with a new identity",
};

/**
 * Prints a message if the boot was neither the first nor after a clean shutdown, and any findings.
 */
function reportBoot({ reason, findings }: Extract<NodeEvent, { kind: "storage-opened" }>): void {
  if (BOOT_MESSAGES[reason] !== "") printStderr(BOOT_MESSAGES[reason]);
  if (findings !== "") printStderr(`found in the data directory: ${findings}`);
}

/** Prints the progress and result of the restore check. */
function reportRestoreCheck(event: RestoreCheckEvent): void {
  if (event.kind === "restore-check-waiting") return printStderr(`waiting: ${event.reason}`);
  if (event.kind === "restored-data-accepted") {
    return printStderr("the restored data was accepted");
  }
  printStderr(
    "the restored data is too old: other nodes have collected tombstones since. It was " +
      `moved to ${event.path}, and this node will be refilled from the other replicas`,
  );
}

export class NodeReporter {
  isStopping = false;
  /** Resolves when the node has been removed from the cluster. */
  readonly removed: Promise<void>;
  readonly #id: string;
  readonly #isFirst: boolean;
  readonly #connected: Set<string> = new Set();
  readonly #lost: Set<string> = new Set();
  /** Rejections already printed. A rejected node retries forever and would repeat the message. */
  readonly #rejections: Set<string> = new Set();
  /** The other members. Undefined until the first `members-updated` event. */
  #peers: ReadonlySet<string> | undefined = undefined;
  #address = "";
  #onRemoved: () => void = () => {};

  /** Worker 0 reports the events that concern the whole node. */
  constructor(id: string, worker = 0) {
    this.#id = id;
    this.#isFirst = worker === 0;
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
    if (event.kind === "removed-data-set-aside") {
      return printStderr(
        "this node joins as a new member; the data from before its removal was moved to " +
          event.path,
      );
    }
    if (event.kind === "removed-data-deleted") {
      return printStderr(
        "this node joins as a new member; the data that it handed over before its removal was " +
          "deleted",
      );
    }
    if (event.kind === "certificate-reloaded") {
      return printStderr(`reloaded certificate ${event.path}: valid until ${event.expiresAt}`);
    }
    if (event.kind === "certificate-rejected") {
      return printStderr(
        `cannot use the new certificate, so the previous one remains in use: ${event.problem}`,
      );
    }
    if (event.kind === "token-file-rejected") {
      return printStderr(`warning: ${event.problem}. The previous tokens remain in use`);
    }
    if (this.isStopping) return;
    const isForNode = this.#isFirst && !("peer" in event && workerOf(event.peer) > 0);
    if (!isForNode && NODE_EVENTS.has(event.kind)) return;
    if (event.kind === "members-updated") return this.#onMembers(event.layout);
    if (event.kind === "removed") return this.#onNodeRemoved(event);
    if (event.kind === "peer-connected") return this.#onConnected(nodeName(event.peer));
    if (event.kind === "peer-lost") return this.#onLost(nodeName(event.peer));
    if (event.kind === "row-damaged") printStderr(`damaged row in bucket ${bucketOf(event.key)}`);
    if (event.kind === "key-lost") {
      printStderr(`lost a key in bucket ${bucketOf(event.key)}: its surviving copy is damaged`);
    }
    if (event.kind === "sends-dropped") {
      printStderr(`${nodeName(event.peer)} is too slow: dropping messages to it`);
    }
    if (event.kind === "seed-probed") return this.#onSeedQueried(event);
    if (event.kind === "connection-rejected") this.#onRejected(event);
  }

  /** Prints the `ready` line once the node is ready. Call this when all gateways are serving. */
  async reportReady({ readiness }: RunningNode, stopping: AbortSignal): Promise<void> {
    if (!this.#isFirst || !(await readiness.wait(Infinity, stopping))) return;
    const peers = [...(this.#peers ?? [])];
    const connected = peers.filter((peer) => this.#connected.has(peer)).length;
    const connections = `connected to ${connected} of ${peers.length} peers`;
    print(`ready ${this.#id} at ${this.#address}, ${connections}`);
    notifySupervisor("READY=1");
  }

  reportWaiting(reasons: readonly string[]): void {
    if (this.#isFirst && reasons.length > 0) printStderr(`not ready, ${reasons.join("; ")}`);
  }

  #onMembers({ nodes }: Layout): void {
    const before = this.#peers;
    const peers = new Set<string>(
      nodes.map(({ id }) => nodeName(id)).filter((id) => id !== this.#id),
    );
    this.#peers = peers;
    for (const id of before ?? []) {
      if (peers.has(id)) continue;
      this.#lost.delete(id);
      printStderr(`${id} was removed from the cluster`);
    }
    for (const id of before === undefined ? [] : peers) {
      if (!before!.has(id)) printStderr(`${id} was added to the cluster`);
    }
  }

  #onNodeRemoved({ clusterId, epoch }: Extract<NodeEvent, { kind: "removed" }>): void {
    this.#onRemoved();
    if (!this.#isFirst) return;
    print(`removed ${this.#id} from cluster ${clusterId} at epoch ${epoch}`);
    printStderr(
      "its data is now on the other nodes; if it is started again, it joins as a new member",
    );
  }

  #onSeedQueried({ seed, found: met, problem }: Extract<NodeEvent, { kind: "seed-probed" }>): void {
    const found = met.length === 0 ? "no new nodes found" : `found ${met.map(nodeName).join(", ")}`;
    printStderr(`seed ${seed}: ${problem === "" ? found : problem}`);
  }

  #onRejected({
    by,
    code,
    message,
    remote,
  }: Extract<NodeEvent, { kind: "connection-rejected" }>): void {
    // `seed-probed` reports rejections by seeds. A node that is still bootstrapping will start
    // soon.
    if (remote.startsWith("seed ") || code === "UNFOUNDED") return;
    // Omit the port, which differs for each incoming connection.
    const host = by === "us" ? remote.slice(0, remote.lastIndexOf(":")) : remote;
    const rejection = `${host}: ${code}, rejected by ${by}: ${message}`;
    if (this.#rejections.has(rejection)) return;
    if (this.#rejections.size >= REJECTIONS_MAX) this.#rejections.clear();
    this.#rejections.add(rejection);
    printStderr(rejection);
  }

  #onListening(address: string): void {
    this.#address = address;
    print(`listening ${this.#id} at ${address}`);
  }

  #onConnected(peer: string): void {
    if (this.#lost.delete(peer)) printStderr(`reconnected to ${peer}`);
    this.#connected.add(peer);
  }

  #onLost(peer: string): void {
    this.#connected.delete(peer);
    if (this.#peers?.has(peer) !== true) return;
    this.#lost.add(peer);
    printStderr(`lost ${peer}`);
  }
}

const NOTIFY_TIMEOUT_MS = 5_000;

/**
 * Supports systemd's `Type=notify`. Runs `systemd-notify` because Node.js has no Unix datagram
 * sockets.
 */
export function notifySupervisor(state: "READY=1" | "STOPPING=1"): void {
  if (process.env["NOTIFY_SOCKET"] === undefined) return;
  execFile("systemd-notify", [state], { timeout: NOTIFY_TIMEOUT_MS }, (error) => {
    if (error !== null) printStderr(`warning: cannot send ${state} to systemd: ${error.message}`);
  });
}

/**
 * Notifies systemd of the shutdown and forces an exit after `timeoutMs`. A forced exit is as safe
 * as being killed, and it lets the process print the reason.
 */
export function beginStopping(id: string, timeoutMs: number): void {
  notifySupervisor("STOPPING=1");
  const forceExit = (): void => {
    const hint =
      "the next start recovers as after a crash; raise --shutdown-timeout to allow more time";
    printError(`${id} did not shut down within ${formatDuration(timeoutMs)}`, hint);
    process.exit(EXIT.unavailable);
  };
  setTimeout(forceExit, timeoutMs).unref();
}

/** Prints the error that left the node in an unknown state, and exits immediately (fail stop). */
export function exitAfterFailure(id: string, error: unknown): never {
  if (error instanceof DiskFailureError) {
    printError(`${id} has stopped: ${error.message}`);
    process.exit(EXIT.storage);
  }
  printError(
    `${id} has stopped after an internal error, so its state is unknown`,
    "restart the node, which recovers as after a crash, and report this bug",
  );
  printStderr(error instanceof Error ? (error.stack ?? error.message) : String(error));
  process.exit(EXIT.bug);
}
