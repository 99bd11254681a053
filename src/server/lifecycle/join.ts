/**
 * How a node comes to a cluster that is there already: it asks members for their layout, until that
 * names it.
 *
 *     n3 ─ layout? ─▶ n0     7, of n0 n1 n2: it waits, and says what an operator can do
 *                            or, with `auto`, asks to be added itself
 *     n3 ─ layout? ─▶ n0     8, of n0 n1 n2 n3: it begins, as a member without rows
 *
 * It is no peer of anybody meanwhile, and asks as clients do. Who was removed once is told so, and
 * ends: an id is used once.
 */
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import type { Layout, LayoutNode } from "../../core/model/ring/layout.ts";
import { Layout as Layouts } from "../../core/model/ring/layout.ts";
import { targetLayoutOf } from "../../core/model/ring/desired-layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { SettingsError } from "../config/settings-error.ts";
import { adminQuery, LAYOUT_QUERY, STATUS_QUERY } from "../transport/one-shot-request.ts";
import { pollMembers, queryNode } from "../transport/poll-members.ts";
import { Bootstrap } from "./bootstrap.ts";
import { type StartupContext, waitForNextPoll } from "./startup-context.ts";
import { StartupListener } from "./startup-listener.ts";

const POLL_INTERVAL_MS = 500;
/** Voters have five seconds to agree. */
const COMMAND_TIMEOUT_MS = 10_000;

/** Throws for a node that was removed. */
export function rejectIfRemoved({ clusterId, epoch, removed }: Layout, id: NodeId): void {
  if (!removed.includes(id)) return;
  const problem = `${id} was removed from cluster ${clusterId}, which is at epoch ${epoch} now`;
  const hint = "an id is used once: start it under another one, with an empty directory";
  throw new SettingsError("id", id, problem, hint);
}

/**
 * Waits for a layout that includes this node, and bootstraps the cluster first if the settings
 * call for it. Rejects if startup is aborted, or with a SettingsError if the node can never join.
 */
export async function joinCluster(context: StartupContext): Promise<Layout> {
  const { settings, signal, onEvent } = context;
  const { id, clusterId } = settings;
  const bootstrap = settings.initialMembers.length > 0 ? startBootstrap(context) : undefined;
  let lastReason = "";
  for (;;) {
    const result = await pollSeeds(context, bootstrap);
    signal.throwIfAborted();
    const { layout } = result;
    const known = layout?.node(id);
    if (known !== undefined) {
      bootstrap?.markStarting();
      await rejectDuplicateId(context, known);
      return layout!;
    }
    if (layout !== undefined) rejectIfRemoved(layout, id);
    if (layout === undefined && result.isWrongCluster) {
      const problem = `who is there is of another cluster: ${result.problem}`;
      throw new SettingsError("clusterId", clusterId, problem, "name it, or other places in join");
    }
    const decision = result.isBootstrapped ? undefined : bootstrap?.decide(result.problem);
    if (decision instanceof Layouts) return decision;
    const reason =
      layout === undefined
        ? (decision ?? `nobody can be asked for the layout: ${result.problem}`)
        : settings.autoJoin
          ? await requestJoin(context, result.endpoint!, layout)
          : `${id} is no member of cluster ${clusterId} yet: ` +
            `gramme layout apply --add ${formatMemberArgument(localMember(context))}`;
    if (reason !== "" && reason !== lastReason) onEvent?.({ kind: "join-waiting", reason });
    lastReason = reason;
    await waitForNextPoll(context, POLL_INTERVAL_MS);
  }
}

/** Publishes this node's bootstrap status, which the other initial members poll. */
function startBootstrap(context: StartupContext): Bootstrap {
  const bootstrap = new Bootstrap(context.settings, context.address);
  const phase = { rejectionMessage: "there is no cluster yet", status: () => bootstrap.status() };
  context.listener.serve(new StartupListener(context, phase));
  return bootstrap;
}

/**
 * Of two nodes with one id the younger boot counts, and the other ends: who comes without rows must
 * not be taken for a member that serves.
 */
async function rejectDuplicateId(
  context: StartupContext,
  { id, address }: LayoutNode,
): Promise<void> {
  const endpoint = parseAddress(address);
  if ("problem" in endpoint || address === context.address) return;
  const response = await queryNode(LAYOUT_QUERY, endpoint, { ...context, node: id });
  if ("problem" in response) return;
  const problem = `${id} is a member already, and runs at ${address}`;
  throw new SettingsError("id", id, problem, "choose another one, or stop that node first");
}

