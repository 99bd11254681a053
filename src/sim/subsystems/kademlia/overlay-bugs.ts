/**
 * Bugs of an overlay to find: a checker that has never found anything has shown nothing.
 *
 * Each is planted from outside for the length of a test, as those of `sim/planted` are.
 */
import { Calls } from "../../../core/kademlia/calls.ts";
import { ContactKeeper } from "../../../core/kademlia/contact-keeper.ts";
import { RecordStore } from "../../../core/kademlia/record-store.ts";
import { Refresher } from "../../../core/kademlia/refresher.ts";
import { Republisher } from "../../../core/kademlia/republisher.ts";
import { RoutingTable } from "../../../core/kademlia/routing-table.ts";
import { Spread } from "../../../core/kademlia/spread.ts";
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
    "sent-is-held",
    {
      description: "a write is acknowledged when it was sent",
      rule: "K1",
      apply: () =>
        patchMethod(
          Spread.prototype,
          "start",
          (original) =>
            function (this: Spread, now, targets) {
              original.call(this, now, targets);
              this.held = targets.length;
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
          patchMethod(Republisher.prototype, "onMet", () => () => {}),
        ]),
    },
  ],
  [
    "silence-unnoticed",
    {
      description: "whoever does not answer is waited for",
      rule: "K3",
      apply: () => patchMethod(Calls.prototype, "onSilence", () => () => {}),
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
            function (this: RecordStore, now, place, record, remainingMs) {
              this.remove(place);
              return original.call(this, now, place, record, remainingMs);
            },
        ),
    },
  ],
  [
    "everybody-told",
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
    "strangers-believed",
    {
      description: "whoever asks is a contact, where he says he is",
      rule: "K6",
      apply: () =>
        patchMethod(
          ContactKeeper.prototype,
          "onQuestion",
          () =>
            function (this: ContactKeeper, now, from) {
              this.onReply(now, from);
            },
        ),
    },
  ],
  [
    "neighbours-unknown",
    {
      description: "nobody looks itself up, and nobody asks strangers back",
      rule: "K7",
      apply: () =>
        undoAll([
          patchMethod(Refresher.prototype, "onReply", () => () => {}),
          patchMethod(ContactKeeper.prototype, "onQuestion", () => () => {}),
        ]),
    },
  ],
]);
