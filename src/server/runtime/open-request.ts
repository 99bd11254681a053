/** Where the outcome of a request goes: to a connection, or to a function in this process. */
import type { Outcome } from "../../core/protocol/outcomes.ts";
import type { Operation } from "../../core/protocol/requests.ts";

export type Settle = (outcome: Outcome) => void;

/**
 * Who asked for somebody else: the number is the asker's own. Called while the node runs, so it
 * only records.
 */
export interface Asker {
  settle(askId: number, outcome: Outcome): void;
}

/**
 * A request that the node has and has not answered. Either an asker waits for it or a settle
 * function.
 */
export interface OpenRequest {
  readonly operation: Operation;
  readonly asker: Asker | undefined;
  readonly askId: number;
  readonly settle: Settle | undefined;
}
