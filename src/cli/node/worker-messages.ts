/** The messages between the supervisor of `gramme start --workers` and its workers. */

export interface WorkerState {
  /** The reasons that this worker is not ready. */
  readonly reasons: readonly string[];
  /** True once its gateways have closed, after which it forwards no more requests. */
  readonly isDrained: boolean;
  /** Set by worker 0 once its pod must stop taking clients, because it is leaving the cluster. */
  readonly isLeaving?: boolean;
}

/** The supervisor sends this to all workers whenever it changes. */
export interface GroupState {
  readonly kind: "group";
  readonly workers: readonly WorkerState[];
  /** True once any process of the node has received a stop signal. */
  readonly isSignaled: boolean;
  readonly isStopping: boolean;
  /** The number of SIGHUPs so far. A worker that was still loading sees them too. */
  readonly reloads: number;
}

/** The supervisor relays a `scrape` to all workers, and their `metrics` to the worker `to`. */
export type WorkerMessage =
  | GroupState
  | ({ readonly kind: "state" } & WorkerState)
  /** A worker has received a stop signal or SIGHUP, which applies to the whole node. */
  | { readonly kind: "signaled" | "reload" }
  /** Worker 0 has found that the signaled node may stop now. */
  | { readonly kind: "prepared" }
  | { readonly kind: "scrape"; readonly id: number; readonly to: number }
  | {
      readonly kind: "metrics";
      readonly id: number;
      readonly to: number;
      readonly from: number;
      readonly text: string;
    };

export const STARTING: WorkerState = { reasons: ["starting"], isDrained: false };
