/** The state that all bucket handles of a store or a gateway share. */
import type { Key } from "../../core/model/keys/key.ts";
import type { AdminBackend, CatalogueClient } from "./catalogue-client.ts";
import type { CallScope } from "../request/call.ts";
import type { KeyQueue } from "./key-queue.ts";
import { type ScanPages } from "./scan.ts";
import type { ChangesSource } from "./feed-contract.ts";

export interface StoreScope extends CallScope {
  readonly updates: KeyQueue;
  /** Undefined in a Kademlia client or a simulation, which cannot list keys. */
  readonly pages: ScanPages | undefined;
  /** Absent in a Kademlia client or a simulation, which cannot read journals. */
  readonly journals?: Pick<ChangesSource<unknown>, "rows" | "feeds" | "sharing"> | undefined;
  /** Absent in a Kademlia client or a simulation, which cannot change bucket settings. */
  readonly catalogue?: Pick<CatalogueClient, "change" | "declare"> | undefined;
  /** Receives the reports for the audit log. It is absent where `catalogue` is. */
  readonly admin?: AdminBackend | undefined;
  /** The buckets in which a read has returned a version, and a value with unknown fields. */
  readonly bucketsWithUnknownFields?: Set<string>;
  ownersOf(key: Key): readonly string[];
}
