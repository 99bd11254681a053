/**
 * All that one node tells of a partition, slice by slice.
 *
 *     beginning ─▶ slice ─▶ slice ─▶ … ─▶ end
 *        ▲           │ it has restarted, and has forgotten where it was
 *        └───────────┘
 */
import { setTimeout as sleep } from "node:timers/promises";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BulkRequestBody, BulkRowsResponse } from "../../core/wire/bulk-codec.ts";
import type { RetryingCalls } from "./retrying-calls.ts";

export interface RowReadPlan {
  /** The question for the next slice. */
  readonly nextRequest: (epoch: number, position: Uint8Array) => BulkRequestBody;
  /** The next is asked for when it resolves. After a restart slices come again. */
  readonly onSlice: (slice: BulkRowsResponse) => void | Promise<void>;
}

/** Why a node was not read to its end. */
export interface ReadFailure {
  readonly problem: string;
  /** It has not said anything; else it has refused. */
  readonly isUnresponsive: boolean;
}

/** A node that restarts while it is read forgets where it was: so often it may. */
const RESTARTS_MAX = 8;
/** So often a partition may take a step to other owners while it is read. */
export const MOVES_MAX = 8;
export const MOVE_RETRY_DELAY_MS = 100;

/** Nothing when it was read to its end. */
export async function readReplica(
  calls: RetryingCalls,
  owner: NodeId,
  { nextRequest, onSlice }: RowReadPlan,
): Promise<ReadFailure | undefined> {
  let position = EMPTY_BYTES;
  let moves = 0;
  for (let restarts = 1; ;) {
    const response = await calls.send(owner, nextRequest(calls.backend.layout().epoch, position));
    if (response.kind === "no-response") return { problem: response.problem, isUnresponsive: true };
    if (response.kind === "bulk-rejected") {
      if (response.reason === "stale-epoch" && moves++ < MOVES_MAX) {
        // The layout that it goes by is on its way.
        await sleep(MOVE_RETRY_DELAY_MS);
      } else if (response.reason === "unknown-position" && restarts++ <= RESTARTS_MAX) {
        position = EMPTY_BYTES;
      } else {
        return { problem: `${owner} refuses: ${response.reason}`, isUnresponsive: false };
      }
      continue;
    }
    if (response.kind !== "rows-response") {
      return { problem: `${owner} answers with ${response.kind}`, isUnresponsive: false };
    }
    await onSlice(response);
    position = response.next;
    if (position.length === 0) return undefined;
  }
}
