/**
 * Planted bugs of purging and expiry: tombstones that go while somebody still knows what was
 * deleted, values that stay when their time is over.
 */
import { WallTime } from "../../core/base/wall-time.ts";
import { Coordinator } from "../../core/replication/coordinator/coordinator.ts";
import { Handoff } from "../../core/replication/handoff/handoff.ts";
import { Settling } from "../../core/cluster/identity/settling.ts";
import { Eras } from "../../core/replication/tombstone-gc/eras.ts";
import { Witness } from "../../core/replication/tombstone-gc/witness.ts";
import { Replica } from "../../core/replication/replica/replica.ts";
import type { RunOptions } from "../runner/swarm.ts";
import type { Undo } from "./patch.ts";
import { patchGetter, patchMethod, undoAll } from "./patch.ts";
import { ownersAway } from "./handoff-bugs.ts";
import type { PlantedBug } from "./planted-bug.ts";

/** What was under way for long is listened to. */
function erasEndless(): Undo {
  return patchGetter(Eras.prototype, "oldest", () => 0);
}

/** What is kept for an owner that is away does not hold up anything. */
function hintsOverlooked(): Undo {
  return undoAll([
    patchMethod(Handoff.prototype, "keeps", () => () => false),
    patchMethod(Witness.prototype, "onChange", () => () => {}),
  ]);
}

/** An owner vouches for a tombstone that it does not have. */
function ownersNotAsked(): Undo {
  let isPurging = false;
  return undoAll([
    patchMethod(
      Replica.prototype,
      "purge",
      (original) =>
        function (this: Replica, place, digest, isVouchedFor, wallMs) {
          isPurging = true;
          original.call(this, place, digest, isVouchedFor, wallMs);
          isPurging = false;
        },
    ),
    patchMethod(
      Replica.prototype,
      "isTombstone",
      (original) =>
        function (this: Replica, place, digest, wallMs) {
          return !isPurging || original.call(this, place, digest, wallMs);
        },
    ),
  ]);
}

/** Rows that were put back are kept, however old they are. */
function settledAtOnce(): Undo {
  return patchMethod(Settling.prototype, "verdict", () => () => "keep");
}

/** One disk is replaced by an older copy of itself, again and again. */
function oldCopiesPutBack(drawn: RunOptions): RunOptions {
  const often = deletesAllTheTime(drawn);
  const { nemesis, workload } = often;
  return {
    ...often,
    workload: { ...workload, w: ["quorum"] },
    nemesis: {
      ...nemesis,
      forgetful: 1,
      backups: { everyMs: 3_000, lastsMsMax: 0 },
      diskSwaps: { everyMs: 2_000, lastsMsMax: 100, kinds: ["restored", "copied"] },
    },
  };
}

/** Nothing is ever over. */
function expiryIgnored(): Undo {
  return patchGetter(WallTime.prototype, "ms", () => 0);
}

/** How long a value is to live is taken for seconds. */
function livesInSeconds(): Undo {
  return patchMethod(
    Coordinator.prototype,
    "request",
    (original) =>
      function (this: Coordinator, now, request, asker) {
        original.call(this, now, { ...request, ttlMs: request.ttlMs * 1_000 }, asker);
      },
  );
}

/** Half of the values live for a moment. */
function shortLives(drawn: RunOptions): RunOptions {
  return { ...drawn, workload: { ...drawn.workload, expiryRate: 0.5, ttlMsMax: 2_000 } };
}

/** Few keys, deleted again and again, purged as soon as may be; messages that come very late. */
function deletesAllTheTime(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  const lateMessages = { lateRate: 0.05, lateMsMin: 1_000, lateMsMax: 5_000 };
  return {
    ...drawn,
    simulation: {
      ...simulation,
      purge: { ...simulation.purge, everyMs: 300, eraMs: 100, roundMs: 5_000 },
      network: { ...simulation.network, ...lateMessages },
    },
    workload: { ...workload, keys: 10, puts: 1, deletes: 2, thinkMsMean: 200 },
  };
}

export const PURGE_BUGS: readonly (readonly [string, PlantedBug])[] = [
  [
    "eras-endless",
    {
      description: "what was under way while a tombstone was purged is listened to afterwards",
      checker: "S3",
      apply: erasEndless,
      trouble: deletesAllTheTime,
    },
  ],
  [
    "hints-overlooked",
    {
      description: "a tombstone is purged while the value is kept for an owner that is away",
      checker: "S3",
      apply: hintsOverlooked,
      trouble: (drawn) => ownersAway(deletesAllTheTime(drawn)),
    },
  ],
  [
    "owners-not-asked",
    {
      description: "a tombstone is purged although an owner still has the value",
      checker: "S3",
      apply: ownersNotAsked,
      trouble: deletesAllTheTime,
    },
  ],
  [
    "settled-at-once",
    {
      description: "an older copy of a disk is put back, and believed without asking anybody",
      checker: "S3",
      apply: settledAtOnce,
      trouble: oldCopiesPutBack,
    },
  ],
  [
    "expiry-ignored",
    {
      description: "values are shown for ever, also those that were put for a time",
      checker: "S21",
      apply: expiryIgnored,
      trouble: shortLives,
    },
  ],
  [
    "lives-in-seconds",
    {
      description: "a value that was put for so many milliseconds lives for so many seconds",
      checker: "S21",
      apply: livesInSeconds,
      trouble: shortLives,
    },
  ],
];
