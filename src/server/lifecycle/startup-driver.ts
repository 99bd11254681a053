/**
 * Drives the startup state machine (`core/cluster/startup/startup.ts`) with real sockets and disks.
 * It owns the storage and the host until the node starts. During both checks, a suspended host
 * provides the status that other nodes and the operator read.
 */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type JoinStep, placeholderLayout } from "../../core/cluster/startup/join.ts";
import {
  type PollStep,
  type StartStep,
  Startup,
  type StartupPhase,
  type StartupStep,
  type StoredState,
} from "../../core/cluster/startup/startup.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeName } from "../../core/model/node-id.ts";
import type { PeerStatus } from "../../core/node/reports/status.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import { SettingsError } from "../config/settings-error.ts";
import { measureDiskSpace } from "../disk/disk-space.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import { rowBytesMaxOf } from "../runtime/memory-budget.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { adminQuery, LAYOUT_QUERY } from "../transport/one-shot-request.ts";
import { queryNode } from "../transport/poll-members.ts";
import { type CreatedNode, openStorage } from "./create-node.ts";
import type { StartupContext } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";
import { StartupPoll } from "./startup-poll.ts";
import { startupSettingsOf } from "./startup-settings.ts";
import { assertProcessCount } from "./process-count.ts";

/** `layout` replaces the one that follows from the settings. */
type NodeFactory = (id: NodeId, storage: NodeStorage | undefined, layout?: Layout) => CreatedNode;

/** Longer than the five seconds that the voters have to agree on a layout. */
const COMMAND_TIMEOUT_MS = 10_000;
const ACTIVITIES = {
  "membership-check": "confirming that it is still a member",
  "restore-check": "checking its restored data with the other members",
} as const;

export class StartupDriver {
  readonly #context: StartupContext;
  readonly #create: NodeFactory;
  readonly #startup: Startup;
  readonly #poll: StartupPoll;
  #id: NodeId;
  #storage: NodeStorage | undefined;
  #node: CreatedNode | undefined = undefined;
  #phase: StartupPhase | undefined = undefined;
  #reason = "";
  #endCheck: (() => void) | undefined = undefined;

  constructor(context: StartupContext, storage: NodeStorage | undefined, create: NodeFactory) {
    const { settings, address, joinBlocker } = context;
    this.#context = context;
    this.#create = create;
    this.#storage = storage;
    this.#id = (storage?.identity.nodeId ?? settings.id) as NodeId;
    this.#startup = new Startup(startupSettingsOf(settings, address, joinBlocker), this.#stored());
    this.#poll = new StartupPoll(context, this.#startup);
  }

