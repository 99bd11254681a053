/**
 * The log of a node. It turns events into entries, passes each entry to the process's writer, and
 * keeps the latest ones for `events.list`.
 *
 *     {"time":"…","level":"warn","node":"n0","kind":"peer-lost","message":"n0 lost …","peer":"n1"}
 *
 * Faults and attackers cause bursts of events, so every kind has a budget of its own, both for its
 * lines and for its place among the latest entries. Events beyond the budget are counted, and one
 * later entry reports their number. See docs/reference/logs.md.
 */
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import type { EventFilter, EventList } from "../../core/node/reports/cluster-view.ts";
import { EVENTS_MAX } from "../../net/admin-rules.ts";
import { type LogLevel, SLOW_MS_DEFAULT } from "../config/log-level.ts";
import { filterEvents, type StoredEntry, subjectsOf } from "./event-filter.ts";
import { EVENT_TEXTS, type EventText, NodeState } from "./event-texts.ts";
import type { NodeEvent } from "./events.ts";

/** One line of the log. It also has the scalar fields of its event. */
export interface NodeLogEntry {
  /** An ISO 8601 time in UTC. */
  readonly time: string;
  readonly level: LogLevel;
  readonly node: string;
  readonly kind: string;
  readonly message: string;
  readonly [field: string]: unknown;
}

interface DescribedEvent {
  readonly kind: string;
  readonly event: NodeEvent;
  readonly text: EventText;
}

/** The events of one series in the current interval. */
interface Series {
  written: number;
  /** The total amount of the events that were not written, and the latest of them. */
  skipped: number;
  latest: DescribedEvent;
}

const RANKS: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3 };
const INTERVAL_MS = 10_000;
/** The interval of a series doubles up to this length while its events continue. */
const INTERVAL_MS_MAX = 320_000;
/** The lines per interval for a kind whose events have no series. */
const LINES_MAX = 100;
/** Clients choose the series of some events, through their address. Further ones share a series. */
const SERIES_PER_KIND_MAX = 32;
const NO_SERIES = "";
const OTHER_SERIES = "*";

export class NodeLog {
  /** Entries below this level are not written. It may change at any time, like `slowMs`. */
  level: LogLevel = "info";
  /** The host emits `slow-request` for a request that takes this long. */
  slowMs: number = SLOW_MS_DEFAULT;
  readonly #id: string;
  readonly #write: (entry: NodeLogEntry) => void;
  readonly #state: NodeState;
  readonly #seriesByKind: Map<string, Map<string, Series>> = new Map();
  readonly #latest: StoredEntry[] = [];

  /** `id` names the node, or one process of it. */
  constructor(id: string, write: (entry: NodeLogEntry) => void = () => {}) {
    this.#id = id;
    this.#write = write;
    this.#state = new NodeState(id);
  }

  /** Most events are only of interest at `debug`, and allocate nothing at the other levels. */
  onEvent(event: NodeEvent): void {
    const { kind } = event;
    const text = EVENT_TEXTS.get(kind)?.(event, this.#state);
    if (text !== undefined) return this.#add({ kind, event, text });
    if (this.level !== "debug") return;
    this.#add({ kind, event, text: { level: "debug", message: kind.replaceAll("-", " ") } });
  }

  /** Returns the latest entries above `debug`, whatever the log level is, with the newest first. */
  list(limit: number, filter: EventFilter = {}): EventList {
    return filterEvents(this.#latest, filter, limit);
  }

  /** Writes the counts that are waiting for the end of their interval. Call it before an exit. */
  flush(): void {
    for (const all of this.#seriesByKind.values()) {
      for (const series of all.values()) this.#writeSkipped(series);
    }
  }

  #add(described: DescribedEvent): void {
    const { amount = 1 } = described.text;
    const series = this.#seriesOf(described);
    if (series.written++ < linesMaxOf(described.text)) return this.#record(described, amount);
    series.skipped += amount;
    series.latest = described;
  }

  #seriesOf(latest: DescribedEvent): Series {
    const { level, series: wanted = NO_SERIES, intervalMs: firstMs = INTERVAL_MS } = latest.text;
    const kind = `${level} ${latest.kind}`;
    const all = this.#seriesByKind.get(kind) ?? new Map<string, Series>();
    this.#seriesByKind.set(kind, all);
    const name = all.has(wanted) || all.size < SERIES_PER_KIND_MAX ? wanted : OTHER_SERIES;
    const known = all.get(name);
    if (known !== undefined) return known;
    const series: Series = { written: 0, skipped: 0, latest };
    all.set(name, series);
    const endInterval = (intervalMs: number): void => {
      const isContinued = series.skipped > 0 && linesMaxOf(series.latest.text) === 1;
      this.#writeSkipped(series);
      if (isContinued) startInterval(Math.min(2 * intervalMs, INTERVAL_MS_MAX));
      else all.delete(name);
    };
    const startInterval = (ms: number): void => void setTimeout(() => endInterval(ms), ms).unref();
    startInterval(firstMs);
    return series;
  }

  #writeSkipped(series: Series): void {
    if (series.skipped > 0) this.#record(series.latest, series.skipped);
    series.skipped = 0;
  }

  #record({ kind, event, text }: DescribedEvent, count: number): void {
    const { level, isAlwaysWritten = false, isAudit = false } = text;
    const now = new Date();
    const head = { level, node: this.#id, kind, message: messageOf(text, count) };
    if (level !== "debug") {
      this.#keep({ entry: { time: now.getTime(), ...head, level }, subjects: subjectsOf(event) });
    }
    if (RANKS[level] < RANKS[this.level] && !isAlwaysWritten && !isAudit) return;
    const first = { time: now.toISOString(), ...head, ...(isAudit && { audit: true }) };
    // The second `first` restores any field that the event has too, and keeps the order.
    this.#write({ ...first, ...fieldsOf(event), ...first, ...(count > 1 && { count }) });
  }

  /** Drops the oldest entry of the most frequent kind, so that no kind can displace the others. */
  #keep(stored: StoredEntry): void {
    const latest = this.#latest;
    if (latest.push(stored) <= EVENTS_MAX) return;
    const counts = new Map<string, number>();
    for (const { entry } of latest) counts.set(entry.kind, (counts.get(entry.kind) ?? 0) + 1);
    const most = Math.max(...counts.values());
    const oldest = latest.findIndex(({ entry }) => counts.get(entry.kind) === most);
    latest.splice(oldest, 1);
  }
}

/** Returns undefined for other output, such as an error in the flags or a warning of Node.js. */
export function parseLogLine(line: string): NodeLogEntry | undefined {
  try {
    return line.startsWith('{"time":') ? (JSON.parse(line) as NodeLogEntry) : undefined;
  } catch {
    return undefined;
  }
}

function linesMaxOf({ series, linesMax }: EventText): number {
  return linesMax ?? (series === undefined ? LINES_MAX : 1);
}

function messageOf({ message }: EventText, count: number): string {
  if (typeof message === "function") return message(count);
  return count === 1 ? message : `${message} This is the latest of ${count} such events.`;
}

/**
 * Omits objects such as layouts and contexts, which are too large for a line. A key may be a
 * secret, such as a session ID, so only its bucket and its slot are logged.
 */
function fieldsOf(event: NodeEvent): object {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(event)) {
    if (name === "key") {
      Object.assign(fields, { bucket: bucketOf(value as Key), slot: slotOf(value as Key) });
    } else if (value !== "" && value !== undefined && typeof value !== "object") {
      fields[name] = value;
    }
  }
  return fields;
}
