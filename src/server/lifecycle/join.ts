/**
 * Joins an existing cluster by polling its members until their layout includes this node.
 *
 *     n3 ─ layout? ─▶ n0     epoch 7 (n0 n1 n2): n3 waits and prints the command that adds it,
 *                            or, with `autoJoin`, requests the change itself
 *     n3 ─ layout? ─▶ n0     epoch 8 (n0 n1 n2 n3): n3 starts as an empty member
 *
 * Until then the node is not a peer, so it connects as a client. A node that was removed from the
 * cluster joins in the same way, and its name gets a new member id (see `node-id.ts`).
 */
import { regionNames } from "../../core/model/ring/regions.ts";
import { formatNode } from "../config/member-settings.ts";
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { Layout as Layouts } from "../../core/model/ring/layout.ts";
import { targetLayoutOf } from "../../core/model/ring/desired-layout.ts";
import {
  type NodeId,
  nodeName,
  memberName,
  nodeOf,
  workerOf,
} from "../../core/model/ring/node-id.ts";
import type { NodeSpec } from "../../core/model/ring/node-layout.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { SettingsError } from "../config/settings-error.ts";
import { adminQuery, LAYOUT_QUERY, STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, queryNode } from "../transport/poll-members.ts";
import { Bootstrap } from "./bootstrap.ts";
import { type StartupContext, waitForNextPoll } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";
import { assertWorkerCount } from "./worker-count.ts";

const POLL_INTERVAL_MS = 500;
/** Longer than the five seconds that the voters have to agree on a layout. */
const COMMAND_TIMEOUT_MS = 10_000;

/** The member that the data directory belongs to, and the latest layout known to this node. */
export interface StoredMember {
  readonly id: NodeId;
  readonly layout: Layout | undefined;
  /** False for an empty or in-memory node, whose `id` is only its name. */
  readonly hasDirectory: boolean;
}

/** Whether the cluster has removed a member with this name, so that the node cannot be initial. */
export function isReturning({ id, layout }: StoredMember): boolean {
  return id !== memberName(id) || layout?.removed.includes(id) === true;
}

/**
 * Waits for a layout that has a member with this node's name, and bootstraps the cluster first if
 * the settings call for it. Rejects if startup is aborted, or with a SettingsError if the node can
 * never join.
 */
export async function joinCluster(context: StartupContext, stored: StoredMember): Promise<Layout> {
  const { settings, signal, onEvent } = context;
  const { id, clusterId } = settings;
  // Worker 0 acts for its node. The other workers only wait for the result.
  const isFirst = workerOf(id) === 0;
  const mayBootstrap = isFirst && settings.initialMembers.length > 0 && !isReturning(stored);
  const bootstrap = mayBootstrap ? startBootstrap(context) : undefined;
  const seeds = joinSeeds(context, stored);
  const startedAt = performance.now();
  let lastReason = "";
  let neighbors: readonly string[] = [];
  for (;;) {
    const waitedMs = performance.now() - startedAt;
    const result = await pollSeeds(context, [...seeds, ...neighbors], bootstrap, waitedMs);
    if (settings.overlay !== undefined && result.layout !== undefined && neighbors.length === 0) {
      neighbors = await (await import("./kademlia.ts")).findNeighbors(context);
    }
    signal.throwIfAborted();
    const { layout } = result;
    const isOutdated = layout !== undefined && predates(layout, stored);
    const known = isOutdated ? undefined : layout?.nodeNamed(id);
    if (known !== undefined) {
      bootstrap?.markStarting();
      await rejectDuplicateId(context, known);
      assertWorkerCount(layout!, known.id, settings);
      return layout!;
    }
    if (layout === undefined && result.isWrongCluster) {
      const problem = `the nodes to join belong to another cluster: ${result.problem}`;
      throw new SettingsError(
        "clusterId",
        clusterId,
        problem,
        "set --cluster to the name of that cluster, or correct --join",
      );
    }
    const decision = result.isBootstrapped ? undefined : bootstrap?.decide(result.problem);
    if (decision instanceof Layouts) return decision;
    const reason = !isFirst
      ? ""
      : layout === undefined
        ? (decision ?? `cannot fetch the layout from any member: ${result.problem}`)
        : isOutdated
          ? `the members that responded have an older layout than this node; if cluster ` +
            `${clusterId} was created again, empty the data directory`
          : await requestJoin(context, result.endpoint!, layout, stored);
    if (reason !== "" && reason !== lastReason) onEvent({ kind: "join-waiting", reason });
    lastReason = reason;
    await waitForNextPoll(context, POLL_INTERVAL_MS);
  }
}

/** A node that was started with `peers` has no `join`, and finds its cluster through them. */
function joinSeeds(
  { settings, address }: StartupContext,
  { layout }: StoredMember,
): readonly string[] {
  if (settings.join.length > 0) return settings.join;
  const addresses = [...settings.members, ...(layout?.nodes ?? [])].map((node) => node.address);
  return [...settings.seeds, ...addresses.filter((each) => each !== "" && each !== address)];
}

/** Such a layout may still list an earlier member with this node's name. */
function predates(layout: Layout, stored: StoredMember): boolean {
  if (!isReturning(stored) || layout.removed.includes(stored.id)) return false;
  return (
    layout.node(stored.id) === undefined || stored.layout?.removed.includes(stored.id) === true
  );
}

