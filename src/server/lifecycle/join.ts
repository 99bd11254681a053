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
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import type { Bootstrap } from "./bootstrap.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { resolveSeed, type NameResolver } from "../transport/dns-resolver.ts";
import {
  type QueryResult,
  LAYOUT_QUERY,
  layoutCommandQuery,
  OneShotRequest,
  type NodeQuery,
  STATUS_QUERY,
} from "../transport/one-shot-request.ts";
import { parseSeed } from "../config/seed.ts";
import { StartupAbortedError } from "./restore-check.ts";
import { SettingsError } from "../config/settings-error.ts";

export interface JoinDeps {
  readonly settings: ResolvedSettings;
  /** How others reach this node. */
  readonly address: string;
  readonly socketEnv: SocketEnv;
  readonly resolver: NameResolver;
  readonly signal: AbortSignal | undefined;
  readonly onEvent: ((event: NodeEvent) => void) | undefined;
  /** Of a cluster that may have to be founded first. */
  readonly bootstrap: Bootstrap | undefined;
}

const POLL_INTERVAL_MS = 500;
/** Voters have five seconds to agree. */
const COMMAND_TIMEOUT_MS = 10_000;
const REPORTED_PROBLEMS_MAX = 3;

/** Throws for a node that was removed. */
export function rejectIfRemoved({ clusterId, epoch, removed }: Layout, id: NodeId): void {
  if (!removed.includes(id)) return;
  const problem = `${id} was removed from cluster ${clusterId}, which is at epoch ${epoch} now`;
  const hint = "an id is used once: start it under another one, with an empty directory";
  throw new SettingsError("id", id, problem, hint);
}

/**
 * A layout that names this node. Rejects with StoppedWaiting, or with a SettingsError when it never
 * will.
 */
export async function joinCluster(deps: JoinDeps): Promise<Layout> {
  const { settings, signal, onEvent, bootstrap } = deps;
  const { id, clusterId } = settings;
  let lastReason = "";
  for (;;) {
    const result = await pollSeeds(deps);
    if (signal?.aborted === true) throw new StartupAbortedError("stopped while it waited");
    const { layout } = result;
    const known = layout?.node(id);
    if (known !== undefined) {
      bootstrap?.markStarting();
      await rejectDuplicateId(deps, known);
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
          ? await requestJoin(deps, result.endpoint!, layout)
          : `${id} is no member of cluster ${clusterId} yet: ` +
            `gramme layout apply --add ${formatMemberArgument(localMember(deps))}`;
    if (reason !== "" && reason !== lastReason) onEvent?.({ kind: "join-waiting", reason });
    lastReason = reason;
    await waitForNextPoll(signal);
  }
}

/**
 * Of two nodes with one id the younger boot counts, and the other ends: who comes without rows must
 * not be taken for a member that serves.
 */
async function rejectDuplicateId(deps: JoinDeps, { id, address }: LayoutNode): Promise<void> {
  const endpoint = parseAddress(address);
  if ("problem" in endpoint || address === deps.address) return;
  const response = await sendQuery(
    deps,
    LAYOUT_QUERY,
    endpoint,
    deps.settings.limits.handshakeTimeoutMs,
    id,
  );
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

async function pollSeeds(deps: JoinDeps): Promise<SeedPollResult> {
  const { settings, resolver, bootstrap } = deps;
  bootstrap?.resetPeers();
  const problems: string[] = [];
  const codes: (string | undefined)[] = [];
  let latest: { readonly layout: Layout; readonly endpoint: Address } | undefined = undefined;
  let isBootstrapped = false;
  for (const seedText of settings.join) {
    const seed = parseSeed(seedText);
    if ("problem" in seed) continue;
    const endpoints = await resolveSeed(seed, resolver, Math.random).catch((error: unknown) => {
      problems.push(error instanceof Error ? error.message : String(error));
      return [];
    });
    for (const endpoint of endpoints) {
      if (bootstrap !== undefined) {
        const status = await sendQuery(
          deps,
          STATUS_QUERY,
          endpoint,
          settings.limits.handshakeTimeoutMs,
        );
        if ("response" in status && bootstrap.recordStatus(status.response)) {
          codes.push(undefined);
          continue;
        }
        isBootstrapped ||= "response" in status || status.code === "BUSY";
      }
      const response = await sendQuery(
        deps,
        LAYOUT_QUERY,
        endpoint,
        settings.limits.handshakeTimeoutMs,
      );
      if ("problem" in response) {
        problems.push(`${endpoint.host}:${endpoint.port}: ${response.problem}`);
        codes.push(response.code);
      } else if (latest === undefined || response.response.epoch > latest.layout.epoch) {
        latest = { layout: response.response, endpoint };
      }
    }
  }
  return {
    layout: latest?.layout,
    endpoint: latest?.endpoint,
    problem: problems.slice(0, REPORTED_PROBLEMS_MAX).join("; "),
    isWrongCluster: codes.length > 0 && codes.every((code) => code === "WRONG_CLUSTER"),
    isBootstrapped: isBootstrapped || latest !== undefined,
  };
}

/** Why it still waits; empty when it was added. */
async function requestJoin(deps: JoinDeps, endpoint: Address, layout: Layout): Promise<string> {
  const goal = targetLayoutOf(layout);
  const nodes = [...goal.nodes, localMember(deps)];
  const { epoch: baseEpoch, clusterId } = layout;
  // Whoever comes leaves no key with fewer owners, and no zone with more of them.
  const command = { kind: "change", baseEpoch, goal: { ...goal, nodes, isForced: true } } as const;
  if (layout.change !== undefined) {
    return `it asks to be added when the change that cluster ${clusterId} is in has ended`;
  }
  const response = await sendQuery(deps, layoutCommandQuery(command), endpoint, COMMAND_TIMEOUT_MS);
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

/** Recalled when the start is stopped: nobody waits for whoever is silent. */
async function sendQuery<Response>(
  { socketEnv, settings, signal }: JoinDeps,
  query: NodeQuery<Response>,
  endpoint: Address,
  timeoutMs: number,
  node?: NodeId,
): Promise<QueryResult<Response>> {
  const { clusterId } = settings;
  const target = node === undefined ? {} : { node };
  const request = new OneShotRequest(query, endpoint, {
    socketEnv,
    clusterId,
    timeoutMs,
    ...target,
  });
  const cancel = (): void => request.cancel("stopped while it waited");
  signal?.addEventListener("abort", cancel);
  if (signal?.aborted === true) cancel();
  const response = await request.result;
  signal?.removeEventListener("abort", cancel);
  return response;
}

function localMember({ settings, address }: JoinDeps): LayoutNode {
  const { id, weight, zone } = settings.members.find((member) => member.id === settings.id)!;
  return { id, address, weight, zone };
}

/** As `--add` and `--peers` have it. */
function formatMemberArgument({ id, address, weight, zone }: LayoutNode): string {
  return `${id}=${address}${zone === "" ? "" : `@${zone}`}${weight === 1 ? "" : `*${weight}`}`;
}

function waitForNextPoll(signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, POLL_INTERVAL_MS);
    signal?.addEventListener("abort", end);
    if (signal?.aborted === true) end();
  });
}
