/**
 * Changes the settings of buckets, for the client API, the gateways and the CLI.
 *
 *     bucket.change ─▶ layout.await
 *        ▲    └─ it needs a move ────▶ bucket.await ─┐
 *        └───────────────────────────────────────────┘
 *
 * `layout.await` makes a change visible through every reachable node before the call returns.
 *
 * A node that was left behind may still run its request much later. Each request therefore has an
 * epoch from before the end of its call, and cannot undo a change that was agreed after that.
 */
import type { LayoutCommandResult } from "../../core/cluster/rebalance/admin.ts";
import type {
  BucketSettings,
  BucketSettingsChange,
  MoveFailure,
} from "../../core/model/buckets/catalogue.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { SILENCE_MS } from "../../core/retry/retries.ts";
import type { AdminMethod, AdminParams, AdminResult } from "../../net/admin-methods.ts";
import { awaitNodes, CallRetries, unlessClosed } from "../request/call-retries.ts";
import { type ErrorCode, GrammeError, kindMismatch } from "../request/gramme-error.ts";

/** Calls admin methods on the members of a cluster. */
export interface AdminBackend {
  layout(): Layout;
  /** Like `RowBackend.copy`, and uses any node if `node` is undefined. */
  admin<Method extends AdminMethod>(
    node: NodeId | undefined,
    method: Method,
    params: AdminParams<Method>,
    timeoutMs?: number,
    /** The client for which a gateway calls its own node. */
    client?: RequestClient,
  ): Promise<AdminResult<Method> | CallFailure>;
}

type MoveEnd = Extract<AdminResult<"bucket.await">, { kind: "moved" | "canceled" }>;

type ChangeResult = AdminResult<"bucket.change"> | CallFailure;
type Agreed = Extract<ChangeResult, { kind: "agreed" | "unchanged" | "moving" }>;

const MOVE_PROBLEMS: Record<MoveFailure["reason"], [ErrorCode, string, remedy: string]> = {
  down: [
    "QUORUM_NOT_MET",
    "is down, and the move needs every member",
    "Restart, reconnect or remove that member",
  ],
  full: ["OVERLOADED", "has no space for a copy of its keys", "Give that member more space"],
  damaged: ["DAMAGED", "has damaged rows", "Follow the advice of gramme status"],
  slow: ["OVERLOADED", "could not keep up", "Check gramme status, or write less to the bucket"],
  "has-keys": ["CONFLICT", "has keys of it during a layout change", "Wait for that to end"],
};

export class CatalogueClient {
  readonly #backend: AdminBackend;
  /** The member that has served the last change. Undefined stands for any node. */
  #proposer: NodeId | undefined = undefined;
  /** How long that took. In a slow cluster, further proposals would only compete with the first. */
  #proposalMs = 0;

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

  /** Like `change`, but fails with `CONFLICT` if the settings have changed since this epoch. */
  changeAsOf(baseEpoch: number, bucket: string, change: BucketSettingsChange): Promise<unknown> {
    return this.#change({ bucket, change, baseEpoch });
  }

  /**
   * Gives a bucket the settings that a handle states. It fails with `KIND_MISMATCH` if the bucket
   * has other settings or live keys. If it has these settings already, this does nothing and needs
   * no grant.
   */
  async declare(
    bucket: string,
    settings: BucketSettings,
    client?: RequestClient,
  ): Promise<BucketSettings> {
    const check = (): void => {
      const problem = this.#backend.layout().catalogue.checkDeclaration(bucket, settings);
      if (problem !== undefined) throw refusedDeclaration(problem);
    };
    check();
    for (const retries = new CallRetries(this.#backend); ;) {
      try {
        return await this.#change({ bucket, change: settings, ifEmpty: true }, client);
      } catch (error) {
        // Another client may have declared the bucket first.
        check();
        // A node runs only a few declarations of a token at once.
        if (!GrammeError.is(error, "OVERLOADED") || !(await retries.wait())) throw error;
      }
    }
  }

  async #change(
    input: AdminParams<"bucket.change">,
    client?: RequestClient,
    onProgress?: (share: number) => void,
  ): Promise<BucketSettings> {
    const backend = this.#backend;
    // A declaration must have the epoch at which its caller has looked for an earlier failure.
    let baseEpoch = backend.layout().epoch;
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
    for (
      let retries = new CallRetries(backend);
      ;
      baseEpoch = Math.max(baseEpoch, backend.layout().epoch)
    ) {
      const result = await this.#propose({ baseEpoch, ...params }, client);
      if ("epoch" in result) baseEpoch = Math.max(baseEpoch, result.epoch);
      if (!isAgreed(result)) {
        const isOvertaken = result.kind === "outdated" && params.baseEpoch !== undefined;
        const isFinal = result.kind === "rejected" || isOvertaken;
        if (isFinal || !(await retries.wait())) throw toError(result);
      } else if (result.kind === "moving") {
        const end = await this.#awaitMove(bucket, result.epoch, onProgress);
        if (end.kind === "canceled") {
          if (params.ifEmpty === true && end.failure?.reason === "has-keys") {
            throw refusedDeclaration(`bucket ${bucket} has keys`);
          }
          // A repetition must not undo the cancellation by another change of the settings.
          const mayPass =
            params.ifEmpty ?? (end.failure?.reason === "down" || !!backend.layout().change);
          if (mayPass && (await retries.wait())) continue;
          throw canceled(bucket, end.failure);
        }
        await this.#awaitAdoption((baseEpoch = Math.max(baseEpoch, end.epoch)));
        onProgress?.(1);
        retries = new CallRetries(backend);
      } else {
        if (result.kind === "agreed") await this.#awaitAdoption(result.epoch);
        const layout = backend.layout();
        return { ...(layout.epoch >= result.epoch ? layout.catalogue : planned).get(bucket) };
      }
    }
  }

