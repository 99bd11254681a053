/** The state that the plans of one coordinator share. */
import type { CausalRecord } from "../model/causality/record.ts";
import type { Key } from "../model/keys/key.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import type { OpenKeys } from "./open-keys.ts";
import type { PlanQueues } from "./plan-queues.ts";
import type { Turns } from "./turns.ts";

/** The changes that wait in a commit log, as implemented by `PendingRows`. */
export interface PendingChanges {
  has(key: Key): boolean;
  hasChunks(key: Key): boolean;
  keys(): Iterable<Key>;
  joinedWith(key: Key, stored: CausalRecord): CausalRecord;
  changesOf(key: Key): readonly RowChange[];
}

export interface PlanEnv extends CoordinatorEnv {
  readonly pending: PendingChanges;
  readonly openKeys: OpenKeys;
  readonly programs: PlanQueues;
  readonly turns: Turns;
}
