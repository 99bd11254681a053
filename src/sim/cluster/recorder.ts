/**
 * Records the history, counters and trace of a run, and notifies its observers.
 *
 * The recorder never acts on the cluster. It keeps one list per hook, so an unused hook costs only
 * an empty loop.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { NodeIdentity } from "../../core/cluster/identity/identity.ts";
import type { RestoreVerdict } from "../../core/cluster/startup/restore-check.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import { type Message, unbatched } from "../../core/node/messages.ts";
import type { Outcome } from "../../core/protocol/outcomes.ts";
import { decodeRangeResult } from "../../core/protocol/range.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import type { RowRead, RowWrite } from "../../core/storage/engine.ts";
import type { RestartKind } from "../storage/model-identity.ts";
import type { FaultKind } from "./faults.ts";
import { type CommandEntry, isCommandKey } from "./commands.ts";
import type { HistoryEntry } from "./history.ts";
import type { IndexQueryRecord } from "./index-history.ts";
import type { Observer } from "./observer.ts";
import { Trace } from "./trace.ts";
import type { LogEngineEventName } from "../storage/simulated-storage.ts";

/** A core event kind, followed by its reason or outcome if the recorder counts those separately. */
type CoreEventName<Event extends CoreEvent = CoreEvent> = Event extends {
  kind: "epoch-allocated" | "message-dropped";
}
  ? `${Event["kind"]}/${Event["reason"]}`
  : Event extends { kind: "request-finished" }
    ? `${Event["kind"]}/${Event["outcome"]}`
    : Event extends { kind: "read-repaired" }
      ? `${Event["kind"]}/${"late" | "in-time"}`
      : Event["kind"];

/** Every name under which a run counts an event. A stale name is a compile error. */
export type EventName =
  | CoreEventName
  | LogEngineEventName
  | "row-loaded"
  | `restore-check/${Exclude<RestoreVerdict, "wait"> | "emptied"}`
  | `subset/${"read" | "write" | "read-write" | "skipped"}`;

type Hooks = { readonly [Hook in keyof Observer]-?: NonNullable<Observer[Hook]>[] };

