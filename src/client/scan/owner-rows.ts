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
import type { CopyQuestion, RowsTold } from "../../core/wire/copy-codec.ts";
import type { PatientCalls } from "./patient-calls.ts";

export interface RowReading {
  /** The question for the next slice. */
  readonly ask: (epoch: number, position: Uint8Array) => CopyQuestion;
  /** The next is asked for when it resolves. After a restart slices come again. */
  readonly take: (told: RowsTold) => void | Promise<void>;
}

/** Why a node was not read to its end. */
export interface Unread {
  readonly problem: string;
  /** It has not said anything; else it has refused. */
  readonly isSilent: boolean;
}

/** A node that restarts while it is read forgets where it was: so often it may. */
const BEGINNINGS_MAX = 8;
/** So often a partition may take a step to other owners while it is read. */
export const MOVES_MAX = 8;
export const MOVED_AGAIN_MS = 100;

/** Nothing when it was read to its end. */
export async function readOwner(
  calls: PatientCalls,
  owner: NodeId,
  { ask, take }: RowReading,
): Promise<Unread | undefined> {
  let position = EMPTY_BYTES;
  let moves = 0;
  for (let beginnings = 1; ;) {
    const answer = await calls.ask(owner, ask(calls.door.layout().epoch, position));
    if (answer.kind === "unanswered") return { problem: answer.problem, isSilent: true };
    if (answer.kind === "copy-refused") {
      if (answer.reason === "stale-epoch" && moves++ < MOVES_MAX) {
        // The layout that it goes by is on its way.
        await sleep(MOVED_AGAIN_MS);
      } else if (answer.reason === "unknown-position" && beginnings++ <= BEGINNINGS_MAX) {
        position = EMPTY_BYTES;
      } else {
        return { problem: `${owner} refuses: ${answer.reason}`, isSilent: false };
      }
      continue;
    }
    if (answer.kind !== "rows-told") {
      return { problem: `${owner} answers with ${answer.kind}`, isSilent: false };
    }
    await take(answer);
    position = answer.next;
    if (position.length === 0) return undefined;
  }
}
