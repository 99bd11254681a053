/**
 * Injected bugs in the Kademlia overlay, which prove that the rules of `overlay-checker.ts` work.
 * Like those in `sim/mutations`, each is patched in for the duration of a test.
 */
import { RpcTable } from "#src/core/kademlia/rpc-table.ts";
import { ContactManager } from "#src/core/kademlia/contact-maintenance.ts";
import { RecordStore } from "#src/core/kademlia/record-store.ts";
import { BucketRefresher } from "#src/core/kademlia/bucket-refresher.ts";
import { Republisher } from "#src/core/kademlia/republisher.ts";
import { RoutingTable } from "#src/core/kademlia/routing-table.ts";
import type { Undo } from "../../support/simulator/bugs/patch.ts";
import { patchMethod, undoAll } from "../../support/simulator/bugs/patch.ts";
import type { OverlayRule } from "./overlay-checker.ts";

export interface OverlayBug {
  readonly description: string;
  /** The rule that must detect the bug. Other rules may detect it too. */
  readonly rule: OverlayRule;
  readonly apply: () => Undo;
}

export const OVERLAY_BUGS: ReadonlyMap<string, OverlayBug> = new Map<string, OverlayBug>([
  [
    "never-republished",
    {
      description: "records are never republished",
      rule: "stored-values",
      apply: () =>
        undoAll([
          patchMethod(Republisher.prototype, "onDeadline", () => () => {}),
          patchMethod(Republisher.prototype, "onContactAdded", () => () => {}),
        ]),
    },
  ],
  [
    "rpc-timeout-ignored",
    {
      description: "a request to an unresponsive node never times out",
      rule: "call-bounds",
      apply: () => patchMethod(RpcTable.prototype, "onTimeout", () => () => {}),
    },
  ],
  [
    "first-value-kept",
    {
      description: "a node keeps the first value of a record instead of the newest one",
      rule: "stored-values",
      apply: () =>
        patchMethod(
          RecordStore.prototype,
          "put",
          (original) =>
            function (this: RecordStore, now, key, record) {
              return original.call(this, now, key, this.get(now, key) ?? record);
            },
        ),
    },
  ],
  [
    "oversized-replies",
    {
      description: "a response contains more than k contacts",
      rule: "contact-limits",
      apply: () =>
        patchMethod(
          RoutingTable.prototype,
          "closest",
          (original) =>
            function (this: RoutingTable, target, _count, without) {
              return original.call(this, target, 32, without);
            },
        ),
    },
  ],
  [
    "unverified-contacts-added",
    {
      description: "the sender of a request becomes a contact without address verification",
      rule: "phantom-contacts",
      apply: () =>
        patchMethod(
          ContactManager.prototype,
          "onRequest",
          () =>
            function (this: ContactManager, now, from) {
              this.onReply(now, from);
            },
        ),
    },
  ],
  [
    "no-self-lookup",
    {
      description: "nodes neither look up their own id nor verify unknown senders",
      rule: "closest-nodes",
      apply: () =>
        undoAll([
          patchMethod(BucketRefresher.prototype, "onReply", () => () => {}),
          patchMethod(ContactManager.prototype, "onRequest", () => () => {}),
        ]),
    },
  ],
]);
