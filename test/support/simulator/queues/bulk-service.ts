/**
 * Serves the index and journal requests of simulated nodes, as `BulkDataService` and
 * `JournalService` do on a server.
 */
import { assert } from "#src/core/base/assert.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { BulkRequestBody, BulkResponse } from "#src/core/wire/bulk-codec.ts";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

type JournalRequest = Extract<BulkRequestBody, { kind: "journal-request" }>;

interface Waiting {
  readonly request: JournalRequest;
  readonly respond: (response: BulkResponse) => void;
  readonly until: number;
  /** No entry up to this time matches. */
  after: number;
}

const WAIT_MS = { max: 900, check: 100, afterWrite: 1 };

export class BulkService {
  readonly #sim: Simulation;
  readonly #waiting = new Map<NodeId, Set<Waiting>>();
  /** The nodes that have written since their waiting requests were last checked. */
  readonly #written = new Set<NodeId>();

  constructor(sim: Simulation) {
    this.#sim = sim;
    for (const id of sim.nodes) this.#waiting.set(id, new Set());
    const onWrite = (id: NodeId): void => {
      if (this.#written.has(id) || this.#waiting.get(id)!.size === 0) return;
      this.#written.add(id);
      sim.after(WAIT_MS.afterWrite, () => this.#check(id));
    };
    const onCrash = (id: NodeId): void => this.#waiting.get(id)!.clear();
    sim.observe({ onPersist: onWrite, onMetadata: onWrite, onCrash, onRestart: onCrash });
    const checkAll = (): void => {
      for (const id of sim.nodes) this.#check(id);
      sim.after(WAIT_MS.check, checkAll);
    };
    checkAll();
  }

  /** The node must be running. */
  handle(node: NodeHandle, request: BulkRequestBody, respond: Waiting["respond"]): void {
    if (node.awaitsLayout || node.awaitsTime) return respond(busy(node));
    if (request.kind === "index-request") {
      const result = node.readIndex(request)!;
      const wallMs = Math.floor(node.clockMs);
      return respond({ kind: "index-response", id: 0, wallMs, ...result });
    }
    assert(request.kind === "journal-request", "a queue has sent a {}", request.kind);
    if (!request.waits) return respond({ ...headerOf(node), ...node.readJournal(request)! });
    const waiting = { request, respond, until: this.#sim.now + WAIT_MS.max, after: request.after };
    if (!this.#tryRespond(node, waiting)) this.#waiting.get(node.id)!.add(waiting);
  }

  #check(id: NodeId): void {
    const [node, all] = [this.#sim.node(id), this.#waiting.get(id)!];
    this.#written.delete(id);
    if (!node.isUp || node.isPaused) return;
    for (const waiting of all) if (this.#tryRespond(node, waiting)) all.delete(waiting);
  }

  #tryRespond(node: NodeHandle, waiting: Waiting): boolean {
    const { request, after, until } = waiting;
    const result = node.readJournal({ ...request, after, bytesMax: 1, consumer: "" })!;
    const hasMore = result.entries.length > 0 || result.hasMore || result.from > after;
    if (!hasMore && this.#sim.now < until) {
      waiting.after = result.upTo;
      return false;
    }
    const nothing = { from: request.after, upTo: request.after, entries: EMPTY_BYTES, hasMore };
    waiting.respond({ ...headerOf(node), ...result, ...nothing });
    return true;
  }
}

function headerOf({ layoutEpoch }: NodeHandle) {
  return { kind: "journal-response", id: 0, epoch: layoutEpoch, grantedPrefix: "" } as const;
}

function busy({ layoutEpoch }: NodeHandle): BulkResponse {
  return { kind: "bulk-rejected", id: 0, reason: "busy", epoch: layoutEpoch };
}
