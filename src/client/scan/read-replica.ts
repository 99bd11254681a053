/**
 * Reads one key from one node, or a listing slice by slice.
 *
 * A slice is the rows of one response. The position is an opaque token at which the node resumes.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type {
  BulkRequestBody,
  BulkResponse,
  BulkRowsResponse,
} from "../../core/wire/bulk-codec.ts";
import { sleep } from "../request/clock.ts";
import type { NoResponse, RetryingCalls } from "./retrying-calls.ts";

export interface RowReadPlan {
  /** Builds the request for the next slice. */
  readonly nextRequest: (epoch: number, position: Uint8Array) => BulkRequestBody;
  /** The next slice is requested after this resolves. */
  readonly onSlice: (slice: BulkRowsResponse) => void | Promise<void>;
  /** Ends the read after a slice, although the node has more rows. */
  readonly stopsAfter?: (slice: BulkRowsResponse) => boolean;
  readonly signal?: AbortSignal | undefined;
}

/** The reason why a node was not read completely. */
export interface ReadFailure {
  readonly problem: string;
  /** True if the node did not respond, and false if it rejected the request. */
  readonly isUnresponsive: boolean;
}

/** The number of layout changes that a read of one partition tolerates. */
export const MOVES_MAX = 8;
export const MOVE_RETRY_DELAY_MS = 100;

/** Returns undefined if the partition was read as far as the plan requires. */
export async function readReplica(
  calls: RetryingCalls,
  owner: NodeId,
  { nextRequest, onSlice, stopsAfter, signal }: RowReadPlan,
): Promise<ReadFailure | undefined> {
  let position = EMPTY_BYTES;
  const requestAt = (epoch: number): BulkRequestBody => nextRequest(epoch, position);
  for (;;) {
    const response = await sendToReplica(calls, owner, requestAt, signal);
    if (response.kind !== "rows-response") return failureOf(owner, response);
    await onSlice(response);
    position = response.next;
    if (position.length === 0 || stopsAfter?.(response) === true) return undefined;
  }
}

/** Sends a request with the epoch of the client's layout, and again if that is outdated. */
export async function sendToReplica(
  calls: RetryingCalls,
  owner: NodeId,
  requestAt: (epoch: number) => BulkRequestBody,
  signal: AbortSignal | undefined,
): Promise<BulkResponse | NoResponse> {
  for (let moves = 0; ; moves++) {
    const response = await calls.send(owner, requestAt(calls.backend.layout().epoch), signal);
    const isStale = response.kind === "bulk-rejected" && response.reason === "stale-epoch";
    if (!isStale || moves === MOVES_MAX) return response;
    // The client is already fetching the node's newer layout.
    await sleep(MOVE_RETRY_DELAY_MS);
  }
}

export function failureOf(owner: NodeId, response: BulkResponse | NoResponse): ReadFailure {
  if (response.kind === "no-response") return { problem: response.problem, isUnresponsive: true };
  const problem =
    response.kind === "bulk-rejected"
      ? `${owner} rejected the request: ${response.reason}`
      : `${owner} sent an unexpected ${response.kind}`;
  return { problem, isUnresponsive: false };
}

/** What one replica stores for a key: an encoded record. */
export type StoredCopy =
  | { readonly kind: "stored"; readonly bytes: Uint8Array }
  | { readonly kind: "absent" | "damaged" }
  | { readonly kind: "unavailable"; readonly problem: string };

/** Reads one replica's copy of a key, without a quorum and without read repair. */
export async function readCopy(calls: RetryingCalls, node: NodeId, key: Key): Promise<StoredCopy> {
  let copy: StoredCopy = { kind: "absent" };
  const failure = await readReplica(calls, node, {
    nextRequest: (epoch) => ({ kind: "record-request", epoch, key }),
    onSlice: ({ records: [found], damaged }) => {
      if (found !== undefined) copy = { kind: "stored", bytes: found.record };
      else if (damaged.length > 0) copy = { kind: "damaged" };
    },
  });
  return failure === undefined ? copy : { kind: "unavailable", problem: failure.problem };
}
