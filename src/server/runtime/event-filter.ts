/** Selects the stored events of a node for `events.list`. */
import { nodeName } from "../../core/model/node-id.ts";
import {
  EVENT_LEVELS,
  type EventEntry,
  type EventFilter,
  type EventList,
} from "../../core/node/reports/cluster-view.ts";
import type { NodeEvent } from "./events.ts";

export interface StoredEntry {
  readonly entry: EventEntry;
  /** See `subjectsOf`. */
  readonly subjects: readonly string[];
}

/** `stored` has the oldest entry first. The limit applies after the filter. */
export function filterEvents(
  stored: readonly StoredEntry[],
  { node, level = "info", kind, text = "" }: EventFilter,
  limit: number,
): EventList {
  const levels = EVENT_LEVELS.slice(EVENT_LEVELS.indexOf(level));
  const matches = ({ entry, subjects }: StoredEntry): boolean =>
    (node === undefined || [entry.node, ...subjects].map(nodeName).includes(nodeName(node))) &&
    levels.includes(entry.level) &&
    (kind === undefined || entry.kind === kind) &&
    entry.message.toLowerCase().includes(text.toLowerCase());
  const events = stored.filter(matches).map(({ entry }) => entry);
  const kinds = new Set(stored.map(({ entry }) => entry.kind));
  return { events: events.reverse().slice(0, limit), kinds: [...kinds] };
}

/** Returns the other nodes that an event is about. */
export function subjectsOf(event: NodeEvent): readonly string[] {
  if (event.kind === "members-updated") {
    const { joining = [], leaving = [] } = event.layout.change ?? {};
    return [...joining, ...leaving];
  }
  if (event.kind === "problem-started" || event.kind === "problem-ended") return event.nodes;
  return "target" in event ? [event.target] : "peer" in event ? [event.peer] : [];
}
