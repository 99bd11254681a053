/**
 * Runs one command, and applies the rules that all commands share: the check of the type, the
 * bucket's default TTL, and the keyspace event of a key that ends.
 */
import { complete, isSteps, type Steps } from "../base/steps.ts";
import { type DataType, typeMismatch } from "../model/crdt/data-type.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import { takeWithinRows } from "./changes.ts";
import { CommandFailure } from "./command-failure.ts";
import type { CommandCall, CommandContext, EventClass } from "./command.ts";
import { commandOf } from "./table.ts";

export interface CommandSettings extends Pick<
  CommandContext,
  "origin" | "valueBytesMax" | "removalRows"
> {
  /** The default TTL of the key's bucket. */
  readonly defaultTtlMs: number | undefined;
  readonly catalogue: { notifies(eventClass: EventClass): boolean };
}

type Rest = Parameters<CommandContext["continueWith"]>[0];

const NO_EVENTS: readonly string[] = [];
/** Leaves a command that can begin only after a write has removed more hidden parts. */
const POSTPONED = new Error("the command is postponed");

export class CommandRun implements CommandContext {
  readonly call: CommandCall;
  readonly origin: string;
  readonly valueBytesMax: number;
  readonly removalRows: number;
  /** The reply and the events are complete once `isDone` is true. */
  reply: unknown = undefined;
  events: readonly string[] = NO_EVENTS;
  isDone = false;
  /** Whether the key existed before the command. */
  existed = false;
  readonly #catalogue: CommandSettings["catalogue"];
  #defaultTtlMs: number | undefined;
  #view!: KeyView;
  #rest: Rest | undefined = undefined;
  #lastEvent: string | undefined = undefined;
  #expected: DataType | undefined = undefined;

  constructor(call: CommandCall, settings: CommandSettings) {
    this.origin = settings.origin;
    this.valueBytesMax = settings.valueBytesMax;
    this.removalRows = settings.removalRows;
    this.call = call;
    this.#catalogue = settings.catalogue;
    this.#defaultTtlMs = call.command.effect === "read" ? undefined : settings.defaultTtlMs;
  }

  /** Unless the command is then done, store the changes, and call this again with a new view. */
  proceed(view: KeyView): CommandFailure | undefined {
    return complete(this.inSteps(view));
  }

  /** Like `proceed`. The index of the view must not change between the steps. */
  *inSteps(view: KeyView): Steps<CommandFailure | undefined> {
    const { steps, dataType } = (this.#view = view);
    const rest = this.#rest;
    this.#rest = undefined;
    this.existed ||= dataType !== undefined;
    this.isDone = true;
    try {
      // A repair may have changed the type since the previous write.
      if (rest !== undefined) this.expect(this.#expected);
      const started = rest ? rest(view) : commandOf(this.call).run(view, this.call.input, this);
      const reply = isSteps(started) ? yield* started : started;
      if (rest === undefined) this.reply = reply;
    } catch (error) {
      if (error instanceof CommandFailure) return error;
      if (error !== POSTPONED) throw error;
      this.#rest = rest;
      this.isDone = false;
    }
    if (this.isDone) this.#finish(view, dataType === undefined || view.steps !== steps);
    return undefined;
  }

  expect(dataType: DataType | undefined): void {
    const view = this.#view;
    this.#expected = dataType;
    const detail = typeMismatch(view.dataType, dataType);
    if (detail !== undefined) throw new CommandFailure(detail, "WRONG_TYPE");
    if (dataType === undefined || this.call.command.effect === "read") return;
    if (!view.hasObsoleteData) return;
    const rows = new Set<number>();
    view.dropHidden(complete(takeWithinRows(view, view.hiddenPaths(), rows, this.removalRows)));
    if (rows.size >= this.removalRows) throw POSTPONED;
  }

  notify(eventClass: EventClass, name: string): void {
    this.#lastEvent = name;
    if (this.#catalogue.notifies(eventClass)) this.events = [...this.events, name];
  }

  takeDefaultTtlMs(): number | undefined {
    const ttlMs = this.#defaultTtlMs;
    this.#defaultTtlMs = undefined;
    return ttlMs;
  }

  continueWith(rest: Rest): void {
    this.#rest = rest;
    this.isDone = false;
  }

  /** A key is new if it was absent, or if the command has cleared it. */
  #finish(view: KeyView, isNew: boolean): void {
    const ttlMs = this.takeDefaultTtlMs();
    if (isNew && ttlMs !== undefined && view.expiresAtMs === Infinity) {
      view.expireAt(view.wallMs + ttlMs);
    }
    const mayBeGone = this.existed && (this.#lastEvent ?? "del") !== "del";
    if (mayBeGone && view.size === 0) this.notify("g", "del");
  }
}
