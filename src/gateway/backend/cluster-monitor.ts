/**
 * Queries all members on behalf of a gateway. It connects to them as a client on first use, like
 * `gramme status`, so it reaches a member behind a cut link through another member.
 *
 * All callers share one recent result. The result is reused for longer in a larger cluster, so that
 * the CPU share of a polling console does not grow with the number of nodes or partitions. A new
 * layout epoch or an admin command discards the result.
 */
import { type LocalNodeRows, MemberRows } from "../../client/remote/member-rows.ts";
import { type NodeReply, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { type NodeId, nodeName, nodeOf } from "../../core/model/node-id.ts";
import type {
  ClusterView,
  EventEntry,
  EventFilter,
  EventsView,
} from "../../core/node/reports/cluster-view.ts";
import type { HistorySpan, HistoryView } from "../../core/node/reports/history.ts";
import { type PolledCluster, pollCluster } from "../../client/remote/poll-cluster.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import {
  type MemberTopReport,
  mergeTopReports,
  topParams,
  type TopReport,
} from "../../core/node/reports/top-report.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { AdminMethod, AdminParams, AdminResult } from "../../net/admin-methods.ts";
import { EVENTS_MAX } from "../../net/admin-rules.ts";
import { createAdminHandlers } from "../../server/admin/admin-handlers.ts";
import type { Host } from "../../server/runtime/host.ts";
import { mergeHistory } from "./merge-history.ts";

export interface MonitoredNode extends LocalNodeRows {
  readonly host: Host;
  status(): NodeStatus;
}

const TIMEOUT_MS = 1_000;
/** A member that no node is connected to is probably down, and must not delay every response. */
const DISCONNECTED_TIMEOUT_MS = 150;
/** Slightly less than the second after which a console polls again. */
const REUSE_MS_MIN = 800;
const REUSE_MS_PER_NODE = 100;
const REUSE_MS_PER_PARTITION = 0.5;
/** The number of events to fetch from all members together. */
const EVENTS_FETCHED = 5 * EVENTS_MAX;
/** Several nodes record the same event within this time. */
const SAME_EVENT_MS = 5_000;