/**
 * What a node goes by that has not heard of its cluster yet: it owns nothing there, and the first
 * layout that it is told is kept before it follows it. Before the very first one there is none.
 */
export function placeholderLayout(joined: Layout, self: NodeId): Layout {
  const { clusterId, strategy, partitionCount, epoch } = joined;
  if (epoch === 1) return joined;
  const other = joined.nodes.find(({ id }) => id !== self);
  const nodes = [
    other ?? { id: `not-${self}`.slice(0, 64) as NodeId, address: "", weight: 1, zone: "" },
  ];
  const head = { epoch: 1, clusterId, strategy, replicas: 1, partitionCount, nodes };
  return new Layouts({ ...head, ownerIndexes: new Uint16Array(partitionCount) });
}

interface SeedPollResult {
  /** The latest that anybody told, and where. */
  readonly layout: Layout | undefined;
  readonly endpoint: Address | undefined;
  readonly problem: string;
  /** Everybody who was reached is of another cluster. */
  readonly isWrongCluster: boolean;
  /** Somebody is a member already, and may have had no time to tell the layout. */
  readonly isBootstrapped: boolean;
}

async function pollSeeds(
  context: StartupContext,
  bootstrap: Bootstrap | undefined,
): Promise<SeedPollResult> {
  bootstrap?.resetPeers();
  const codes: (string | undefined)[] = [];
  let latest: { readonly layout: Layout; readonly endpoint: Address } | undefined;
  let isBootstrapped = false;
  const problem = await pollMembers(context.settings.join, context, async (endpoint) => {
    if (bootstrap !== undefined) {
      const status = await queryNode(STATUS_QUERY, endpoint, context);
      if ("response" in status && bootstrap.recordStatus(status.response)) {
        codes.push(undefined);
        return undefined;
      }
      isBootstrapped ||= "response" in status || status.code === "BUSY";
    }
    const result = await queryNode(LAYOUT_QUERY, endpoint, context);
    if ("problem" in result) {
      codes.push(result.code);
      return result.problem;
    }
    const layout = result.response;
    if (latest === undefined || layout.epoch > latest.layout.epoch) latest = { layout, endpoint };
    return undefined;
  });
  return {
    layout: latest?.layout,
    endpoint: latest?.endpoint,
    problem,
    isWrongCluster: codes.length > 0 && codes.every((code) => code === "WRONG_CLUSTER"),
    isBootstrapped: isBootstrapped || latest !== undefined,
  };
}

/** Why it still waits; empty when it was added. */
async function requestJoin(
  context: StartupContext,
  endpoint: Address,
  layout: Layout,
): Promise<string> {
  const goal = targetLayoutOf(layout);
  const nodes = [...goal.nodes, localMember(context)];
  const { epoch: baseEpoch, clusterId } = layout;
  // Whoever comes leaves no key with fewer owners, and no zone with more of them.
  const query = adminQuery("layout.change", {
    baseEpoch,
    goal: { ...goal, nodes, isForced: true },
  });
  if (layout.change !== undefined) {
    return `it asks to be added when the change that cluster ${clusterId} is in has ended`;
  }
  const options = { ...context, timeoutMs: COMMAND_TIMEOUT_MS };
  const response = await queryNode(query, endpoint, options);
  const problem = "problem" in response ? response.problem : formatProblem(response.response);
  return problem === "" ? "" : `it asks cluster ${clusterId} to be added: ${problem}`;
}

function formatProblem(response: LayoutCommandResult): string {
  switch (response.kind) {
    case "agreed":
      return "";
    case "refused":
      return response.problem;
    case "unavailable":
      return `${response.needed} voters are needed, and ${response.got} can be reached`;
    default:
      return "somebody else has changed the layout meanwhile";
  }
}

function localMember({ settings, address }: StartupContext): LayoutNode {
  const { id, weight, zone } = settings.members.find((member) => member.id === settings.id)!;
  return { id, address, weight, zone };
}

/** As `--add` and `--peers` have it. */
function formatMemberArgument({ id, address, weight, zone }: LayoutNode): string {
  return `${id}=${address}${zone === "" ? "" : `@${zone}`}${weight === 1 ? "" : `*${weight}`}`;
}
