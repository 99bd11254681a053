/**
 * Checker `eviction`: eviction keeps a bucket within its limit, and is permanent.
 *
 *     (a)   a node evicts only from buckets with the policy `lru`, and only versions in its own row
 *     (b)   an eviction changes the node's row to a tombstone
 *     (c)   once that tombstone is durable, the evicted versions are not in the final record
 *     (d)   after the cluster has healed, every such bucket is within its limit
 *
 * Checker `lost-writes` verifies that the versions that were not evicted survive. Rule (c) does not
 * apply if a node loses its disk before the tombstone has reached all replicas.
 */
import { type CausalContext, contains, descends } from "#src/core/model/causality/context.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { losesDurableData } from "./data-loss-tracker.ts";
import { mergedRecord, recordOf, valueOf } from "./stored-records.ts";

interface Eviction {
  readonly node: NodeId;
  readonly key: Key;
  readonly context: CausalContext;
  readonly at: number;
}

export function eviction(run: RunView): Checker {
  return new EvictionChecker(run);
}

class EvictionChecker extends BaseChecker {
  readonly id = "eviction";
  readonly rule = "a cache bucket returns to its limit, and an evicted value does not come back";
  /** The latest eviction, until its row is written. */
  #started: Eviction | undefined = undefined;
  /** The evictions of each node that are not durable yet, by token. */
  readonly #pending: Map<NodeId, Map<number, Eviction>> = new Map();
  #durable: Eviction[] = [];

  constructor(run: RunView) {
    super(run);
    this.observe({
      onEvent: (node, event, at) => {
        if (event.kind !== "key-evicted") return;
        if (event.context === undefined) {
          this.skipped++;
          return;
        }
        this.#onEvicted({ node, key: event.key, context: event.context, at });
      },
      onPersist: (node, writes, token) => this.#onPersist(node, writes, token),
      onDurable: (node, token) => {
        const durable = this.#pending.get(node)?.get(token);
        if (durable !== undefined) this.#durable.push(durable);
      },
      onCrash: (node) => this.#pending.delete(node),
      onRestart: (node, kind) => {
        this.#pending.delete(node);
        if (!losesDurableData(kind)) return;
        this.#durable = this.#durable.filter((each) => this.#isReplicated(each));
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    for (const { node, key, context, at } of this.#durable) {
      const dot = mergedRecord(run, key).dots.find((each) => contains(context, each, each.n));
      if (dot === undefined) continue;
      this.violations.push(`${key}: ${valueOf(dot)} is stored, but ${node} evicted it at ${at} ms`);
    }
    for (const [bucket, { policy, maxKeys, maxBytes }] of run.layout.catalogue.entries) {
      if (policy !== "lru") continue;
      const live = run.keys.filter((key) => {
        return bucketOf(key) === bucket && !mergedRecord(run, key).isTombstone;
      });
      let bytes = 0;
      for (const key of live) {
        bytes += key.length + (run.row(run.replicas(key)[0]!, key)?.length ?? 0);
      }
      if (live.length <= (maxKeys ?? Infinity) && bytes <= (maxBytes ?? Infinity)) continue;
      this.violations.push(
        `bucket ${bucket} ends above its limit: ${live.length} keys, ${bytes} bytes`,
      );
    }
  }

  #isReplicated({ key, context }: Eviction): boolean {
    return this.run.replicas(key).every((node) => {
      const { dots = [] } = recordOf(this.run.row(node, key)) ?? {};
      return !dots.some((dot) => contains(context, dot, dot.n));
    });
  }

  #onEvicted(started: Eviction): void {
    const { node, key, context, at } = started;
    this.checked++;
    this.#started = started;
    if (this.run.layout.catalogue.of(key)?.policy !== "lru") {
      this.violations.push(`${key}: ${node} evicted it at ${at} ms, but its bucket is no cache`);
    }
    const local = recordOf(this.run.row(node, key));
    if (local !== undefined && !descends(local.context, context)) {
      this.violations.push(`${key}: ${node} evicted versions that it had not seen at ${at} ms`);
    }
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[], token: number): void {
    const started = this.#started;
    const write = writes.find(({ key }) => key === started?.key);
    if (started?.node !== node || started.at !== this.run.now || write === undefined) return;
    this.#started = undefined;
    // A commit log writes the tombstone later, so this row comes from an earlier entry.
    if (bucketOf(write.key) === "linearizable" && write.row !== undefined) return;
    if (write.row === undefined || !recordOf(write.row)!.isTombstone) {
      this.violations.push(`${started.key}: ${node} evicted it without writing a tombstone`);
    }
    const pending = this.#pending.get(node) ?? new Map<number, Eviction>();
    this.#pending.set(node, pending.set(token, started));
  }
}
