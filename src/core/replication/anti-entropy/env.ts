/**
 * What both sides of an exchange need of their node.
 */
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
  /** Written in the last seconds: its record is probably on its way to other owners. */
  isRecent(now: Instant, key: Key): boolean;
  partitionOf(key: Key): number;
}
