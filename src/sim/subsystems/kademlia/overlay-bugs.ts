/**
 * Bugs of an overlay to find: a checker that has never found anything has shown nothing.
 *
 * Each is planted from outside for the length of a test, as those of `sim/planted` are.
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
  /** The rule that must see it; others may as well. */
  readonly rule: OverlayRule;
  readonly apply: () => Undo;
}

export const OVERLAY_BUGS: ReadonlyMap<string, OverlayBug> = new Map<string, OverlayBug>([
  [
    "ack-on-send",
    {
      description: "a write is acknowledged when it was sent",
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
    "never-republished",
    {
      description: "records stay where they were written",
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
      description: "whoever does not answer is waited for",
      rule: "K3",
      apply: () => patchMethod(RpcTable.prototype, "onTimeout", () => () => {}),
    },
  ],
  [
    "last-sent-wins",
    {
      description: "a record takes the place of another, instead of being joined",
      rule: "K4",
      apply: () =>
        patchMethod(
          RecordStore.prototype,
          "join",
          (original) =>
            function (this: RecordStore, now, keyId, record, remainingMs) {
              this.remove(keyId);
              return original.call(this, now, keyId, record, remainingMs);
            },
        ),
    },
  ],
  [
    "oversized-replies",
    {
      description: "an answer names everybody",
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
      description: "whoever asks is a contact, where he says he is",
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
      description: "nobody looks itself up, and nobody asks strangers back",
      rule: "K7",
      apply: () =>
        undoAll([
          patchMethod(BucketRefresher.prototype, "onReply", () => () => {}),
          patchMethod(ContactManager.prototype, "onRequest", () => () => {}),
        ]),
    },
  ],
]);
