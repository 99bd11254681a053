/** The documents of `/v1/dev`, through which the console controls the processes of `gramme dev`. */

export type DevNodeState = "starting" | "running" | "paused" | "stopped";

/** The ids of two nodes. A link has no direction. */
export type DevLink = readonly [string, string];

export interface DevProcess {
  readonly id: string;
  readonly state: DevNodeState;
  readonly pid?: number | undefined;
  /** The reason why the node could not start. */
  readonly problem?: string | undefined;
}

export interface DevView {
  readonly nodes: readonly DevProcess[];
  readonly cutLinks: readonly DevLink[];
  /** The requests of the running load to its linearizable bucket, as its client has seen them. */
  readonly load: {
    readonly bucket: string;
    readonly succeeded: number;
    readonly failed: number;
  } | null;
}

export type DevAction =
  | { readonly kind: "kill" | "pause" | "resume" | "restart" | "wipe"; readonly node: string }
  | { readonly kind: "cut"; readonly links: readonly DevLink[] }
  /** Without `links`, all links are healed. */
  | { readonly kind: "heal"; readonly links?: readonly DevLink[] }
  | { readonly kind: "add-node" | "start-load" | "stop-load" };