/** Publishes this node's bootstrap status, which the other initial members poll. */
function startBootstrap(context: StartupContext): Bootstrap {
  const bootstrap = new Bootstrap(context.settings, context.address);
  const { port } = parseAddress(context.address) as Address;
  const phase = {
    rejectionMessage: "the cluster has not been bootstrapped yet",
    status: () => bootstrap.status(),
    // Nodes that share their flags also share their port.
    onCaller: (host: string) => bootstrap.addCandidate(formatAddress({ host, port })),
  };
  context.listener.serve(new StartupListener(context, phase));
  return bootstrap;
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

/**
 * Returns the layout with which a joining node creates its host. The node owns no partitions in it,
 * so it adopts the real layout in the normal way, by persisting it first. A layout of epoch 1 has
 * no predecessor and is returned unchanged.
 */
export function placeholderLayout(joined: Layout, self: NodeId): Layout {
  const { clusterId, strategy, partitionCount, epoch } = joined;
  if (epoch === 1) return joined;
  const other = joined.nodes.find(({ id }) => id !== self && workerOf(id) === 0);
  const nodes = [
    other ?? { id: `not-${nodeOf(self)}`.slice(0, 64) as NodeId, address: "", weight: 1, zone: "" },
  ];
  const head = { epoch: 1, clusterId, strategy, replicas: 1, partitionCount, nodes };
  return new Layouts({ ...head, ownerIndexes: new Uint16Array(partitionCount) });
}

interface SeedPollResult {
  /** The newest layout that a node returned. `endpoint` is the address of that node. */
  readonly layout: Layout | undefined;
  readonly endpoint: Address | undefined;
  readonly problem: string;
  /** True if the queries failed and every failure was WRONG_CLUSTER. */
  readonly isWrongCluster: boolean;
  /** True if some node is already a member, even if it was too busy to return the layout. */
  readonly isBootstrapped: boolean;
}

async function pollSeeds(
  context: StartupContext,
  seeds: readonly string[],
  bootstrap: Bootstrap | undefined,
  waitedMs: number,
): Promise<SeedPollResult> {
  bootstrap?.resetPeers();
  const codes: (string | undefined)[] = [];
  let latest: { readonly layout: Layout; readonly endpoint: Address } | undefined;
  let isBootstrapped = false;
  const visit = async (endpoint: Address): Promise<string | undefined> => {
    const text = formatAddress(endpoint);
    if (bootstrap !== undefined) {
      const status = await queryNode(STATUS_QUERY, endpoint, context);
      if ("response" in status && bootstrap.recordStatus(status.response, text)) {
        context.endpoints.add(text);
        codes.push(undefined);
        return undefined;
      }
      isBootstrapped ||= "response" in status || status.code === "BUSY";
      if ("problem" in status && status.code === undefined) {
        bootstrap.dropEndpoint(text);
        codes.push(undefined);
        return status.problem;
      }
    }
    const result = await queryNode(LAYOUT_QUERY, endpoint, context);
    if ("problem" in result) {
      codes.push(result.code);
      return result.problem;
    }
    context.endpoints.add(text);
    const layout = result.response;
    if (latest === undefined || layout.epoch > latest.layout.epoch) latest = { layout, endpoint };
    return undefined;
  };
  const guesses = bootstrap?.takeGuesses(waitedMs);
  const problem = await pollMembers(seeds, context, visit, guesses);
  return {
    layout: latest?.layout,
    endpoint: latest?.endpoint,
    problem,
    isWrongCluster: codes.length > 0 && codes.every((code) => code === "WRONG_CLUSTER"),
    isBootstrapped: isBootstrapped || latest !== undefined,
  };
}

/** Requests a layout with this node, if it may. Returns the reason to keep waiting, or "". */
async function requestJoin(
  context: StartupContext,
  endpoint: Address,
  layout: Layout,
  stored: StoredMember,
): Promise<string> {
  const { epoch: baseEpoch, clusterId } = layout;
  const member = localMember(context);
  // A restart policy must not undo a removal. Only an operator or a replica count may.
  const wasRemoved = stored.hasDirectory && layout.removed.includes(stored.id);
  if (!context.settings.autoJoin || (wasRemoved && context.joinBlocker === undefined)) {
    return (
      `${member.id} is not a member of cluster ${clusterId} yet; run: gramme layout apply ` +
      `--add ${formatNode(member)}`
    );
  }
  const blocker = context.joinBlocker?.();
  if (blocker !== undefined) return blocker;
  const target = targetLayoutOf(layout);
  // A new region changes every quorum, and may be a typo, so only an operator can add one.
  if (!target.nodes.some(({ region }) => region === member.region)) {
    const regions = regionNames(target.nodes).join(", ") || "none";
    return (
      `${member.id} has the region ${member.region ?? "none"}, but cluster ${clusterId} has ` +
      `${regions}; correct --region, or add all nodes of a new region at once with: gramme ` +
      `layout apply --add ${formatNode(member)},…`
    );
  }
  const nodes = [...target.nodes, { ...member, id: layout.idForName(member.id) }];
  // Forcing is safe: adding a node reduces neither the replicas of a key nor their zone spread.
  const query = adminQuery("layout.change", {
    baseEpoch,
    target: { ...target, nodes, isForced: true },
  });
  if (layout.change !== undefined) {
    return `cluster ${clusterId} has a layout change in progress; this node will join after it`;
  }
  const options = { ...context, timeoutMs: COMMAND_TIMEOUT_MS };
  const response = await queryNode(query, endpoint, options);
  const problem = "problem" in response ? response.problem : formatProblem(response.response);
  return problem === "" ? "" : `the request to join cluster ${clusterId} failed: ${problem}`;
}

function formatProblem(response: LayoutCommandResult): string {
  switch (response.kind) {
    case "agreed":
      return "";
    case "rejected":
      return response.problem;
    case "unavailable":
      return `${response.needed} voters are required, but too few responded`;
    default:
      return "the layout was changed concurrently";
  }
}

function localMember({ settings, address }: StartupContext): NodeSpec {
  return { ...settings.members.find(({ id }) => id === settings.id)!, address };
}
