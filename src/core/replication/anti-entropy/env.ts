/** The node services that both sides of an anti-entropy round use. */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { KeyHasher } from "./key-hasher.ts";
import type { MerkleTree } from "./merkle-tree.ts";
import type { AntiEntropyConfig } from "./config.ts";
import type { AntiEntropyStore } from "./store.ts";

export interface AntiEntropyEnv {
  readonly hasher: KeyHasher;
  readonly store: AntiEntropyStore;
  readonly config: AntiEntropyConfig;
  tree(partition: number): MerkleTree | undefined;
  /** Whether the key was written in the last few seconds, so that it may still be replicating. */
  isRecent(now: Instant, key: Key): boolean;
  partitionOf(key: Key): number;
}
