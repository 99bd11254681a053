/** The messages between the supervisor of `gramme start --processes` and its processes. */

export interface ProcessState {
  /** The reasons that this process is not ready. */
  readonly reasons: readonly string[];
  /** True once its gateways have closed, after which it forwards no more requests. */
  readonly isDrained: boolean;
  /** Set by process 0 once its pod must stop taking clients, because it is leaving the cluster. */
  readonly isLeaving?: boolean;
}

/** The supervisor sends this to all processes whenever it changes. */
export interface GroupState {
  readonly kind: "group";
  readonly processes: readonly ProcessState[];
  /** True once any process of the node has received a stop signal. */
  readonly isSignaled: boolean;
  readonly isStopping: boolean;
  /** The number of SIGHUPs so far. A process that was still loading sees them too. */
  readonly reloads: number;
}

/** The supervisor relays a `scrape` to all processes, and their `metrics` to the process `to`. */
export type SupervisorMessage =
  | GroupState
  | ({ readonly kind: "state" } & ProcessState)
  /** A process has received a stop signal or SIGHUP, which applies to the whole node. */
  | { readonly kind: "signaled" | "reload" }
  /** Process 0 has found that the signaled node may stop now. */
  | { readonly kind: "prepared" }
  | { readonly kind: "scrape"; readonly id: number; readonly to: number }
  | {
      readonly kind: "metrics";
      readonly id: number;
      readonly to: number;
      readonly from: number;
      readonly text: string;
    };

export const STARTING: ProcessState = { reasons: ["starting"], isDrained: false };
