/**
 * Starts the anti-entropy rounds for `gramme repair` and follows their progress.
 *
 * The nodes run the rounds, so interrupting the command does not stop them. Following ends when
 * every pair is verified, or is blocked by an unreachable node or by corrupt rows. A node that
 * restarts loses the request, so the request is sent again.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type NodeReply, queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { PairCounts, RepairReport } from "../../core/repair/anti-entropy/admin.ts";
import { pendingPairCount } from "../../core/repair/anti-entropy/admin.ts";
import type { LayoutNode } from "../../core/model/ring/layout.ts";
import { Progress } from "../shared/progress.ts";
import { formatCount } from "../shared/output.ts";

export interface RepairWatchOptions {
  readonly nodes: readonly LayoutNode[];
  readonly partition: number | undefined;
  readonly timeoutMs: number;
  /** Returns true once the user has interrupted or the wait limit has passed. */
  readonly isDone: () => boolean;
}

/** One node's progress since the repair was requested. */
export interface NodeRepairProgress {
  readonly node: LayoutNode;
  /** The reason why the last request to the node failed. Empty if it succeeded. */
  readonly reason: string;
  readonly requested: number;
  readonly remaining: PairCounts;
  readonly keysMoved: number;
  readonly keysUnchanged: number;
}

const POLL_INTERVAL_MS = 250;
/** The limit on time without progress. It is longer than the retry delay of a failed pair. */
const STALLED_MS = 60_000;
const BLOCKED_STATES: readonly string[] = ["down", "stuck"];

export class RepairRun {
  readonly #client: RemoteClient;
  readonly #watch: RepairWatchOptions;
  readonly #runs: Map<string, NodeRepairTracker> = new Map();
  #isStalled = false;

  static async start(client: RemoteClient, watch: RepairWatchOptions): Promise<RepairRun> {
    const run = new RepairRun(client, watch);
    for (const response of await run.#send("compare", watch.nodes)) {
      run.#runs.set(response.node.id, new NodeRepairTracker(response));
    }
    return run;
  }

  private constructor(client: RemoteClient, watch: RepairWatchOptions) {
    this.#client = client;
    this.#watch = watch;
  }

  get nodes(): readonly NodeRepairProgress[] {
    return [...this.#runs.values()];
  }

  get isStalled(): boolean {
    return this.#isStalled;
  }

  get requested(): number {
    return this.#sum(({ requested }) => requested);
  }

  get remaining(): number {
    return this.#sum(({ remainingCount }) => remainingCount);
  }

  get keysMoved(): number {
    return this.#sum(({ keysMoved }) => keysMoved);
  }

  get keysUnchanged(): number {
    return this.#sum(({ keysUnchanged }) => keysUnchanged);
  }

  /** Resolves when the repair has finished, is blocked or has stalled, or when `isDone` is true. */
  async follow(): Promise<void> {
    const progress = new Progress(this.requested, "pairs");
    let done = 0;
    let before = "";
    let progressedAt = performance.now();
    while (!this.#watch.isDone() && !this.#isEnded) {
      await sleep(POLL_INTERVAL_MS);
      await this.#poll();
      for (; done < this.requested - this.remaining; done++) progress.step(this.#extra);
      progress.update(this.#extra);
      const state = `${this.remaining} ${this.keysMoved} ${this.#isRefilling}`;
      if (state !== before || this.#isRefilling) progressedAt = performance.now();
      before = state;
      // A round of a large partition can take longer, and it ends by itself.
      const isComparing = this.nodes.some(({ remaining }) => "comparing" in remaining);
      this.#isStalled = !isComparing && performance.now() - progressedAt > STALLED_MS;
      if (this.#isStalled) break;
    }
    progress.end();
  }

  get #extra(): string {
    const listed = this.#sum(({ keysListed }) => keysListed);
    return `${formatCount(this.keysMoved, "key")} transferred, ${listed} listed`;
  }

  get #isEnded(): boolean {
    for (const { remaining } of this.#runs.values()) {
      for (const state of Object.keys(remaining)) if (!BLOCKED_STATES.includes(state)) return false;
    }
    return true;
  }

  /** A refill copies every row and can take arbitrarily long, so it is not a stall. */
  get #isRefilling(): boolean {
    return this.nodes.some(({ remaining }) => "refilling" in remaining);
  }

  async #poll(): Promise<void> {
    const requested = this.#watch.nodes.filter(({ id }) => this.#runs.get(id)!.isStarted);
    const restarted: LayoutNode[] = [];
    for (const response of await this.#send("status", requested)) {
      if (!this.#runs.get(response.node.id)!.onResponse(response)) restarted.push(response.node);
    }
    for (const response of await this.#send("compare", restarted)) {
      this.#runs.get(response.node.id)!.onRestarted(response);
    }
  }

  #send(
    kind: "status" | "compare",
    nodes: readonly LayoutNode[],
  ): Promise<readonly NodeReply<RepairReport>[]> {
    const { partition, timeoutMs } = this.#watch;
    return queryAllNodes(nodes, (id) =>
      this.#client.admin(id, `repair.${kind}`, { partition }, timeoutMs),
    );
  }

  #sum(of: (run: NodeRepairTracker) => number): number {
    let sum = 0;
    for (const run of this.#runs.values()) sum += of(run);
    return sum;
  }
}

class NodeRepairTracker implements NodeRepairProgress {
  readonly node: LayoutNode;
  readonly requested: number;
  reason: string;
  remaining: PairCounts;
  remainingCount: number;
  keysMoved = 0;
  keysUnchanged = 0;
  /** This count starts again if the node restarts. */
  keysListed = 0;
  /** The response to the latest compare request, which is the baseline for the counters. */
  #first: RepairReport | undefined;
  /** The counts from before the node's latest restart. */
  #movedBefore = 0;
  #unchangedBefore = 0;

  constructor({ node, report, reason }: NodeReply<RepairReport>) {
    this.node = node;
    this.reason = reason;
    this.#first = report;
    this.remaining = report?.pending ?? {};
    this.remainingCount = report === undefined ? 0 : pendingPairCount(report);
    this.requested = this.remainingCount;
  }

  /** False if the node did not respond to the initial request. */
  get isStarted(): boolean {
    return this.#first !== undefined;
  }

  /** Returns false if the node has restarted and lost the request. */
  onResponse({ report, reason }: NodeReply<RepairReport>): boolean {
    this.reason = reason;
    if (report === undefined) return true;
    const first = this.#first!;
    if (report.generation !== first.generation) return false;
    this.remaining = report.pending;
    this.remainingCount = Math.min(pendingPairCount(report), this.requested);
    const moved = Math.max(0, report.keysMoved - first.keysMoved);
    const unchanged = Math.max(0, report.keysUnchanged - first.keysUnchanged);
    this.keysListed = report.keysListed - first.keysListed;
    this.keysMoved = this.#movedBefore + moved;
    this.keysUnchanged = this.#unchangedBefore + unchanged;
    return true;
  }

  onRestarted(response: NodeReply<RepairReport>): void {
    this.reason = response.reason;
    if (response.report === undefined) return;
    this.#first = response.report;
    this.#movedBefore = this.keysMoved;
    this.#unchangedBefore = this.keysUnchanged;
    this.onResponse(response);
  }
}
