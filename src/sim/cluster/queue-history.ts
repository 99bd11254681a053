/** The requests for the lists on which workers block. */
import type { HistoryEntry } from "./history.ts";

export interface QueueEntry {
  readonly entry: HistoryEntry;
  /** The elements that the request pushes. Each is unique. */
  readonly pushed: readonly string[];
  /** The element that a worker has received. */
  received: string | undefined;
}
