/** The messages between the supervisor of `gramme start --workers` and its workers. */

export interface WorkerState {
  /** The reasons that this worker is not ready. */
  readonly reasons: readonly string[];
  /** True once its gateways have closed, after which it forwards no more requests. */
  readonly isDrained: boolean;
}

/** The supervisor sends this to all workers whenever it changes. */
export interface GroupState {
  readonly kind: "group";
  readonly workers: readonly WorkerState[];
  readonly isStopping: boolean;
}

/** The supervisor relays a `scrape` to all workers, and their `metrics` to the worker `to`. */
export type WorkerMessage =
  | GroupState
  | ({ readonly kind: "state" } & WorkerState)
  | { readonly kind: "scrape"; readonly id: number; readonly to: number }
  | {
      readonly kind: "metrics";
      readonly id: number;
      readonly to: number;
      readonly from: number;
      readonly text: string;
    };

export const STARTING: WorkerState = { reasons: ["starting"], isDrained: false };
