/**
 * Reads one key from one node, or a listing slice by slice.
 *
 * A slice is the rows of one response. The position is an opaque token at which the node resumes.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type {
  BulkRequestBody,
  BulkResponse,
  BulkRowsResponse,
} from "../../core/wire/bulk-codec.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { CallRetries, type RetryOptions, unlessClosed } from "../request/call-retries.ts";
import type { RowBackend } from "./row-backend.ts";

/** With `timeoutMs`, a request waits this long for the node, even if that is silent. */
export interface ReplicaReadOptions extends RetryOptions {
  /** Whether the caller has gone on without this node. */
  readonly isLeft?: () => boolean;
}

export interface RowReadPlan extends ReplicaReadOptions {
  /** Builds the request for the next slice. */
  readonly nextRequest: (epoch: number, position: Uint8Array) => BulkRequestBody;
  /** The next slice is requested after this resolves. */
  readonly onSlice: (slice: BulkRowsResponse) => void | Promise<void>;
  /** Ends the read after a slice, although the node has more rows. */
  readonly stopsAfter?: (slice: BulkRowsResponse) => boolean;
}

/** The reason why a node was not read completely. */
export interface ReadFailure {
  readonly problem: string;
  /** Whether the node has a later layout. Otherwise it is unavailable, and others may stand in. */
  readonly isOutdated: boolean;
}

/** Returns undefined if the partition was read as far as the plan requires. */
export async function readReplica(
  rows: RowBackend,
  owner: NodeId,
  { nextRequest, onSlice, stopsAfter, ...options }: RowReadPlan,
): Promise<ReadFailure | undefined> {
  let position = EMPTY_BYTES;
  const requestAt = (epoch: number): BulkRequestBody => nextRequest(epoch, position);
  for (;;) {
    const response = await sendToReplica(rows, owner, requestAt, "rows-response", options);
    if ("problem" in response) return response;
    if (options.isLeft?.() === true) return undefined;
    await onSlice(response);
    position = response.next;
    if (stopsAfter?.(response) === true || position.length === 0) return undefined;
  }
}

/** Sends a request with the client's epoch, and again if that is outdated or the node is busy. */
export async function sendToReplica<Kind extends BulkResponse["kind"]>(
  rows: RowBackend,
  owner: NodeId,
  requestAt: (epoch: number) => BulkRequestBody,
  kind: Kind,
  options: ReplicaReadOptions,
): Promise<Extract<BulkResponse, { kind: Kind }> | ReadFailure> {
  for (const retries = new CallRetries(rows, options); ;) {
    const { epoch } = rows.layout();
    const response = unlessClosed(await rows.copy(owner, requestAt(epoch), options.timeoutMs));
    if (response.kind === kind) return response as Extract<BulkResponse, { kind: Kind }>;
    const failure = failureOf(owner, response, epoch);
    const reason = response.kind === "bulk-rejected" && response.reason;
    // The client is already fetching a later layout.
    const isPassing = reason === "busy" || (reason === "stale-epoch" && failure.isOutdated);
    if (!isPassing || options.isLeft?.() === true || !(await retries.wait())) return failure;
  }
}

function failureOf(
  owner: NodeId,
  response: BulkResponse | CallFailure,
  epoch: number,
): ReadFailure {
  if (response.kind !== "bulk-rejected") {
    const problem =
      response.kind === "failed" ? response.detail : `${owner} sent an unexpected ${response.kind}`;
    return { problem, isOutdated: false };
  }
  const { reason } = response;
  const isOutdated = response.epoch > epoch && (reason === "stale-epoch" || reason === "not-owner");
  return { problem: `${owner} rejected the request: ${reason}`, isOutdated };
}

/** What one replica stores for a key: an encoded record. */
export type StoredCopy =
  | { readonly kind: "stored"; readonly bytes: Uint8Array }
  | { readonly kind: "absent" | "damaged" }
  | { readonly kind: "unavailable"; readonly problem: string };

/** Reads one replica's copy of a key, without a quorum and without read repair. */
export async function readCopy(
  rows: RowBackend,
  node: NodeId,
  key: Key,
  timeoutMs: number,
): Promise<StoredCopy> {
  let copy: StoredCopy = { kind: "absent" };
  const failure = await readReplica(rows, node, {
    timeoutMs,
    nextRequest: (epoch) => ({ kind: "record-request", epoch, key }),
    onSlice: ({ records: [found], damaged }) => {
      if (found !== undefined) copy = { kind: "stored", bytes: found.record };
      else if (damaged.length > 0) copy = { kind: "damaged" };
    },
  });
  return failure === undefined ? copy : { kind: "unavailable", problem: failure.problem };
}
