/** Decides whether this node and its peers have the disk space and the memory for a write. */
import { bucketOf } from "../../core/model/keys/key.ts";
import { allGrouped } from "../../core/model/ring/groups.ts";
import { type NodeId, nodeOf } from "../../core/model/node-id.ts";
import type { Node } from "../../core/node/node.ts";
import type { Failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { DEVICE_FULL_BYTES } from "../../core/storage/disk.ts";
import type { Engine } from "../../core/storage/engine.ts";
import type { MemoryBudget } from "./memory-budget.ts";
import type { Shortage } from "../../core/node/condition.ts";
import { addsData, drainsQueue } from "../../core/protocol/adds-data.ts";
import { writtenItemsOf } from "../../core/protocol/atomic-batch.ts";

import type { IdentityStore } from "./host-deps.ts";

/** A node's rows include those of its indexes, journals and logs, so a half would be too much. */
const LARGE_GROUP_SHARE = 1 / 3;

interface FreeSpaceDeps {
  readonly engine: Engine;
  readonly identityStore: IdentityStore | undefined;
  readonly memory: MemoryBudget;
  readonly node: () => Pick<Node, "id" | "layout" | "checkSpace">;
  readonly fullPeers: () => ReadonlyMap<NodeId, Shortage>;
  readonly isStopped: () => boolean;
}

export class FreeSpace {
  readonly #deps: FreeSpaceDeps;
  /** Whether the file system had no space at the last check. The engine learns that by a write. */
  isDeviceFull = false;
  #deviceFreeBytes = Infinity;

  constructor(deps: FreeSpaceDeps) {
    this.#deps = deps;
  }

  /** Asks the file system, and updates `isDeviceFull`. */
  measure(): void {
    this.#deviceFreeBytes = this.#deps.identityStore?.measureSpace()?.freeBytes ?? Infinity;
    this.isDeviceFull = this.#deviceFreeBytes < DEVICE_FULL_BYTES;
  }

  /** See `NodeCondition.largeGroup`. A disk is short of space once the group could not double. */
  largeGroup(isMemoryLow: boolean): string {
    if (this.#deps.isStopped()) return "";
    const { engine, node } = this.#deps;
    const { bytes: allBytes } = engine.stats();
    const isShort = (bytes: number): boolean =>
      isMemoryLow || this.shortage !== null || bytes > this.#deviceFreeBytes;
    if (!isShort(allBytes)) return "";
    const { layout } = node();
    const sizes = new Map<string, number>();
    for (const partition of new Set(allGrouped(layout).map((each) => each.partition))) {
      for (const [name, { bytes }] of engine.keyspaces(partition)) {
        const group = layout.catalogue.groupOf(bucketOf(name));
        if (group !== undefined) sizes.set(group, (sizes.get(group) ?? 0) + bytes);
      }
    }
    const [group = "", bytes = 0] = [...sizes].sort(([, one], [, other]) => other - one)[0] ?? [];
    return bytes > LARGE_GROUP_SHARE * allBytes && isShort(bytes) ? group : "";
  }

  /** The resource that this node lacks for writes that add data, if any. */
  get shortage(): Shortage | null {
    if (this.#deps.isStopped()) return null;
    if (this.isDeviceFull || this.#deps.engine.isFull === true) return "disk";
    return this.#deps.memory.isFull ? "memory" : null;
  }

  /** The processes of a node share its disk, and each has its own memory budget. */
  freeBytes(): number {
    const { id, layout } = this.#deps.node();
    const processes = layout.processCounts.get(nodeOf(id)) ?? 1;
    const diskBytes = this.#deps.identityStore?.measureSpace()?.freeBytes ?? Infinity;
    return Math.min(diskBytes / processes, this.#deps.memory.freeRowBytes);
  }

  get isAnyNodeFull(): boolean {
    return this.shortage !== null || this.#deps.fullPeers().size > 0;
  }

  /** Returns the failure of a request that adds data, if too many of its replicas are full. */
  check(request: ClientRequest): Failed | undefined {
    if (!this.isAnyNodeFull || !addsData(request)) return undefined;
    const { shortage } = this;
    const node = this.#deps.node();
    const full = new Map(this.#deps.fullPeers());
    if (shortage !== null) full.set(node.id, shortage);
    // Each replica applies its higher memory limit to the steps of workers.
    if (drainsQueue(node.layout.catalogue, request) || this.#needsNoMemory(request)) {
      for (const [id, lack] of full) if (lack === "memory") full.delete(id);
    }
    return node.checkSpace(request, full);
  }

  /** If this node lacks a replica of a key, it leaves the decision to the replicas. */
  #needsNoMemory({ operation, key, body }: ClientRequest): boolean {
    const { engine } = this.#deps;
    if (engine.keepsOnlyKeys !== true) return false;
    const { id, layout } = this.#deps.node();
    const written = operation === "batch" ? writtenItemsOf(body) : [{ key }];
    return written.every((item) => {
      const partition = layout.partitioner.of(item.key);
      return !layout.isHolder(id, partition) || engine.get(partition, item.key) !== undefined;
    });
  }
}