  /** Sets `Catalogue.keyspaceEvents` through the node of a gateway. */
  async changeKeyspaceEvents(flags: string, client: RequestClient): Promise<void> {
    const backend = this.#backend;
    for (const retries = new CallRetries(backend); ;) {
      const result = unlessClosed(
        await backend.admin(undefined, "keyspace-events.change", { flags }, undefined, client),
      );
      if (result.kind === "agreed") return this.#awaitAdoption(result.epoch);
      if (result.kind === "rejected" || !(await retries.wait())) throw toError(result);
    }
  }

  /**
   * Asks one node, and the next one as soon as that has failed or is late. A node that is cut off
   * from the voters is not silent. A gateway has only its own node, which records its client.
   */
  #propose(params: AdminParams<"bucket.change">, client?: RequestClient): Promise<ChangeResult> {
    const members = this.#backend.layout().nodes.map(({ id }) => id);
    const hasChoice = client === undefined && members.length > 1;
    const others = members.filter((id) => id !== this.#proposer).slice(-2);
    const unasked = hasChoice ? [this.#proposer, ...others.reverse()] : [undefined];
    let timer: NodeJS.Timeout | undefined;
    let [openCount, isDone] = [0, false];
    const lateMs = Math.max(SILENCE_MS, 2 * this.#proposalMs);
    return new Promise<ChangeResult>((resolve, reject) => {
      let failure: ChangeResult | undefined;
      const ask = async (node: NodeId | undefined): Promise<void> => {
        const sentAt = performance.now();
        openCount++;
        const result = await this.#backend.admin(node, "bucket.change", params, undefined, client);
        openCount--;
        if ("epoch" in unlessClosed(result) || result.kind === "rejected") {
          if (!isDone) [this.#proposer, this.#proposalMs] = [node, performance.now() - sentAt];
          return resolve(result);
        }
        // The response of a node says more than the lack of one.
        if (failure?.kind !== "unknown" && result.kind !== "failed") failure = result;
        if (unasked.length > 0 && !isDone) askNext();
        else if (openCount === 0) resolve(failure ?? result);
      };
      const askNext = (): void => {
        clearTimeout(timer);
        ask(unasked.shift()).catch(reject);
        if (unasked.length > 0) timer = setTimeout(askNext, lateMs);
      };
      askNext();
    }).finally(() => {
      clearTimeout(timer);
      isDone = true;
    });
  }

  /** Waits until any member has seen the cluster finish or cancel the move. */
  async #awaitMove(
    bucket: string,
    epoch: number,
    onProgress: ((share: number) => void) | undefined,
  ): Promise<MoveEnd> {
    const backend = this.#backend;
    for (let retries = new CallRetries(backend); ;) {
      const shares: number[] = [];
      const end = await new Promise<MoveEnd | undefined>((resolve, reject) => {
        const polls = backend.layout().nodes.map(async ({ id }) => {
          const state = unlessClosed(await backend.admin(id, "bucket.await", { bucket, epoch }));
          if (state.kind === "moved" || state.kind === "canceled") resolve(state);
          if (state.kind === "moving") shares.push(state.share);
        });
        Promise.all(polls).then(() => resolve(undefined), reject);
      });
      if (end !== undefined) return end;
      if (shares.length > 0) {
        onProgress?.(Math.min(...shares));
        retries = new CallRetries(backend);
      } else if (!(await retries.wait())) throw toError({ kind: "unknown" });
    }
  }

  #awaitAdoption(epoch: number): Promise<void> {
    const backend = this.#backend;
    const { nodes } = backend.layout();
    return awaitNodes(nodes.map(({ id }) => backend.admin(id, "layout.await", { epoch })));
  }
}

function isAgreed(result: ChangeResult): result is Agreed {
  return "epoch" in result && result.kind !== "outdated";
}

function canceled(bucket: string, failure: MoveFailure | undefined): GrammeError {
  const unchanged = `bucket ${bucket} is unchanged: its move was canceled`;
  if (failure === undefined) {
    const problem = `${unchanged} by a layout change, or by another change of its settings`;
    return new GrammeError("CONFLICT", problem, { retryable: true, remedy: "Repeat the change" });
  }
  const [code, problem, remedy] = MOVE_PROBLEMS[failure.reason];
  const details = { retryable: true, remedy: `${remedy}, then repeat the change` };
  return new GrammeError(code, `${unchanged}, because ${failure.node} ${problem}`, details);
}

function toError(
  result: Exclude<LayoutCommandResult, { kind: "agreed" }> | CallFailure,
): GrammeError {
  const retry = { retryable: true, remedy: "Repeat the change, which is safe" };
  switch (result.kind) {
    case "rejected":
      return invalid(result.problem);
    case "outdated":
      return new GrammeError("CONFLICT", "other layout changes were agreed first", retry);
    case "unavailable": {
      const { needed, got } = result;
      const problem = `bucket settings need ${needed} layout voters, but only ${got} are reachable`;
      const remedy = "Restart or reconnect the unavailable members, then retry";
      return new GrammeError("QUORUM_NOT_MET", problem, { needed, got, retryable: true, remedy });
    }
    case "unknown":
      return new GrammeError("OUTCOME_UNKNOWN", "the change was proposed but not confirmed", retry);
    case "failed":
      return new GrammeError("OUTCOME_UNKNOWN", result.detail, retry);
  }
}

function refusedDeclaration(problem: string): GrammeError {
  const remedy = "Change its settings explicitly, with gramme bucket set";
  return new GrammeError("KIND_MISMATCH", problem, { remedy });
}

function invalid(problem: string): GrammeError {
  return new GrammeError("INVALID_ARGUMENT", problem);
}