export class ClusterMonitor {
  readonly #node: MonitoredNode;
  readonly #members: MemberRows;
  /** The members that any node was connected to in the last poll. */
  #connected: ReadonlySet<string> = new Set();
  readonly #poll = this.#shared(() => this.#fetchPoll());
  readonly #events = this.#shared((filter: EventFilter) => this.#fetchEvents(filter));
  readonly #history = this.#shared((span: HistorySpan, node?: string) =>
    this.#fetchHistory(span, node),
  );

  constructor(node: MonitoredNode) {
    this.#node = node;
    this.#members = new MemberRows(node);
  }

  async statuses(): Promise<readonly NodeStatus[]> {
    return (await this.#poll()).nodes.flatMap(({ report }) => report ?? []);
  }

  /** Returns the status of this node. With several processes, it comes from a recent poll. */
  async ownStatus(): Promise<NodeStatus> {
    const { host } = this.#node;
    if (!isMultiProcess(host)) return this.#node.status();
    const status = (await this.statuses()).find(({ id }) => id === nodeOf(host.id));
    if (status !== undefined) return status;
    throw new GrammeError("UNAVAILABLE", "a process of this node did not respond", {
      retryable: true,
    });
  }

  async work(): Promise<PolledCluster["work"]> {
    return (await this.#poll()).work;
  }

  async view(): Promise<ClusterView> {
    return (await this.#poll()).view;
  }

  /** Returns the events of all responding members, with the newest first. */
  events(filter: EventFilter): Promise<EventsView> {
    return this.#events(filter);
  }

  /** Returns the recent load of one node, or of all together. */
  history(span: HistorySpan, node: string | undefined): Promise<HistoryView> {
    return this.#history(span, node);
  }

  /** Returns the hot keys, large keys and slow requests of the cluster, or of one node. */
  async top(node: string | undefined, limit: number): Promise<TopReport> {
    const members = this.#node.host.layout().nodes.filter(({ id }) => {
      return node === undefined || nodeName(id) === nodeName(node);
    });
    if (members.length === 0) {
      throw new GrammeError("INVALID_ARGUMENT", `${node} is not a node of this cluster`);
    }
    const replies = await queryAllNodes<MemberTopReport>(members, (id) =>
      this.#members.admin(id, "top.report", topParams(limit), TIMEOUT_MS),
    );
    return mergeTopReports(replies, limit);
  }

  /** Runs an admin command on every member, including this node. */
  async commandAll<Method extends AdminMethod>(
    method: Method,
    params: AdminParams<Method>,
    client: RequestClient,
  ): Promise<readonly NodeReply<AdminResult<Method>>[]> {
    const replies = await this.#callAll(method, params, undefined, client);
    // A poll may have reached another member before the command did.
    this.#node.host.adminCommandCount++;
    return replies;
  }

  close(): Promise<void> {
    return this.#members.close();
  }

  #callAll<Method extends AdminMethod>(
    method: Method,
    params: AdminParams<Method>,
    members = this.#node.host.layout().nodes,
    client?: RequestClient,
  ): Promise<readonly NodeReply<AdminResult<Method>>[]> {
    const { host } = this.#node;
    return queryAllNodes<AdminResult<Method>>(members, async (id) => {
      if (id === host.id) return createAdminHandlers(host)[method](params, client);
      return this.#members.admin(id, method, params, this.#timeoutFor(id));
    });
  }

  #timeoutFor(id: NodeId): number {
    const isConnected = this.#node.host.isConnected(id) || this.#connected.has(id);
    return isConnected ? TIMEOUT_MS : DISCONNECTED_TIMEOUT_MS;
  }

  async #fetchPoll(): Promise<PolledCluster> {
    const [node, members] = [this.#node, this.#members];
    const polled = await pollCluster(node.layout(), nodeOf(node.host.id), {
      status: async (id) =>
        id === node.host.id ? node.status() : members.status(id, this.#timeoutFor(id)),
      work: (id) => members.admin(id, "work.status", {}, this.#timeoutFor(id)),
    });
    const peers = polled.members.flatMap((status) => status.peers);
    this.#connected = new Set(peers.flatMap(({ id, state }) => (state === "connected" ? id : [])));
    return polled;
  }

  async #fetchEvents(filter: EventFilter): Promise<EventsView> {
    const share = Math.ceil(EVENTS_FETCHED / this.#node.host.layout().nodes.length);
    const limit = Math.min(EVENTS_MAX, share);
    const replies = await this.#callAll("events.list", { ...filter, limit });
    const silent = replies.filter(({ report }) => report === undefined);
    return {
      events: mergeEvents(replies.map(({ report }) => report?.events ?? [])),
      kinds: [...new Set(replies.flatMap(({ report }) => report?.kinds ?? []))].sort(),
      unreachable: [...new Set(silent.map(({ node }) => nodeOf(node.id)))],
    };
  }

  async #fetchHistory(span: HistorySpan, only: string | undefined): Promise<HistoryView> {
    const { nodes } = this.#node.host.layout();
    const members = nodes.filter(({ id }) => only === undefined || nodeOf(id) === only);
    if (members.length === 0) {
      throw new GrammeError("INVALID_ARGUMENT", `the cluster has no node with the ID ${only}`, {
        remedy: "Use an ID that GET /v1/cluster lists",
      });
    }
    const now = Date.now();
    const replies = await this.#callAll("history.list", { span }, members);
    const readings = replies.map(({ node, report }) => ({
      id: node.id,
      readings: report?.readings,
    }));
    return mergeHistory(readings, span, now);
  }

  /** Returns a function whose calls with equal arguments share a running or recent query. */
  #shared<Args extends readonly unknown[], Result>(
    query: (...args: Args) => Promise<Result>,
  ): (...args: Args) => Promise<Result> {
    const recent = new Map<string, { result: Promise<Result>; expiresAt: number }>();
    return (...args) => {
      const now = performance.now();
      const { host } = this.#node;
      const { epoch, nodes, partitionCount } = host.layout();
      for (const [key, { expiresAt }] of recent) if (now >= expiresAt) recent.delete(key);
      const key = JSON.stringify([epoch, host.adminCommandCount, args]);
      const latest = recent.get(key);
      if (latest !== undefined) return latest.result;
      const reuseMs = nodes.length * REUSE_MS_PER_NODE + partitionCount * REUSE_MS_PER_PARTITION;
      const entry = { result: query(...args), expiresAt: Number.POSITIVE_INFINITY };
      const setExpiry = (): void => void (entry.expiresAt = now + Math.max(REUSE_MS_MIN, reuseMs));
      void entry.result.then(setExpiry, setExpiry);
      recent.set(key, entry);
      return entry.result;
    };
  }
}

export function isMultiProcess(host: Host): boolean {
  return (host.layout().processCounts.get(nodeOf(host.id)) ?? 1) > 1;
}

/** Merges logs, with the newest first. An event that several nodes recorded is kept once. */
export function mergeEvents(logs: readonly (readonly EventEntry[])[]): readonly EventEntry[] {
  const oldestFirst = logs
    .flatMap((log) => log.toReversed())
    .sort((one, other) => one.time - other.time);
  const seen = new Map<string, { readonly time: number; readonly nodes: Set<string> }>();
  const distinct = oldestFirst.filter(({ time, node, message }) => {
    const first = seen.get(message);
    const isCopy =
      first !== undefined && time < first.time + SAME_EVENT_MS && !first.nodes.has(node);
    if (isCopy) first.nodes.add(node);
    else seen.set(message, { time, nodes: new Set([node]) });
    return !isCopy;
  });
  return distinct.slice(-EVENTS_MAX).reverse();
}
