/**
 * What a node does when nobody asks: owners compare what they hold, and forget what is deleted
 * everywhere. Both are made here of what `node.ts` has, and know nothing of each other.
 */
import type { Instant } from "../base/instant.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { BackgroundBudget } from "../replication/admission/background-budget.ts";
import { repairTalk } from "../replication/anti-entropy/messages.ts";
import { Repair } from "../replication/anti-entropy/repair.ts";
import { Purge } from "../replication/tombstone-gc/purge.ts";
import type { NodeSetup } from "./node-setup.ts";
import { type RowKeepers, rowsToCompare, rowsToForget } from "./row-views.ts";

/** Asked for when it is needed: some are made later than others. */
export interface Surroundings {
  readonly keepers: RowKeepers;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly load: () => BackgroundBudget;
  readonly era: () => number;
  readonly isOver: (from: NodeId, era: number) => boolean;
  readonly onEra: (now: Instant, oldest: number) => void;
}

export function makeRepair(setup: NodeSetup, surroundings: Surroundings): Repair {
  const { keepers, layout, isUp, load, era, isOver } = surroundings;
  return new Repair({
    self: setup.id,
    secret: setup.secret,
    config: setup.repair,
    random: setup.random.fork("repair"),
    store: rowsToCompare(setup, keepers),
    effects: {
      send: (to, talk) => setup.effects.send(to, repairTalk(talk)),
      note: (fact) => setup.effects.note(fact),
    },
    isUp,
    mayWork: (now) => load().mayCompare(now),
    onWorked: (now, usualMs) => load().onCompared(now, usualMs),
    layout,
    era,
    isOver,
  });
}

export function makePurge(setup: NodeSetup, surroundings: Surroundings): Purge {
  const { keepers, layout, isUp, load, onEra } = surroundings;
  return new Purge({
    self: setup.id,
    config: setup.purge,
    random: setup.random.fork("purge"),
    store: rowsToForget(setup, keepers),
    effects: setup.effects,
    layout,
    isUp,
    mayWork: (now) => load().mayCompare(now),
    onWorked: (now, usualMs) => load().onCompared(now, usualMs),
    onEra,
  });
}
