/**
 * A `SmallCluster` with the default settings of tombstone GC, in which the test can hold messages
 * while time passes. The nodes a, b and c own every key, and x is a fallback.
 */
import assert from "node:assert/strict";
import type { Key } from "#src/core/model/keys/key.ts";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import { type ClusterOptions, type Envelope, KEY, SmallCluster } from "./small-cluster.ts";

/** A tombstone that nothing blocks is collected within this time. */
export const COLLECTION_MS = 13_000;

export interface Hold {
  readonly held: Envelope[];
  /** Stops holding, and delivers the held messages. */
  release(): void;
}

export class GcNodes {
  readonly cluster: SmallCluster;
  readonly #holds: Map<Hold, (envelope: Envelope) => boolean> = new Map();

  /** With `"gc"`, the nodes also deliver hints, but anti-entropy repairs nothing. */
  constructor(started: "gc" | "all" = "gc", options: ClusterOptions = {}) {
    const { hintBytesMax, hintBytesPerTargetMax } = DEFAULT_CONFIG;
    const config = { hintBytesMax, hintBytesPerTargetMax };
    this.cluster = new SmallCluster({ others: 1, config, ...options });
    if (started === "all") this.cluster.start();
    else {
      for (const { node } of this.cluster.members.values()) {
        const { tombstoneGc, handoff, streams } = node.subsystems;
        for (const subsystem of [tombstoneGc, handoff, streams]) subsystem.start(this.cluster.now);
      }
    }
  }

  hold(isHeld: (envelope: Envelope) => boolean): Hold {
    const hold: Hold = {
      held: [],
      release: () => {
        this.#holds.delete(hold);
        this.cluster.transit.push(...hold.held.splice(0));
        this.settle();
      },
    };
    this.#holds.set(hold, isHeld);
    return hold;
  }

  /** Delivers the messages that are not held and completes writes, without advancing time. */
  settle(): void {
    const { cluster } = this;
    do {
      for (const { node } of cluster.members.values()) node.endTick(cluster.now);
      for (const envelope of cluster.transit.splice(0)) {
        const hold = [...this.#holds].find(([, isHeld]) => isHeld(envelope))?.[0];
        if (hold === undefined) cluster.receive(envelope.from, envelope.to, envelope.message);
        else hold.held.push(envelope);
      }
    } while (cluster.complete() || cluster.transit.length > 0);
  }

  /** Runs until the condition holds, and returns false if it does not within this time. */
  runUntil(isDone: () => boolean, ms: number): boolean {
    const { cluster } = this;
    const end = cluster.now + ms;
    for (this.settle(); !isDone(); this.settle()) {
      if (cluster.now >= end) return false;
      const deadlines = [...cluster.members.values()].map(({ node }) => node.nextDeadline ?? end);
      cluster.advance(Math.max(0, Math.min(end, ...deadlines) - cluster.now));
    }
    return true;
  }

  runFor(ms: number): void {
    this.runUntil(() => false, ms);
  }

  /** Runs a request to its response, and returns the kind of its outcome. */
  do(at: string, options: Parameters<SmallCluster["submit"]>[1]): string {
    const id = this.cluster.submit(at, options);
    assert.ok(this.runUntil(() => this.cluster.replies.has(id), 1_000));
    return this.cluster.reply(id).kind;
  }

  putAndDelete(key: Key = KEY): void {
    assert.equal(this.do("a", { operation: "put", key, value: Uint8Array.of(118) }), "stored");
    assert.equal(this.do("a", { operation: "delete", key }), "deleted");
  }

  /** Returns the names of the nodes that have a row of the key. */
  holders(key: Key = KEY): string {
    const members = [...this.cluster.members.values()];
    const found = members.filter((each) => each.row(each.node.layout.partitioner.of(key), key));
    return found.map(({ name }) => name).join("");
  }

  collects(key: Key = KEY, ms: number = COLLECTION_MS): boolean {
    return this.runUntil(() => this.holders(key) === "", ms);
  }

  gcEpochOf(name: string): number {
    return this.cluster.at(name).node.subsystems.tombstoneGc.gcEpoch;
  }
}
