/** What keeps the identity of a node with its rows, as its host needs it: `NodeStorage`. */
import type { NodeId } from "../../core/model/ring/node-id.ts";

export interface IdentityKeeper {
  /** Called at the end of every turn. */
  tend(): void;
  /** Where a member was met: for the next start. */
  remember(member: NodeId, address: string): void;
  /**
   * After the engine was closed. Clean is a stop after which nothing is known to this process
   * alone; sums of the rows as they were closed may be kept for the next start.
   */
  close(isClean: boolean, trees: Uint8Array | undefined): Promise<void>;
}
