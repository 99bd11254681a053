/**
 * Changes the settings of buckets, for the client API, the gateways and the CLI.
 *
 *     bucket.change ─▶ layout.await
 *        ▲    └─ it needs a move ────▶ bucket.await ─┐
 *        └───────────────────────────────────────────┘
 *
 * `layout.await` makes a change visible through every reachable node before the call returns.
 */
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import type {
  BucketSettings,
  BucketSettingsChange,
  MoveFailure,
} from "../../core/model/ring/catalogue.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import type { AdminMethod, AdminParams, AdminResult } from "../../net/admin-methods.ts";
import { GrammeError, kindMismatch } from "../request/gramme-error.ts";

/** Calls admin methods on the members of a cluster. */
export interface AdminBackend {
  layout(): Layout;
  /** Uses any node if `node` is undefined. Rejects with FORBIDDEN if the token lacks the grant. */
  admin<Method extends AdminMethod>(
    node: NodeId | undefined,
    method: Method,
    params: AdminParams<Method>,
    timeoutMs: number,
    /** The client for which a gateway calls its own node. */
    client?: RequestClient,
  ): Promise<AdminResult<Method> | CallFailure>;
}

type MoveEnd = Extract<AdminResult<"bucket.await">, { kind: "moved" | "canceled" }>;

/** Longer than the node's own attempts to get the change agreed. */
const CHANGE_TIMEOUT_MS = 10_000;
const ADOPTION_TIMEOUT_MS = 1_000;
const POLL_TIMEOUT_MS = 3_000;
const FAILED_POLLS_MAX = 4;

const MOVE_PROBLEMS: Record<MoveFailure["reason"], [GrammeError["code"], string, hint: string]> = {
  down: ["QUORUM_NOT_MET", "is down", "Restart, reconnect or remove that member"],
  full: ["OVERLOADED", "has no space for a copy of its keys", "Give that member more space"],
  damaged: ["DAMAGED", "has damaged rows", "Follow the advice of gramme status"],
  slow: ["OVERLOADED", "could not keep up", "Check gramme status, or write less to the bucket"],
  "has-keys": ["CONFLICT", "has keys of it during a layout change", "Wait for that to end"],
};

export class CatalogueClient {
  readonly #backend: AdminBackend;

  constructor(backend: AdminBackend) {
    this.#backend = backend;
  }

  /** Returns the bucket's new settings. Repeating a change is safe. */
  change(
    bucket: string,
    change: BucketSettingsChange,
    client?: RequestClient,
    onProgress?: (share: number) => void,
  ): Promise<BucketSettings> {
    return this.#change({ bucket, change }, client, onProgress);
  }

