/** State shared by the startup steps that wait for other nodes. See `start-node.ts`. */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { NodeListener } from "../transport/listener.ts";
import type { PollOptions } from "../transport/poll-members.ts";

export interface StartupContext extends PollOptions {
  readonly settings: ResolvedSettings;
  readonly listener: NodeListener;
  /** The address that this node advertises. */
  readonly address: string;
  /** The IP endpoints at which startup has found other nodes, or been called by them. */
  readonly endpoints: Set<string>;
  /** Emits an event while the node has no host. */
  readonly onEvent: (event: NodeEvent) => void;
  /** See `StartOptions`. */
  readonly joinBlocker: (() => string | undefined) | undefined;
  readonly removedIn: Layout | undefined;
  /** Aborts `signal`, so that the waiting step rejects with this error. */
  readonly abort: (error: unknown) => void;
}
