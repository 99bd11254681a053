/** The node services that both sides of an anti-entropy round use. */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import type { MerkleTree } from "../../storage/merkle-tree.ts";
import type { PushJob } from "../../stream/push.ts";
import type { Pushes } from "../../stream/pushes.ts";
import type { AntiEntropyConfig } from "./config.ts";
import type { AntiEntropyStore } from "./store.ts";

export interface AntiEntropyEnv {
  readonly store: AntiEntropyStore;
  readonly config: AntiEntropyConfig;
  readonly pushes: Pushes;
  readonly job: PushJob;
  /** Returns undefined while the partition is being refilled. */
  tree(partition: number): MerkleTree | undefined;
  /** Whether the key was written in the last few seconds, so that it may still be replicating. */
  isRecent(now: Instant, key: Key): boolean;
  partitionOf(key: Key): number;
}