  /**
   * Gives a bucket the settings that a handle states. It fails with `KIND_MISMATCH` if the bucket
   * has other settings or live keys. If it has these settings already, this does nothing and needs
   * no grant.
   */
  async declare(bucket: string, settings: BucketSettings): Promise<BucketSettings> {
    const check = (): void => {
      const problem = this.#backend.layout().catalogue.checkDeclaration(bucket, settings);
      if (problem !== undefined) throw refusedDeclaration(problem);
    };
    check();
    return this.#change({ bucket, change: settings, ifEmpty: true }).catch((error: unknown) => {
      // Another client may have declared the bucket first.
      check();
      throw error;
    });
  }

  async #change(
    input: AdminParams<"bucket.change">,
    client?: RequestClient,
    onProgress?: (share: number) => void,
  ): Promise<BucketSettings> {
    const { checkAdminParams } = await import("../../net/admin-methods.ts");
    const checked = checkAdminParams("bucket.change", input);
    if ("problem" in checked) throw invalid(checked.problem.replace(/^change\./, ""));
    const { params } = checked;
    const { bucket, change } = params;
    const { catalogue } = this.#backend.layout();
    const { kind = catalogue.kindOf(bucket), indexes } = change;
    if (kind === "dynamo" && Object.values(indexes ?? {}).some((each) => each?.unique === true)) {
      throw kindMismatch(bucket, "a unique index");
    }
    const planned = catalogue.with(bucket, change);
    if ("problem" in planned) throw invalid(planned.problem);
    let result = await this.#agree("bucket.change", params, client);
    while (result.kind === "moving") {
      const end = await this.#awaitMove(bucket, result.epoch, onProgress);
      if (end.kind === "canceled") {
        const hasKeys = params.ifEmpty === true && end.failure?.reason === "has-keys";
        throw hasKeys
          ? refusedDeclaration(`bucket ${bucket} has keys`)
          : canceled(bucket, end.failure);
      }
      await this.#awaitAdoption(end.epoch);
      onProgress?.(1);
      result = await this.#agree("bucket.change", params, client);
    }
    const layout = this.#backend.layout();
    return { ...(layout.epoch >= result.epoch ? layout.catalogue : planned).get(bucket) };
  }

  /** Sets `Catalogue.keyspaceEvents`. */
  async changeKeyspaceEvents(flags: string, client: RequestClient): Promise<void> {
    await this.#agree("keyspace-events.change", { flags }, client);
  }

  /** Waits until any member has seen the cluster finish or cancel the move. */
  async #awaitMove(
    bucket: string,
    epoch: number,
    onProgress: ((share: number) => void) | undefined,
  ): Promise<MoveEnd> {
    const backend = this.#backend;
    for (let failures = 0; failures < FAILED_POLLS_MAX;) {
      const shares: number[] = [];
      const end = await new Promise<MoveEnd | undefined>((resolve, reject) => {
        const polls = backend.layout().nodes.map(async ({ id }) => {
          const state = await backend.admin(id, "bucket.await", { bucket, epoch }, POLL_TIMEOUT_MS);
          if (state.kind === "moved" || state.kind === "canceled") resolve(state);
          if (state.kind === "moving") shares.push(state.share);
        });
        Promise.all(polls).then(() => resolve(undefined), reject);
      });
      if (end !== undefined) return end;
      failures = shares.length === 0 ? failures + 1 : 0;
      if (failures === 0) onProgress?.(Math.min(...shares));
    }
    throw toError({ kind: "unknown" });
  }

  /** Returns once the reachable members have adopted the change. */
  async #agree<Method extends "bucket.change" | "keyspace-events.change">(
    method: Method,
    params: AdminParams<Method>,
    client: RequestClient | undefined,
  ): Promise<{ readonly kind: string; readonly epoch: number }> {
    const backend = this.#backend;
    const result: AdminResult<"bucket.change"> | CallFailure = await backend.admin(
      undefined,
      method,
      params,
      CHANGE_TIMEOUT_MS,
      client,
    );
    if (!("epoch" in result) || result.kind === "outdated") throw toError(result);
    if (result.kind === "agreed") await this.#awaitAdoption(result.epoch);
    return result;
  }

  async #awaitAdoption(epoch: number): Promise<void> {
    const backend = this.#backend;
    await Promise.all(
      backend.layout().nodes.map(({ id }) => {
        return backend.admin(id, "layout.await", { epoch }, ADOPTION_TIMEOUT_MS);
      }),
    );
  }
}

function canceled(bucket: string, failure: MoveFailure | undefined): GrammeError {
  const unchanged = `bucket ${bucket} is unchanged: its move was canceled`;
  if (failure === undefined) {
    const problem = `${unchanged} by a layout change, or by another change of its settings`;
    return new GrammeError("CONFLICT", problem, { retryable: true, hint: "Repeat the change" });
  }
  const [code, problem, advice] = MOVE_PROBLEMS[failure.reason];
  const details = { retryable: true, hint: `${advice}, then repeat the change` };
  return new GrammeError(code, `${unchanged}, because ${failure.node} ${problem}`, details);
}

function toError(
  result: Exclude<LayoutCommandResult, { kind: "agreed" }> | CallFailure,
): GrammeError {
  const retry = { retryable: true, hint: "Repeat the change, which is safe" };
  switch (result.kind) {
    case "rejected":
      return invalid(result.problem);
    case "outdated":
      return new GrammeError("CONFLICT", "other layout changes were agreed first", retry);
    case "unavailable": {
      const { needed, got } = result;
      const problem = `bucket settings need ${needed} layout voters, but only ${got} are reachable`;
      const hint = "Restart or reconnect the unavailable members, then retry";
      return new GrammeError("QUORUM_NOT_MET", problem, { needed, got, retryable: true, hint });
    }
    case "unknown":
      return new GrammeError("OUTCOME_UNKNOWN", "the change was proposed but not confirmed", retry);
    case "failed":
      return new GrammeError("OUTCOME_UNKNOWN", result.detail, retry);
  }
}

function refusedDeclaration(problem: string): GrammeError {
  const hint = "Change its settings explicitly, with gramme bucket set";
  return new GrammeError("KIND_MISMATCH", problem, { hint });
}

function invalid(problem: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem);
}
