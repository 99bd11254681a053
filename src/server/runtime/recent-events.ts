/**
 * The most recent notable events of a node, as sentences for operators. They are kept in memory
 * only. A burst of one kind, such as the delivery of many hints, becomes one entry with a count.
 */
import { formatCount } from "../../core/base/format-count.ts";
import { formatNames } from "../../core/node/cluster-health.ts";
import type { EventEntry, EventFilter, EventList } from "../../core/node/cluster-view.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeName, isOtherNode } from "../../core/model/ring/node-id.ts";
import { EVENTS_MAX } from "../../net/admin-methods.ts";
import { filterEvents, subjectsOf } from "./event-filter.ts";
import type { NodeEvent } from "./events.ts";

interface StoredEvent extends Pick<EventEntry, "time" | "level" | "kind"> {
  readonly subjects: readonly string[];
  readonly format: (count: number) => string;
  count: number;
}

const BURST_MS = 10_000;

export class RecentEvents {
  readonly #node: string;
  readonly #now: () => number;
  readonly #entries: StoredEvent[] = [];
  /** The latest entry of each kind and peer. */
  readonly #bursts: Map<string, StoredEvent> = new Map();
  #layoutState: string | undefined = undefined;

  constructor(node: string, now: () => number = Date.now) {
    this.#node = node;
    this.#now = now;
  }

  list(limit: number, filter: EventFilter = {}): EventList {
    const stored = this.#entries.map(({ time, level, kind, subjects, format, count }) => {
      return { entry: { time, node: this.#node, level, kind, message: format(count) }, subjects };
    });
    return filterEvents(stored, filter, limit);
  }

  /** Most events are not notable, so this check allocates nothing. */
  onEvent(event: NodeEvent): void {
    if (NOTABLE.has(event.kind)) this.#record(event);
  }

  #record(event: NodeEvent): void {
    const { kind } = event;
    if (kind === "members-updated") return this.#recordLayout(event);
    const self = nodeName(this.#node);
    const change = describeStateChange(event, self);
    // Another node connects and disconnects once per worker.
    if (change !== undefined && "peer" in event && !isOtherNode(event.peer, this.#node)) return;
    if (change !== undefined) return void this.#add(event, change[0], () => change[1]);
    const work = describeWork(event, self);
    if (work === undefined) return;
    const { level, peer = "", amount = 1, format } = work;
    const id = `${kind} ${peer}`;
    let entry = this.#bursts.get(id);
    if (entry === undefined || this.#now() >= entry.time + BURST_MS) {
      entry = this.#add(event, level, format);
      this.#bursts.set(id, entry);
    }
    entry.count += amount;
  }

  /** Every step of a change has its own epoch, so only changes of the description are recorded. */
  #recordLayout(event: NodeEvent & { readonly layout: Layout }): void {
    const [before, state] = [this.#layoutState, describeLayout(event.layout)];
    this.#layoutState = state;
    if (before !== undefined && before !== state) this.#add(event, "info", () => state);
  }

  #add(event: NodeEvent, level: EventEntry["level"], format: StoredEvent["format"]): StoredEvent {
    const subjects = subjectsOf(event);
    const entry = { time: this.#now(), level, kind: event.kind, subjects, format, count: 0 };
    if (this.#entries.push(entry) > EVENTS_MAX) this.#entries.shift();
    return entry;
  }
}

const NOTABLE: ReadonlySet<NodeEvent["kind"]> = new Set([
  "members-updated",
  "listening",
  "peer-connected",
  "peer-lost",
  "refill-completed",
  "format-raised",
  "disk-degraded",
  "disk-recovered",
  "certificate-reloaded",
  "restored-data-quarantined",
  "hint-stored",
  "hint-delivered",
  "hint-expired",
  "read-repaired",
  "anti-entropy-finished",
  "partition-received",
  "row-damaged",
  "key-lost",
] as const);

function describeLayout({ change, workers, ownersEach }: Layout): string {
  if (change === undefined) {
    const shape = `${formatCount(workers.size, "node")} and ${formatCount(ownersEach, "replica")}`;
    return `The layout change is complete. The cluster has ${shape} of each key.`;
  }
  if (change.isPaused) return "The layout change was paused.";
  const { joining, leaving } = change;
  const adds = joining.length === 0 ? "" : ` It adds ${formatNames(joining)}.`;
  const removes = leaving.length === 0 ? "" : ` It removes ${formatNames(leaving)}.`;
  return `A layout change is running.${adds}${removes}`;
}

function describeStateChange(
  event: NodeEvent,
  self: string,
): readonly [EventEntry["level"], string] | undefined {
  switch (event.kind) {
    case "listening":
      return ["info", `${self} started.`];
    case "peer-connected":
      return ["info", `${formatNames([self, event.peer].sort())} are connected.`];
    case "peer-lost":
      return ["warn", `${self} lost its connection to ${nodeName(event.peer)}.`];
    case "refill-completed":
      return ["info", `${self} completed its refill with ${formatCount(event.rows, "row")}.`];
    case "format-raised":
      return ["info", `The upgrade to format version ${event.formatVersion} was finalized.`];
    case "disk-degraded":
      return ["warn", `The disk of ${self} is much slower than those of its peers.`];
    case "disk-recovered":
      return ["info", `The disk of ${self} has recovered.`];
    case "certificate-reloaded":
      return ["info", `${self} loaded a certificate that expires at ${event.expiresAt}.`];
    case "restored-data-quarantined":
      return ["error", `${self} moved its restored data aside, because it was too old.`];
    default:
      return undefined;
  }
}

interface CountedWork extends Pick<StoredEvent, "level" | "format"> {
  readonly peer?: string;
  readonly amount?: number;
}

function describeWork(event: NodeEvent, self: string): CountedWork | undefined {
  const did = (verb: string, noun: string, rest: string): StoredEvent["format"] => {
    return (count) => `${self} ${verb} ${formatCount(count, noun)} ${rest}.`;
  };
  const peer = "target" in event ? event.target : "peer" in event ? event.peer : "";
  const name = nodeName(peer);
  switch (event.kind) {
    case "hint-stored":
      return { level: "info", peer, format: did("stored", "hint", `for ${name}`) };
    case "hint-delivered":
      return { level: "info", peer, format: did("delivered", "hint", `to ${name}`) };
    case "hint-expired":
      return { level: "warn", peer, format: did("dropped", "expired hint", `for ${name}`) };
    case "read-repaired":
      return { level: "info", peer, format: did("sent", "read repair", `to ${name}`) };
    case "anti-entropy-finished": {
      const amount = event.keysMoved - event.keysUnchanged;
      const format = did("repaired", "key", `with ${name} by anti-entropy`);
      return amount > 0 ? { level: "info", peer, amount, format } : undefined;
    }
    case "partition-received":
      return { level: "info", format: did("received", "partition", "from other replicas") };
    case "row-damaged":
      return { level: "error", format: did("found", "damaged row", "in its storage") };
    case "key-lost":
      return { level: "error", format: did("lost", "key", "with no readable copy") };
    default:
      return undefined;
  }
}
