/**
 * Sends the bulk requests of a backup or a restore, which want every replica. Each request is
 * retried until its deadline. A node that misses one is left behind until it responds again.
 */
import { CallRetries } from "../../client/request/call-retries.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import type { BulkRequestBody, BulkResponse } from "../../core/wire/bulk-codec.ts";

export class EveryReplica<Rows extends RowBackend = RowBackend> implements RowBackend {
  readonly backend: Rows;
  /** The latest reason why each node was left behind. The node may have responded since. */
  readonly problems: Map<NodeId, string> = new Map();
  readonly #timeoutMs: number;
  readonly #leftBehind: Set<NodeId> = new Set();

  constructor(backend: Rows, timeoutMs: number) {
    this.backend = backend;
    this.#timeoutMs = timeoutMs;
  }

  layout(): Layout {
    return this.backend.layout();
  }

  async copy(node: NodeId, request: BulkRequestBody): Promise<BulkResponse | CallFailure> {
    const timeoutMs = this.#timeoutMs;
    // A busy node is alive, so it gets the default deadline, which is longer.
    const [whileBusy, whileDown] = [new CallRetries({}), new CallRetries({}, { timeoutMs })];
    for (;;) {
      const isLeft = this.#leftBehind.has(node);
      const response = await this.backend.copy(node, request, isLeft ? undefined : timeoutMs);
      const isBusy = response.kind === "bulk-rejected" && response.reason === "busy";
      if (response.kind !== "failed" && !isBusy) {
        this.#leftBehind.delete(node);
        return response;
      }
      const failure = response.kind === "failed" ? response : unavailable(`${node} is busy`);
      if (failure.isFinal === true) return failure;
      if (!isLeft && (await (isBusy ? whileBusy : whileDown).wait())) continue;
      this.#leftBehind.add(node);
      this.problems.set(node, failure.detail);
      return failure;
    }
  }

  /**
   * Sends a request that may exceed the node's frame limit. That closes the connection of a healthy
   * node, so the request is sent once, and no other request may be pending there.
   */
  async copyLarge(
    node: NodeId,
    request: BulkRequestBody,
    label: string,
  ): Promise<BulkResponse | CallFailure> {
    const response = await this.backend.copy(node, request, this.#timeoutMs);
    if (response.kind === "bulk-rejected" && response.reason === "busy") {
      return this.copy(node, request);
    }
    if (response.kind === "failed") this.problems.set(node, `${label}: ${response.detail}`);
    return response;
  }
}
