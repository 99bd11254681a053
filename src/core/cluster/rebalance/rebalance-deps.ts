/** The dependencies that refills, transfers and partition cleanup have in common. */
import type { Instant } from "../../base/instant.ts";
import type { WorkTimer } from "../../base/work-timer.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { DowntimeTracker } from "./replacement/downtime-tracker.ts";
import type { LayoutEvent } from "./events.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutMessage } from "./messages.ts";
import type { RowStore } from "./row-store.ts";
import type { SystemRows } from "./system-rows.ts";

/** A part of the rebalance module that has work at certain times. */
export interface TimedPart {
  readonly nextDeadline: Instant;
  advance(now: Instant): void;
}

/** The part updates its timer after each input that can make its next deadline earlier. */
export type PartTimer = Pick<WorkTimer, "start" | "update">;

export type CreateTimer = (part: TimedPart) => PartTimer;

export interface RebalanceDeps {
  readonly self: NodeId;
  readonly config: LayoutConfig;
  readonly rows: RowStore;
  readonly systemRows: SystemRows;
  readonly effects: Pick<Effects<never, LayoutEvent>, "emit">;
  readonly send: (to: NodeId, message: LayoutMessage) => void;
  readonly isUp: (peer: NodeId) => boolean;
  readonly downtime: DowntimeTracker;
  readonly createTimer: CreateTimer;
}
