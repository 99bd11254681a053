/**
 * Injected bugs in the Kademlia overlay, which prove that the rules of `overlay-checker.ts` work.
 * Like those in `sim/mutations`, each is patched in for the duration of a test.
 */
import { RpcTable } from "../../../core/kademlia/rpc-table.ts";
import { ContactManager } from "../../../core/kademlia/contact-maintenance.ts";
import { RecordStore } from "../../../core/kademlia/record-store.ts";
import { BucketRefresher } from "../../../core/kademlia/bucket-refresher.ts";
import { Republisher } from "../../../core/kademlia/republisher.ts";
import { RoutingTable } from "../../../core/kademlia/routing-table.ts";
import { StoreFanout } from "../../../core/kademlia/store-fanout.ts";
import type { Undo } from "../../mutations/patch.ts";
import { patchMethod, undoAll } from "../../mutations/patch.ts";
import type { OverlayRule } from "./overlay-checker.ts";

export interface OverlayBug {
  readonly description: string;
  /** The rule that must detect the bug. Other rules may detect it too. */
  readonly rule: OverlayRule;
  readonly apply: () => Undo;
}

export const OVERLAY_BUGS: ReadonlyMap<string, OverlayBug> = new Map<string, OverlayBug>([
  [
    "ack-on-send",
    {
      description: "a write is acknowledged as soon as it is sent",
      rule: "K1",
      apply: () =>
        patchMethod(
          StoreFanout.prototype,
          "start",
          (original) =>
            function (this: StoreFanout, now, targets) {
              original.call(this, now, targets);
              this.acks = targets.length;
            },
        ),
    },
  ],
  [
    "ack-before-sync",
    {
      description: "a record is acknowledged before it is on the disk",
      rule: "K1",
      apply: () =>
        patchMethod(
          RecordStore.prototype,
          "join",
          (original) =>
            function (this: RecordStore, now, keyId, record, remainingMs, onDone) {
              original.call(this, now, keyId, record, remainingMs);
              onDone?.("ok");
            },
        ),
    },
  ],
  [
    "never-republished",
    {
      description: "records are never republished",
      rule: "K2",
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
      rule: "K3",
      apply: () => patchMethod(RpcTable.prototype, "onTimeout", () => () => {}),
    },
  ],
  [
    "last-sent-wins",
    {
      description: "a record overwrites the stored one instead of being joined with it",
      rule: "K4",
      apply: () =>
        patchMethod(
          RecordStore.prototype,
          "join",
          (original) =>
            function (this: RecordStore, now, keyId, record, remainingMs, onDone) {
              this.remove(keyId);
              original.call(this, now, keyId, record, remainingMs, onDone);
            },
        ),
    },
  ],
  [
    "oversized-replies",
    {
      description: "a response contains more than k contacts",
      rule: "K5",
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
      rule: "K6",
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
      rule: "K7",
      apply: () =>
        undoAll([
          patchMethod(BucketRefresher.prototype, "onReply", () => () => {}),
          patchMethod(ContactManager.prototype, "onRequest", () => () => {}),
        ]),
    },
  ],
]);