  /** Rejects if startup is aborted or the host fails, or with a SettingsError. */
  async run(): Promise<{ readonly node: CreatedNode; readonly joined: Layout | undefined }> {
    let step = this.#startup.begin();
    try {
      while (step.kind !== "start") step = await this.#perform(step);
    } finally {
      this.#endCheck?.();
    }
    await this.#settleData(step);
    return { node: this.#ensureNode(), joined: this.#startup.joined };
  }

  /** Closes the storage. Once there is a host, it owns the storage. */
  async close(): Promise<void> {
    const [node, storage] = [this.#node, this.#storage];
    [this.#node, this.#storage] = [undefined, undefined];
    await (node === undefined ? storage?.close(true) : node.host.close());
  }

  async #perform(step: PollStep | JoinStep): Promise<StartupStep> {
    switch (step.kind) {
      case "poll":
        await (step.phase === this.#phase ? this.#wait(step) : this.#enter(step.phase));
        return this.#startup.onPoll(await this.#poll.run(this.#storage));
      case "request-join":
        return this.#startup.onJoinRequested(await this.#requestJoin(step));
      case "offer-standby":
        await this.#offer(step);
        return this.#startup.onOffered(step);
      case "become-member":
        await rejectDuplicateId(this.#context, step.member);
        assertProcessCount(step.layout, step.member.id, this.#context.settings);
        if (this.#storage === undefined || step.member.id !== this.#id) {
          await this.#reopen((this.#id = step.member.id));
        }
        return this.#startup.onMember(step.layout, this.#stored());
      case "wrong-cluster":
        throw new SettingsError(
          "clusterId",
          this.#context.clusterId,
          `the nodes to join belong to another cluster: ${step.problem}`,
          "set --cluster to the name of that cluster, or correct --join",
        );
    }
  }

  async #wait({ phase, reason, delayMs }: PollStep): Promise<void> {
    const { signal, onEvent } = this.#context;
    const host = this.#node?.host;
    if (reason !== "" && reason !== this.#reason) {
      if (phase !== "restore-check") onEvent({ kind: "join-waiting", reason });
      else {
        const { gcEpoch } = host!.subsystems.tombstoneGc;
        onEvent({ kind: "restore-check-waiting", gcEpoch, reason });
      }
    }
    this.#reason = reason;
    if (phase === "membership-check") await this.#poll.announceAddress(host!);
    await sleep(delayMs, undefined, { signal }).catch(() => signal.throwIfAborted());
  }

  async #enter(phase: StartupPhase): Promise<void> {
    this.#endCheck?.();
    this.#endCheck = undefined;
    this.#phase = phase;
    if (phase !== "join") return this.#serveCheck(ACTIVITIES[phase]);
    // The host of the membership check belongs to a member that was removed.
    if (this.#node !== undefined) await this.#reopen();
    const report = this.#startup.bootstrapReport;
    if (report === undefined) return;
    const { port } = parseAddress(this.#context.address) as Address;
    const listener = new StartupListener(this.#context, {
      rejectionMessage: "the cluster has not been bootstrapped yet",
      status: () => this.#poll.bootstrapStatus(this.#startup.bootstrapReport ?? report),
      // Nodes that share their flags also share their port.
      onCaller: (host) => this.#poll.addGuess(formatAddress({ host, port })),
    });
    this.#context.listener.serve(listener);
  }

  #serveCheck(activity: string): void {
    const context = this.#context;
    const { host, storage } = this.#ensureNode();
    /** The addresses of members that have dialed this node. */
    const seen = new Map<string, string>();
    this.#reason = activity;
    host.processCondition = () => ({ waitsFor: [this.#reason] });
    const listener = new StartupListener(context, {
      host,
      rejectionMessage: `${context.settings.id} is ${activity}`,
      status: () => {
        const layout = this.#startup.layout ?? host.layout();
        const { nodes } = layout.withAddresses((id) => seen.get(id) ?? "");
        const peers = disconnectedPeers(nodes, host.id);
        const extras = { restoreCheck: storage!.isVerified ? null : this.#reason };
        return JSON.stringify(buildNodeStatus(host, context.address, peers, storage, extras));
      },
      onPeerSeen: (id, address) => {
        if (this.#poll.addAddress(id, address)) seen.set(id, address);
      },
    });
    context.listener.serve(listener);
    const stopListening = host.onFatal(context.abort);
    this.#endCheck = () => {
      stopListening();
      listener.close(`the node has finished ${activity}`);
    };
  }

  /** Returns the problem, or an empty string if the voters have agreed. */
  async #requestJoin(step: Extract<JoinStep, { kind: "request-join" }>): Promise<string> {
    const query = adminQuery("layout.change", { baseEpoch: step.baseEpoch, target: step.target });
    const options = { ...this.#context, timeoutMs: COMMAND_TIMEOUT_MS };
    const result = await queryNode(query, this.#poll.endpointOf(step.through), options);
    if ("problem" in result) return result.problem;
    const { response } = result;
    if (response.kind === "agreed") return "";
    if (response.kind === "rejected") return response.problem;
    if (response.kind !== "unavailable") return "the layout was changed concurrently";
    return `${response.needed} voters are required, but too few responded`;
  }

  /** A failure needs no handling, because the offer is repeated after the next poll. */
  async #offer({ to, node }: Extract<JoinStep, { kind: "offer-standby" }>): Promise<void> {
    const freeBytes = Math.floor(capacityOf(this.#context.settings));
    const query = adminQuery("layout.standby", { node, freeBytes });
    await Promise.all(to.map((id) => queryNode(query, this.#poll.endpointOf(id), this.#context)));
  }

  async #settleData({ restoredData }: StartStep): Promise<void> {
    if (restoredData === undefined) return;
    const { host, storage } = this.#ensureNode();
    const { gcEpoch } = host.subsystems.tombstoneGc;
    if (restoredData === "keep") {
      await storage!.markVerified();
      return host.emit({ kind: "restored-data-accepted", gcEpoch });
    }
    const path = storage!.quarantineOnClose();
    await this.#reopen();
    this.#ensureNode().host.emit({ kind: "restored-data-quarantined", gcEpoch, path });
  }

  async #reopen(memberId?: NodeId): Promise<void> {
    await this.close();
    this.#storage = await openStorage(this.#context.settings, this.#context.onEvent, memberId);
  }

  #ensureNode(): CreatedNode {
    if (this.#node !== undefined) return this.#node;
    const { joined } = this.#startup;
    this.#node = this.#create(
      this.#id,
      this.#storage,
      joined && placeholderLayout(joined, this.#id),
    );
    this.#node.host.suspend();
    return this.#node;
  }

  #stored(): StoredState {
    const storage = this.#storage;
    return {
      id: this.#id,
      layout: storage === undefined ? this.#context.removedIn : storage.persistedLayout,
      hasDirectory: storage !== undefined,
      isVerified: storage?.isVerified ?? true,
      gcEpoch: () =>
        storage!.identity.hasLaterGcEpoch ? 0 : this.#node!.host.subsystems.tombstoneGc.gcEpoch,
    };
  }
}

/** Returns the size of the rows that one process can store. Its directory may not exist yet. */
function capacityOf({ storage, maxMemory, processes }: ResolvedSettings): number {
  if (storage === undefined) return rowBytesMaxOf(maxMemory);
  let path = resolve(storage.dir);
  while (!existsSync(path) && path !== dirname(path)) path = dirname(path);
  return (measureDiskSpace(path)?.freeBytes ?? Number.MAX_SAFE_INTEGER) / processes;
}

/**
 * Throws if a member with this id is running at another address. The newer of two boots wins, so an
 * empty node would otherwise displace a member that is serving.
 */
async function rejectDuplicateId(
  context: StartupContext,
  { id, address }: LayoutNode,
): Promise<void> {
  const endpoint = parseAddress(address);
  if ("problem" in endpoint || address === context.address) return;
  const response = await queryNode(LAYOUT_QUERY, endpoint, { ...context, node: id });
  if ("problem" in response) return;
  const problem = `${nodeName(id)} is already a member and is running at ${address}`;
  throw new SettingsError(
    "id",
    nodeName(id),
    problem,
    "choose another id, or stop that node first",
  );
}

/** Lists the members as down, so that other polling nodes can still learn their addresses. */
function disconnectedPeers(members: readonly LayoutNode[], id: NodeId): readonly PeerStatus[] {
  const counts = { droppedCount: 0, expiredCount: 0, outboundBytes: 0, queuedBytes: {} };
  const problem = "this node has not started yet";
  return members
    .filter((member) => member.id !== id)
    .map((member) => ({
      id: member.id,
      address: member.address,
      state: "down",
      problem,
      protocol: null,
      lastSeenMs: null,
      ...counts,
    }));
}
