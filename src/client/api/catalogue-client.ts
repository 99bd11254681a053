/**
 * Changes the settings of buckets, for the client API, the gateways and the CLI.
 *
 *     bucket.change ─▶ layout.await
 *
 * `layout.await` makes a change visible through every reachable node before the call returns.
 */
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import type { BucketSettings, BucketSettingsChange } from "../../core/model/ring/catalogue.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import {
  type EmptyBucketProof,
  movesKeys,
  type PlacementSettings,
  placementSettingsOf,
} from "../../core/model/ring/unsharded.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import type { AdminMethod, AdminParams, AdminResult } from "../../net/admin-methods.ts";
import { GrammeError } from "../request/gramme-error.ts";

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

/** Longer than the node's own attempts to get the change agreed. */
const CHANGE_TIMEOUT_MS = 10_000;
const ADOPTION_TIMEOUT_MS = 1_000;
const PROBE_TIMEOUT_MS = 3_000;

export class CatalogueClient {
  readonly #backend: AdminBackend;

  constructor(backend: AdminBackend) {
    this.#backend = backend;
  }

  /** Returns the bucket's new settings. Repeating a change is safe. */
  async change(
    bucket: string,
    input: BucketSettingsChange,
    client?: RequestClient,
  ): Promise<BucketSettings> {
    const { checkAdminParams } = await import("../../net/admin-methods.ts");
    const checked = checkAdminParams("bucket.change", { bucket, change: input });
    if ("problem" in checked) throw invalid(checked.problem.replace(/^change\./, ""));
    const { catalogue } = this.#backend.layout();
    const planned = catalogue.with(bucket, checked.params.change);
    if ("problem" in planned) throw invalid(planned.problem);
    const [before = {}, after = {}] = [catalogue.get(bucket), planned.get(bucket)];
    const wanted = placementSettingsOf(planned, bucket);
    const epoch = movesKeys(catalogue, bucket, wanted)
      ? await this.#switch(checked.params, wanted, before, client)
      : await this.#agree("bucket.change", checked.params, client);
    const layout = this.#backend.layout();
    return { ...(layout.epoch >= epoch ? layout.catalogue.get(bucket) : after) };
  }

  /** Sets `Catalogue.keyspaceEvents`. */
  async changeKeyspaceEvents(flags: string, client: RequestClient): Promise<void> {
    await this.#agree("keyspace-events.change", { flags }, client);
  }

  /**
   * Applies a change that moves keys, with the steps that `core/model/ring/unsharded.ts` describes.
   * The first check keeps a bucket that has data from being closed at all.
   */
  async #switch(
    params: AdminParams<"bucket.change">,
    wanted: PlacementSettings,
    before: BucketSettings,
    client: RequestClient | undefined,
  ): Promise<number> {
    const { bucket } = params;
    const wasEmpty = await this.#proveEmpty(bucket, wanted, 0);
    if (wasEmpty === undefined) return this.#agree("bucket.change", params, client);
    const epoch = await this.#agree("bucket.close", { bucket, ...wanted }, client);
    try {
      const proof = await this.#proveEmpty(bucket, wanted, epoch);
      return await this.#agree("bucket.change", { ...params, proof }, client);
    } catch (error) {
      // If this fails too, the error of each refused write says how to open the bucket.
      const change = { sharded: before.sharded ?? null };
      await this.#agree("bucket.change", { bucket, change }, client).catch(() => undefined);
      throw error;
    }
  }

  /** Returns undefined if another client has made the same change meanwhile. */
  async #proveEmpty(
    bucket: string,
    wanted: PlacementSettings,
    epoch: number,
  ): Promise<EmptyBucketProof | undefined> {
    const backend = this.#backend;
    const members = backend.layout().nodes.map(({ id }) => id);
    const probes = await Promise.all(
      members.map((id) => backend.admin(id, "bucket.probe", { bucket, epoch }, PROBE_TIMEOUT_MS)),
    );
    const answers = probes.filter((probe) => probe.kind === "probed");
    const alike = answers.filter(({ sharded }) => sharded === wanted.sharded);
    if (alike.some(({ group }) => group === (wanted.group ?? group))) return undefined;
    if (answers.some(({ hasRows }) => hasRows)) {
      throw new GrammeError(
        "INVALID_ARGUMENT",
        `bucket ${bucket} has data, so ${alike.length > 0 ? "group" : "sharded"} cannot change`,
        {
          hint:
            "Declare a new bucket, and copy the keys with " +
            `gramme export -b ${bucket} - | gramme import -b NEW -`,
        },
      );
    }
    const silent = members.filter((_, at) => probes[at]!.kind !== "probed");
    if (silent.length === 0) {
      return { closedAt: Math.min(...answers.map(({ closedAt }) => closedAt)), members };
    }
    const problem = `changing sharded needs every member, but ${silent.join(", ")} did not reply`;
    const hint = "Restart, reconnect or remove the unavailable members, then retry";
    const counts = { needed: members.length, got: answers.length };
    throw new GrammeError("QUORUM_NOT_MET", problem, { ...counts, retryable: true, hint });
  }

  /** Returns the epoch of the change, once the reachable members have adopted it. */
  async #agree<Method extends "bucket.change" | "bucket.close" | "keyspace-events.change">(
    method: Method,
    params: AdminParams<Method>,
    client: RequestClient | undefined,
  ): Promise<number> {
    const backend = this.#backend;
    const result: AdminResult<"bucket.change"> | CallFailure = await backend.admin(
      undefined,
      method,
      params,
      CHANGE_TIMEOUT_MS,
      client,
    );
    if (result.kind === "unchanged") return result.epoch;
    if (result.kind !== "agreed") throw toError(result);
    const adoption = { epoch: result.epoch };
    await Promise.all(
      backend.layout().nodes.map(({ id }) => {
        return backend.admin(id, "layout.await", adoption, ADOPTION_TIMEOUT_MS);
      }),
    );
    return result.epoch;
  }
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

function invalid(problem: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem);
}
