/** The way to the rows of each node as it stores them: a client, or a node in this process. */
import type { DoorFailed } from "../../core/retry/door-outcome.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CopyAnswer, CopyQuestion } from "../../core/wire/copy-codec.ts";

export interface RowDoor {
  layout(): Layout;
  copy(node: NodeId, question: CopyQuestion, timeoutMs: number): Promise<CopyAnswer | DoorFailed>;
}