export class Recorder {
  readonly trace: Trace = new Trace();
  readonly history: HistoryEntry[] = [];
  /** Commands and unconfirmed gets, to whose values the checkers of `history` do not apply. */
  readonly commandRequests: HistoryEntry[] = [];
  /** Event counts by kind, or by kind and detail where the detail matters. */
  readonly eventDetails: Map<EventName, number> = new Map();
  readonly faults: Map<FaultKind, number> = new Map();
  /** The total number of faults of all kinds. */
  faultsInjected = 0;
  readonly #clock: { readonly now: Instant };
  readonly #hooks: Hooks = {
    onInvoke: [],
    onReply: [],
    onRangeInvoke: [],
    onRange: [],
    onCommand: [],
    onIndexQuery: [],
    onEvent: [],
    onPersist: [],
    onRejected: [],
    onDurable: [],
    onHint: [],
    onMetadata: [],
    onRequest: [],
    onResponse: [],
    onRead: [],
    onBoot: [],
    onFailed: [],
    onSend: [],
    onReceive: [],
    onCrash: [],
    onRestart: [],
    onFault: [],
  };

  constructor(clock: { readonly now: Instant }) {
    this.#clock = clock;
  }

  observe(observer: Observer): void {
    for (const name of Object.keys(this.#hooks) as (keyof Observer)[]) {
      const hook: ((...args: never[]) => void) | undefined = observer[name];
      if (hook !== undefined) (this.#hooks[name] as unknown[]).push(hook.bind(observer));
    }
  }

  command(entry: CommandEntry): void {
    for (const hook of this.#hooks.onCommand) hook(entry);
  }

  indexQuery(query: IndexQueryRecord): void {
    for (const hook of this.#hooks.onIndexQuery) hook(query);
  }

  invoke(entry: HistoryEntry): void {
    if (isCommand(entry)) return void this.commandRequests.push(entry);
    if (entry.operation === "range") {
      for (const hook of this.#hooks.onRangeInvoke) hook(entry);
      return;
    }
    this.history.push(entry);
    for (const hook of this.#hooks.onInvoke) hook(entry, this.#clock.now);
  }

  reply(entry: HistoryEntry, outcome: CallOutcome): void {
    if (isCommand(entry)) return;
    if (entry.operation === "range") {
      const result = outcome.kind === "result" ? decodeRangeResult(outcome.result) : undefined;
      for (const hook of this.#hooks.onRange) hook(entry, result);
      return;
    }
    for (const hook of this.#hooks.onReply) hook(entry, outcome, this.#clock.now);
  }

  /** Counts an occurrence that is not emitted by a node along with the node events. */
  count(name: EventName): void {
    this.eventDetails.set(name, (this.eventDetails.get(name) ?? 0) + 1);
  }

  event(node: NodeId, event: CoreEvent): void {
    const detail = detailOf(event);
    this.eventDetails.set(detail, (this.eventDetails.get(detail) ?? 0) + 1);
    for (const hook of this.#hooks.onEvent) hook(node, event, this.#clock.now);
  }

  fault(kind: FaultKind, node?: NodeId, key?: Key): void {
    this.faultsInjected++;
    this.faults.set(kind, (this.faults.get(kind) ?? 0) + 1);
    for (const hook of this.#hooks.onFault) hook(kind, node, key, this.#clock.now);
  }

  persist(node: NodeId, writes: readonly RowWrite[], token: number): void {
    for (const hook of this.#hooks.onPersist) hook(node, writes, token, this.#clock.now);
  }

  rejected(node: NodeId, write: RowWrite): void {
    this.fault("write-rejected", node, write.key);
    for (const hook of this.#hooks.onRejected) hook(node, write);
  }

  hint(node: NodeId, write: RowWrite): void {
    for (const hook of this.#hooks.onHint) hook(node, write, this.#clock.now);
  }

  metadata(node: NodeId, writes: readonly RowWrite[]): void {
    for (const hook of this.#hooks.onMetadata) hook(node, writes, this.#clock.now);
  }

  request(node: NodeId, request: ClientRequest): void {
    for (const hook of this.#hooks.onRequest) hook(node, request, this.#clock.now);
  }

  response(node: NodeId, id: number, outcome: Outcome): void {
    for (const hook of this.#hooks.onResponse) hook(node, id, outcome, this.#clock.now);
  }

  durable(node: NodeId, token: number): void {
    for (const hook of this.#hooks.onDurable) hook(node, token, this.#clock.now);
  }

  read(node: NodeId, key: Key, row: RowRead): void {
    for (const hook of this.#hooks.onRead) hook(node, key, row, this.#clock.now);
  }

  boot(node: NodeId, identity: NodeIdentity): void {
    for (const hook of this.#hooks.onBoot) hook(node, identity, this.#clock.now);
  }

  failed(node: NodeId, problem: string): void {
    for (const hook of this.#hooks.onFailed) hook(node, problem, this.#clock.now);
  }

  send(from: NodeId, to: NodeId, message: Message): void {
    for (const each of unbatched(message)) {
      for (const hook of this.#hooks.onSend) hook(from, to, each, this.#clock.now);
    }
  }

  receive(from: NodeId, to: NodeId, message: Message): void {
    for (const each of unbatched(message)) {
      for (const hook of this.#hooks.onReceive) hook(from, to, each, this.#clock.now);
    }
  }

  crash(node: NodeId): void {
    for (const hook of this.#hooks.onCrash) hook(node, this.#clock.now);
  }

  restart(node: NodeId, kind: RestartKind): void {
    for (const hook of this.#hooks.onRestart) hook(node, kind, this.#clock.now);
  }
}

/**
 * Returns the event's kind and, where relevant, its detail, such as `epoch-allocated/boot-floor`.
 */
function detailOf(event: CoreEvent): CoreEventName {
  switch (event.kind) {
    case "epoch-allocated":
      return joined(event.kind, event.reason);
    case "message-dropped":
      return joined(event.kind, event.reason);
    case "request-finished":
      return joined(event.kind, event.outcome);
    case "read-repaired":
      return event.late ? "read-repaired/late" : "read-repaired/in-time";
    default:
      return event.kind;
  }
}

const joinedNames: Map<string, Map<string, string>> = new Map();

/**
 * Caches the joined names, because building a string would dominate the cost of counting an event.
 */
function joined<Kind extends string, Detail extends string>(
  kind: Kind,
  detail: Detail,
): `${Kind}/${Detail}` {
  let names = joinedNames.get(kind);
  if (names === undefined) {
    names = new Map();
    joinedNames.set(kind, names);
  }
  let name = names.get(detail);
  if (name === undefined) {
    name = `${kind}/${detail}`;
    names.set(detail, name);
  }
  return name as `${Kind}/${Detail}`;
}

function isCommand({ operation, key, isUnconfirmed }: HistoryEntry): boolean {
  return operation === "mutate" || isUnconfirmed === true || isCommandKey(key);
}
