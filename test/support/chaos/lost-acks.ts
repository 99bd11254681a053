/**
 * Checker `lost-writes` (no acknowledged write is lost), using the history, the GC log and the
 * final rows.
 *
 * For each key, let F be the merged final record of all its replicas:
 *
 *     (a)  F's context, together with the entries that GC removed, includes the context returned
 *          by every acknowledged write
 *     (b)  an acknowledged value that is not in F was replaced by an entitled write
 *     (c)  no value in F was replaced by an acknowledged write
 *
 * A write that did not fail is entitled to replace a value in two cases:
 *
 *     with a context     the context was returned together with that value, by a get or its put
 *     blind              it is not a put in a siblings bucket, it did not complete before the
 *                        value's put began, and its returned context, if known, covers the value
 *
 * GC excuses no missing value: (b) still requires an entitled write, and one that began before GC
 * removed the value's context.
 *
 * The dot of a value is not known here, but the context returned by its put covers that dot. Any
 * context that includes that context has therefore seen the value.
 *
 * The rule always applies in runs where no node loses its disk.
 */
import { contains, descends, joinContexts } from "#src/core/model/causality/context.ts";
import type { CausalContext } from "#src/core/model/causality/context.ts";
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../simulator/checks/base-checker.ts";
import { mergedRecord, valueOf } from "../simulator/checks/storage/stored-records.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { EventLog } from "./event-log.ts";

export function lostAcks(run: RunView, eventLog: EventLog): Checker {
  return new LostAcks(run, eventLog);
}

class LostAcks extends BaseChecker {
  readonly id = "lost-writes";
  readonly rule =
    "an acknowledged write is present at the end, unless a write that saw it replaced it";
  readonly #eventLog: EventLog;

  constructor(run: RunView, eventLog: EventLog) {
    super(run);
    this.#eventLog = eventLog;
  }

  protected override checkFinalState(run: RunView): void {
    const ofKeys = new Map<Key, HistoryEntry[]>();
    for (const key of run.keys) ofKeys.set(key, []);
    for (const entry of run.history) ofKeys.get(entry.key)!.push(entry);
    for (const [key, entries] of ofKeys) this.#checkKey(key, entries, mergedRecord(run, key));
  }

  #checkKey(key: Key, entries: readonly HistoryEntry[], final: CausalRecord): void {
    const shown = shownOf(entries);
    const live = new Set(final.dots.map(valueOf));
    const writes = entries.filter(({ operation, status }) => {
      return operation !== "get" && status !== "fail";
    });
    const known = joinContexts(final.context, this.#eventLog.removedBefore(key, Infinity));
    for (const write of writes) {
      if (write.status !== "ok" || write.context === undefined) continue;
      this.checked++;
      const label = `${key}: ${write.operation} ${write.sequence} of ${nameOf(write)}`;
      if (!descends(known, write.context)) {
        this.violations.push(`${label} was acknowledged, but no replica has it`);
      } else if (write.value !== undefined && !live.has(write.value)) {
        const isEntitled = writes.some((other) => mayReplace(other, write, shown, this.#eventLog));
        if (isEntitled) continue;
        this.violations.push(`${label} is missing, and no write that saw it replaced it`);
      }
    }
    for (const dot of final.dots) {
      const replacer = writes.find(({ context, status, value }) => {
        if (status !== "ok" || context === undefined || value === valueOf(dot)) return false;
        return contains(context, dot, dot.n);
      });
      if (replacer === undefined) continue;
      const by = `${replacer.operation} ${replacer.sequence} of ${nameOf(replacer)}`;
      this.violations.push(`${key}: ${valueOf(dot).trim()} is present, although ${by} replaced it`);
    }
  }
}

function mayReplace(
  write: HistoryEntry,
  put: HistoryEntry,
  shown: ReadonlyMap<string, ReadonlySet<string>>,
  eventLog: EventLog,
): boolean {
  if (write === put) return false;
  if (descends(eventLog.removedBefore(put.key, write.invokedAt), put.context!)) return false;
  if (write.inputContext !== undefined) {
    return shown.get(textOf(write.inputContext))?.has(put.value!) === true;
  }
  if (write.operation === "put" && write.bucket === "siblings") return false;
  if (write.status !== "ok") return true;
  if (write.completedAt! < put.invokedAt) return false;
  if (write.context === undefined) return true;
  const removed = eventLog.removedBefore(put.key, write.completedAt!);
  return descends(joinContexts(write.context, removed), put.context!);
}

/** Maps each context to the values that were returned with it. */
function shownOf(entries: readonly HistoryEntry[]): ReadonlyMap<string, ReadonlySet<string>> {
  const shown = new Map<string, Set<string>>();
  for (const { status, context, value, returned } of entries) {
    if (status !== "ok" || context === undefined) continue;
    const text = textOf(context);
    const values = shown.get(text) ?? new Set();
    shown.set(text, values);
    if (value !== undefined) values.add(value);
    for (const each of returned ?? []) values.add(each);
  }
  return shown;
}

/** A cache: contexts are immutable, and each is looked up many times. */
const texts = new WeakMap<CausalContext, string>();

function textOf(context: CausalContext): string {
  let text = texts.get(context);
  if (text === undefined) {
    text = JSON.stringify(context);
    texts.set(context, text);
  }
  return text;
}

function nameOf({ client, value }: HistoryEntry): string {
  return value === undefined ? client : `${client} (${value.replace(/\.*$/, "").trim()})`;
}
