/**
 * This node's own membership state: its boot, its incarnation, and whether it has left.
 *
 * Only a node itself increments its incarnation. It refutes an accusation with a higher
 * incarnation, which wins under the ordering in `members.ts`. A node that has left no longer
 * refutes.
 */
import { assert } from "../../base/assert.ts";
import { hash32OfString } from "../../base/hashes/hash.ts";
import type { GossipUpdate, SenderInfo } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";

const CLUSTER_SEED = 0x6772_6d65;

export interface LocalMemberIdentity {
  readonly self: NodeId;
  readonly clusterId: string;
  /** The generation of this boot, starting at 1. */
  readonly generation: number;
  readonly address: string;
}

export class LocalMember {
  readonly id: NodeId;
  readonly address: string;
  #sender: SenderInfo;
  #hasLeft = false;

  constructor({ self, clusterId, generation, address }: LocalMemberIdentity, boot: number) {
    assert(
      Number.isSafeInteger(generation) && generation >= 1,
      "invalid generation {}",
      generation,
    );
    this.id = self;
    this.address = address;
    const cluster = hash32OfString(clusterId, CLUSTER_SEED);
    this.#sender = { cluster, generation, boot, incarnation: 0 };
  }

  get sender(): SenderInfo {
    return this.#sender;
  }

  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  get update(): GossipUpdate {
    const { generation, boot, incarnation } = this.#sender;
    const state = this.#hasLeft ? "left" : "alive";
    return {
      id: this.id,
      state,
      generation,
      boot,
      incarnation,
      address: this.address,
      accuser: "",
    };
  }

  raiseGeneration(generation: number): void {
    this.#sender = { ...this.#sender, generation };
  }

  leave(): void {
    this.#hasLeft = true;
  }

  /** Raises the incarnation above the accused one. */
  refute(accused: number): void {
    const incarnation = Math.max(this.#sender.incarnation, accused) + 1;
    this.#sender = { ...this.#sender, incarnation };
  }
}
