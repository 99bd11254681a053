/**
 * Checks a chaos run by replaying its operations, crashes and events to the checkers in time order.
 *
 * The simulator's checkers are reused where they need only the history and the final rows. A kill
 * is reported both before the signal and after the exit, because the exact moment at which the
 * process lost its unwritten data is unknown.
 */
import { unavailable } from "#src/core/retry/call-outcome.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { replayedValues } from "../simulator/checks/replayed-values.ts";
import { convergence } from "../simulator/checks/storage/convergence.ts";
import { phantomValues } from "../simulator/checks/phantom-values.ts";
import { requestLeaks } from "../simulator/checks/traffic/request-leaks.ts";
import { regularReads } from "../simulator/checks/regular-reads.ts";
import { sessions } from "../simulator/checks/sessions.ts";
import type { FinalView } from "./final-view.ts";
import type { EventLog } from "./event-log.ts";
import { goneValues } from "./gone-values.ts";
import { lostAcks } from "./lost-acks.ts";

const CHECKERS: readonly ((run: RunView, eventLog: EventLog) => Checker)[] = [
  lostAcks,
  phantomValues,
  goneValues,
  convergence,
  sessions,
  regularReads,
  replayedValues,
  requestLeaks,
];

/** The time at which a node lost its unwritten data. */
export interface Crash {
  readonly node: NodeId;
  readonly at: number;
}

export interface Finding {
  readonly rule: string;
  readonly checked: number;
  readonly problems: readonly string[];
}

interface HistoryEvent {
  readonly at: number;
  /** Breaks ties in time: node events, then replies, then crashes, then invocations. */
  readonly order: number;
  readonly replay: (checker: Checker) => void;
}

/** A placeholder outcome. These checkers read the response from the history entry instead. */
const PLACEHOLDER_OUTCOME = unavailable("");

export function checkHistory(
  view: FinalView,
  crashes: readonly Crash[],
  eventLog: EventLog,
): readonly Finding[] {
  const checkers = CHECKERS.map((make) => make(view, eventLog));
  const events = eventsOf(view, crashes, eventLog);
  for (const { replay } of events) for (const checker of checkers) replay(checker);
  return checkers.map((checker) => {
    const problems = checker.finish(view);
    return { rule: `${checker.id}: ${checker.rule}`, checked: checker.checked, problems };
  });
}

function eventsOf(
  view: FinalView,
  crashes: readonly Crash[],
  eventLog: EventLog,
): readonly HistoryEvent[] {
  const events: HistoryEvent[] = [];
  for (const entry of view.history) {
    const { invokedAt, completedAt } = entry;
    events.push({
      at: invokedAt,
      order: 2,
      replay: ({ observer }) => observer?.onInvoke?.(entry, invokedAt),
    });
    if (completedAt === undefined) continue;
    events.push({
      at: completedAt,
      order: 0,
      replay: ({ observer }) => observer?.onReply?.(entry, PLACEHOLDER_OUTCOME, completedAt),
    });
  }
  for (const { node, at } of crashes) {
    events.push({ at, order: 1, replay: ({ observer }) => observer?.onCrash?.(node, at) });
  }
  for (const { node, at, event } of eventLog.entries) {
    events.push({ at, order: -1, replay: ({ observer }) => observer?.onEvent?.(node, event, at) });
  }
  return events.toSorted((left, right) => left.at - right.at || left.order - right.order);
}
