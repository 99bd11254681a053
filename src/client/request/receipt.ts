/** The public form of a receipt, which has counts where the core has replica bitmasks. */
import { bitCount } from "../../core/base/bit-count.ts";
import type { CoreReceipt, Failed, Outcome } from "../../core/protocol/outcomes.ts";

/**
 * Describes how the replicas responded to a request. It is plain data that you can log.
 *
 * @example
 * ```ts
 * const { receipt } = await db.put("greeting", "hello");
 * if (receipt.hinted > 0) console.warn("a fallback node stored this write");
 * ```
 */
export interface Receipt {
  /** The ID of the node that coordinated the request. */
  readonly coordinator: string;
  /**
   * The layout epoch in which the key's partition last changed its owners or its stage of a move.
   */
  readonly epoch: number;
  /** The number of responses that the quorum required. */
  readonly needed: number;
  /** The number of replicas that responded in time. */
  readonly answered: number;
  /**
   * For a write, the number of replicas that stored it durably. For a read, the number that hold
   * exactly the returned values.
   */
  readonly stored: number;
  /** The number of unreachable replicas for which a fallback node stored a hint. */
  readonly hinted: number;
  /** The number of concurrent values of the key. */
  readonly siblings: number;
}

export function receiptOf(receipt: CoreReceipt): Receipt {
  const { coordinator, epoch, needed, answered, stored, hinted, siblings } = receipt;
  return {
    coordinator,
    epoch,
    needed,
    answered: bitCount(answered),
    stored: bitCount(stored),
    hinted: bitCount(hinted),
    siblings,
  };
}

/** In a linearizable bucket, a write has a fencing token, and so has a read that finds a value. */
export function fencingTokenOf({ kind, receipt }: Exclude<Outcome, Failed>): number | undefined {
  return kind === "not-found" ? undefined : receipt.sequence;
}
