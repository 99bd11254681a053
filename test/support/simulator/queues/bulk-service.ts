/**
 * Serves the listings, index requests and journal requests of simulated nodes, as
 * `BulkDataService` and `JournalService` do on a server.
 */
import { assert } from "#src/core/base/assert.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type {
  BulkRejectionReason,
  BulkRequestBody,
  BulkResponse,
} from "#src/core/wire/bulk-codec.ts";
import { endOfWait } from "#src/server/admin/journal-service.ts";
import { ListedPage, type ListingHost } from "#src/server/admin/listed-page.ts";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";

type KeysRequest = Extract<BulkRequestBody, { kind: "keys-request" }>;
type JournalRequest = Extract<BulkRequestBody, { kind: "journal-request" }>;

interface Waiting {
  readonly request: JournalRequest;
  readonly respond: (response: BulkResponse) => void;
  readonly until: number;
  /** No entry up to this time matches. */
  after: number;
}

const WAIT_MS = { max: 900, check: 100, afterWrite: 1, forLog: 5 };

const TURN_SLICES = 3;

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
    if (node.awaitsLayout || node.awaitsTime) return respond(rejected(node, "busy"));
    if (request.kind === "index-request") {
      const result = node.readIndex(request)!;
      const wallMs = Math.floor(node.clockMs);
      return respond({ kind: "index-response", id: 0, wallMs, ...result });
    }
    if (request.kind === "keys-request") return this.#list(node, request, respond);
    assert(request.kind === "journal-request", "a store has sent a {}", request.kind);
    if (!request.waits) return respond({ ...headerOf(node), ...node.readJournal(request)! });
    const waiting = { request, respond, until: this.#sim.now + WAIT_MS.max, after: request.after };
    if (!this.#tryRespond(node, waiting)) this.#waiting.get(node.id)!.add(waiting);
  }

  /** Each turn of a page is as short as on a slow machine, but takes no time. */
  #list(handle: NodeHandle, request: KeysRequest, respond: Waiting["respond"]): void {
    const page = handle.inspect((node, rows, now) => {
      const host: ListingHost = {
        id: handle.id,
        layout: () => node.layout,
        rows,
        subsystems: node.subsystems,
        wallMs: () => handle.clockMs,
        isSoleReplica: () => false,
      };
      return { node, listed: new ListedPage(now, host, { ...request, id: 0 }) };
    });
    const serve = (): void => {
      if (!handle.isUp) return;
      handle.inspect((node, _, now) => {
        if (node !== page.node) return;
        if (handle.isPaused || page.listed.isWaiting(now)) {
          return this.#sim.after(WAIT_MS.forLog, serve);
        }
        let slices = 0;
        const result = page.listed.read(now, () => ++slices > TURN_SLICES);
        if (result === undefined) return serve();
        respond(typeof result === "string" ? rejected(handle, result) : result);
      });
    };
    serve();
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
    waiting.respond({ ...headerOf(node), ...endOfWait(request, result, hasMore) });
    return true;
  }
}

function headerOf({ layoutEpoch }: NodeHandle) {
  return { kind: "journal-response", id: 0, epoch: layoutEpoch, grantedPrefix: "" } as const;
}

function rejected({ layoutEpoch }: NodeHandle, reason: BulkRejectionReason): BulkResponse {
  return { kind: "bulk-rejected", id: 0, reason, epoch: layoutEpoch };
}
