/**
 * The plan of a transaction: a program that reads and writes the keys of one slot or of one
 * grouped bucket, in isolation and with one atomic write. It runs on their preferred coordinator,
 * after the earlier programs that use one of its keys (`plan-queues.ts`). It is only in the queues
 * of the keys that its caller may write, and holds the others briefly (`key-hold.ts`).
 *
 *     queued ──▶ running ──▶ prepare ──no used key has changed──▶ commit
 *                   ▲           └─ a used key has changed ─┐
 *                   └──────────────────────────────────────┘
 *
 * The keys of a program are not known in advance, so it first runs on views of the local rows, and
 * the keys that it used are prepared afterwards (`program-reads.ts`). Other writes of its keys and
 * listed ranges wait while it runs. If the prepare, an expiry or another coordinator changes one of
 * them, the program runs again. A key is read only once, so the second run normally commits. See
 * docs/internals/decisions.md#transactions-and-scripts.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { advance, complete, type Steps } from "../base/steps.ts";
import { CommandRun, type CommandSettings } from "../commands/command-run.ts";
import type { CommandCall } from "../commands/command.ts";
import { deadFromMs } from "../model/causality/register.ts";
import { type Key, kindOf } from "../model/keys/key.ts";
import { type CoreReceipt, type Outcome, type Failed, failed } from "../protocol/outcomes.ts";
import { commandRequest } from "../protocol/requests.ts";
import {
  type CallProgress,
  type ListedKeys,
  type ListQuery,
  type ProgramEnd,
  type ProgramReply,
  abortsProgram,
} from "../protocol/transaction.ts";
import { COMMIT_ROWS_MAX, commitTooLarge, type DraftKey, Draft } from "./draft.ts";
import { emptyReceipt } from "../quorum/operation.ts";
import { type PlannedWrite, type Commit, type Plan } from "./plan.ts";
import { type Reads, NO_READS } from "./prepare.ts";
import { RunWatch } from "./open-keys.ts";
import { forKeySlices, keysPerSlice } from "./paused-plan.ts";
import type { PlanQueues, QueuedPlan } from "./plan-queues.ts";
import type { DeclaredRange } from "./prepared-range.ts";
import { ProgramListings } from "./program-listings.ts";
import { ProgramReads } from "./program-reads.ts";
import { commandSettingsOf, runInSteps } from "../quorum/reads/read-outcomes.ts";

/** The failure of every command after the run has become useless. The program then runs again. */
export const RUN_AGAIN: Failed = failed("CONFLICT", "the transaction has to run again");

/** The cost of looking at a key, in the rows of `base/steps.ts`. */
const KEY_COST = 1 / 32;

interface UsedKey extends DraftKey {
  /** The version of the key when the view was opened. */
  readonly version: number;
  /** Whether a command has tried to change the key. */
  isMutated: boolean;
  readonly settings: CommandSettings;
}

/** One run of the program. */
class Run {
  /** Created at the first command, which has the time of the run. */
  draft: Draft | undefined = undefined;
  readonly opened: Map<Key, UsedKey> = new Map();
  /** The opened keys, divided into those of one row and the large collections. */
  readonly rowKeys: Key[] = [];
  readonly collections: UsedKey[] = [];
  /** The opened keys that a command has tried to change, and those among them that have a TTL. */
  readonly written: Key[] = [];
  readonly expirable: UsedKey[] = [];
  /** Whether the run has seen a key that its commit log must delete first. */
  hasExpiredKey = false;
  readonly watch: RunWatch = new RunWatch();
  listings: ProgramListings | undefined = undefined;
  /** Set at the end of the run, if its keys need a prepare. */
  reads: ProgramReads | undefined = undefined;
  /** The sums of `addedKeysOf` and `addedBytes` over the opened keys. */
  addedKeys = 0;
  addedBytes = 0;
  /** The key that could not be opened. Its prepare loads the index, or repairs the row. */
  blockedKey: Key | undefined = undefined;
  /** Whether the run has stopped because an earlier program uses one of its keys. */
  isInterrupted = false;
  /** Set while a large command is paused. It runs the rest of that command at once. */
  finishCall: (() => void) | undefined = undefined;
  /** Why the run cannot commit. */
  failure: Failed | undefined = undefined;
  end: ProgramEnd | Failed | undefined = undefined;

  close(): void {
    this.listings?.close();
    this.watch.hasChangedKey = true;
  }
}

export class ProgramPlan implements Plan {
  readonly isIsolated = true;
  readonly #queues: PlanQueues;
  /** These two are set from the first call of `run` until the program commits or ends. */
  #write: PlannedWrite | undefined = undefined;
  #queued: QueuedPlan | undefined = undefined;
  #run: Run | undefined = undefined;
  #listed: DeclaredRange[] | undefined = undefined;
  /**
   * The time of the last run, if that has seen expired keys. The next run keeps it, or it would
   * wait for the removal of further keys for as long as some expire.
   */
  #keptWallMs = Infinity;

  constructor(queues: PlanQueues) {
    this.#queues = queues;
  }

  reads(): Reads {
    return this.#run?.reads?.slice() ?? NO_READS;
  }

  writes(): readonly Key[] {
    return this.#run?.reads === undefined ? [] : this.#run.written;
  }

  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined {
    if (this.#write === undefined) {
      this.#write = write;
      this.#queued = this.#queues.arrive((at) => write.proceed(at));
      const { isOrdered, key } = write.admitted.request;
      if (isOrdered) this.#queues.join(this.#queued, key);
    }
    if (now >= write.keys.deadlineAt) return write.keys.timeoutFailure();
    this.#queued!.isWaiting = this.#queued!.blockers > 0;
    if (this.#queued!.isWaiting) return undefined;
    const run = this.#run;
    if (run !== undefined && hasTimedOut(run)) return complete(this.#finish(run, run.end!));
    // An outdated run is prepared to its end too, so that the next one finds all keys up to date.
    if (run?.reads?.advance() === true) {
      write.keys.prepareLater(now);
      return undefined;
    }
    if (run?.end !== undefined && run.blockedKey === undefined && !this.#isOutdated(run)) {
      const start = (): Steps<Commit | Outcome | "again"> => this.#checkAndFinish(run, run.end!);
      const result = write.keys.inSteps(now, start, this.#version);
      if (result !== "again") return result;
    }
    const nextRunAt = write.keys.holds.nextRunAt(now);
    if (nextRunAt > now) {
      write.env.deadlines.set(new Deadline({ onDeadline: (at) => write.proceed(at) }), nextRunAt);
      return undefined;
    }
    this.#keptWallMs = run !== undefined && keepsTime(run) ? run.draft!.wallMs : Infinity;
    run?.close();
    write.keys.startRun(now);
    this.#run = new Run();
    const { id, request, timer } = write.admitted;
    timer.begin(now, "script");
    write.env.effects.emit({
      kind: "program-due",
      run: id,
      key: request.key,
      program: request.value,
    });
    return undefined;
  }

  /** Runs a command of the program on the view of its key. See `Node.call`. */
  call(now: Instant, wallMs: number, key: Key, call: CommandCall, mayWrite: boolean): CallProgress {
    const run = this.#currentRun();
    if (run.failure !== undefined) return run.failure;
    const { keys } = this.#write!;
    run.draft ??= this.#newDraft(wallMs);
    const opened = run.opened.get(key) ?? this.#open(now, run, key, mayWrite);
    if ("kind" in opened) return endCall(run, opened);
    const steps = this.#runCommand(now, run, opened, call);
    const { sliceRows } = this.#write!.env.collections;
    let outcome: ProgramReply | Failed | undefined;
    const proceed = (rowsMax: number): CallProgress => {
      if (outcome !== undefined) return outcome;
      // A view reads the index of its key, so it must not be used once that has changed.
      const isCurrent = this.#run === run && !hasChanged(keys, opened);
      const step = isCurrent ? advance(steps, rowsMax) : undefined;
      run.finishCall = step?.done === false ? () => void proceed(Infinity) : undefined;
      if (step?.done === false) return { kind: "paused", resume: () => proceed(sliceRows) };
      return (outcome = endCall(run, (step?.value as typeof outcome) ?? RUN_AGAIN));
    };
    return proceed(sliceRows);
  }

  /** No other step of a run may see half of a command. */
  #currentRun(): Run {
    this.#run!.finishCall?.();
    return this.#run!;
  }

  /** Returns a page of keys, with the changes of the run. A failure ends the run. */
  listKeys(wallMs: number, query: ListQuery, mayWrite: boolean): ListedKeys | Failed {
    const run = this.#currentRun();
    if (run.failure !== undefined) return run.failure;
    const write = this.#write!;
    run.draft ??= this.#newDraft(wallMs);
    run.listings ??= new ProgramListings(write, (this.#listed ??= []), run.draft.wallMs, run.watch);
    const page = run.listings.list(query, mayWrite, run.opened.values());
    if (!("kind" in page)) return page;
    const key = run.listings.damagedKey;
    if (key !== undefined && !write.keys.of(key).hasQuorum) run.blockedKey = key;
    return (run.failure = page);
  }

  endProgram(now: Instant, end: ProgramEnd | Failed): void {
    const run = this.#currentRun();
    run.end = end;
    run.reads = this.#readsOf(run, end);
    const write = this.#write!;
    write.keys.holds.whileHolding(now, () => write.proceed(now));
  }

  #readsOf(run: Run, end: ProgramEnd | Failed): ProgramReads | undefined {
    const { draft, opened, blockedKey } = run;
    if (draft === undefined || run.isInterrupted || hasTimedOut(run)) return undefined;
    // A run that has failed needs no validation, unless it is going to be repeated.
    const isAborted = run.failure !== undefined || "kind" in end;
    if (isAborted && blockedKey === undefined && !this.#isOutdated(run)) return undefined;
    const listings = isAborted ? undefined : run.listings;
    const keys = run.rowKeys;
    for (const key of listings?.expired ?? []) if (!opened.has(key)) keys.push(key);
    const lastKeys = run.collections.map(({ key }) => key);
    if (blockedKey !== undefined) lastKeys.push(blockedKey);
    const used = { keys, lastKeys, listed: listings?.ranges() ?? [], runAtMs: draft.wallMs };
    return new ProgramReads(used, keysPerSlice(this.#write!.env));
  }

  /** The next transaction of its keys starts before this one is acknowledged. */
  onCommitted(now: Instant): void {
    this.end(now);
  }

  end(now: Instant): void {
    if (this.#write === undefined) return;
    const [{ env }, queued] = [this.#write, this.#queued!];
    this.#run?.close();
    this.#write = undefined;
    this.#run = undefined;
    forKeySlices(env, now, queued.keys.values(), (at, keys) =>
      this.#queues.leave(at, queued, keys),
    );
  }

  #newDraft(wallMs: number): Draft {
    return new Draft(this.#write!, Math.min(wallMs, this.#keptWallMs));
  }

  /** Whether the run is incomplete, or the keys that it has opened no longer look the same. */
  #isOutdated({ watch, collections, expirable, draft, isInterrupted }: Run): boolean {
    if (isInterrupted || watch.hasChangedKey || draft?.isAheadOfClock === true) return true;
    const { keys } = this.#write!;
    return (
      collections.some((used) => hasChanged(keys, used)) ||
      expirable.some((used) => draft!.isExpiring(used))
    );
  }

  /** Returns a number that differs after every change to what the run has seen. */
  readonly #version = (): number => {
    const run = this.#run;
    return run === undefined || this.#isOutdated(run) ? -1 : run.watch.rangeChanges;
  };

  #open(now: Instant, run: Run, key: Key, mayWrite: boolean): UsedKey | Failed {
    const { env, admitted, keys } = this.#write!;
    if (kindOf(key) !== "plain" || !env.layout().partitioner.areTogether(admitted.rowId.key, key)) {
      const detail = "a transaction can use only plain keys of one slot or one grouped bucket";
      return failed("INVALID_REQUEST", detail);
    }
    if (mayWrite) this.#queues.join(this.#queued!, key);
    if (this.#queued!.blockers > 0) {
      run.isInterrupted = true;
      return RUN_AGAIN;
    }
    const opened = run.draft!.open(now, key);
    if (opened === undefined || ("kind" in opened && !keys.of(key).hasQuorum)) run.blockedKey = key;
    if (opened === undefined || "kind" in opened) return opened ?? RUN_AGAIN;
    const { view, collection } = opened;
    const settings = commandSettingsOf(env, admitted, key, COMMIT_ROWS_MAX);
    const version = keys.versionOf(key);
    const used = { key, view, collection, version, isMutated: false, settings };
    const [{ open }, hold] = [keys.of(key), keys.holds.holdFor(mayWrite)];
    if (mayWrite) {
      hold.add(open);
      open.watchFor(run.watch);
    } else open.addReader(hold, run.watch);
    run.opened.set(key, used);
    if (collection === undefined) run.rowKeys.push(key);
    else run.collections.push(used);
    const { header } = view.stored;
    run.hasExpiredKey ||=
      admitted.rules.isLinearizable &&
      !header.isTombstone &&
      deadFromMs(header) <= run.draft!.wallMs;
    return used;
  }

  *#runCommand(
    now: Instant,
    run: Run,
    opened: UsedKey,
    call: CommandCall,
  ): Steps<ProgramReply | Failed> {
    const { env, admitted, keys } = this.#write!;
    const { key, view } = opened;
    const { effect } = call.command;
    env.sizeLimits.onUse(now, key);
    if (effect !== "read" && !opened.isMutated) {
      opened.isMutated = keys.of(key).isMutated = true;
      run.written.push(key);
      if (deadFromMs(view.stored.header) < Infinity) run.expirable.push(opened);
    }
    const excess = effect === "write" ? this.#checkQuota(run, opened, call) : undefined;
    if (excess !== undefined) return excess;
    const { changeCount, writtenBytes } = view;
    const commandRun = new CommandRun(call, opened.settings);
    run.addedKeys -= addedKeysOf(opened);
    run.addedBytes -= view.addedBytes;
    const failure = yield* runInSteps(env, commandRun, view);
    run.addedKeys += addedKeysOf(opened);
    run.addedBytes += view.addedBytes;
    if (failure !== undefined) {
      // A view cannot undo a change, so half of a command would be committed.
      if (view.changeCount !== changeCount) run.failure = failure;
      return failure;
    }
    if (!commandRun.isDone) return (run.failure = commitTooLarge(env));
    return {
      kind: "reply",
      command: call.command,
      reply: commandRun.reply,
      events: commandRun.events,
      existed: commandRun.existed,
      context: EMPTY_BYTES,
      receipt: emptyReceipt(env, admitted),
      writtenBytes: view.writtenBytes - writtenBytes,
    };
  }

  /** The keys and bytes that earlier commands have added count toward the bucket's limit. */
  #checkQuota(run: Run, own: UsedKey, call: CommandCall): Failed | undefined {
    const { env, admitted } = this.#write!;
    const limit = env.sizeLimits.of(own.key);
    if (limit === undefined) return undefined;
    const [request, otherKeys] = [commandRequest(own.key, call), run.addedKeys - addedKeysOf(own)];
    return limit.check(request, admitted.rowId.partition, otherKeys, run.addedBytes);
  }

  *#checkAndFinish(run: Run, end: ProgramEnd | Failed): Steps<Commit | Outcome | "again"> {
    const listings = run.failure !== undefined || "kind" in end ? undefined : run.listings;
    if (listings !== undefined && !(yield* listings.isCurrent())) return "again";
    return yield* this.#finish(run, end);
  }

  *#finish(run: Run, end: ProgramEnd | Failed): Steps<Commit | Outcome> {
    const { env, admitted } = this.#write!;
    if (run.failure !== undefined) return run.failure;
    if ("kind" in end) return end;
    const resultOf = (receipt: CoreReceipt): Outcome => {
      return { kind: "result", result: end.result, context: EMPTY_BYTES, receipt };
    };
    const changed: UsedKey[] = [];
    for (const used of end.commits ? run.opened.values() : []) {
      if (used.isMutated && !isDeleteOfAbsent(used)) changed.push(used);
      yield KEY_COST;
    }
    const changes = run.draft === undefined ? [] : yield* run.draft.allChanges(changed);
    if ("kind" in changes) return changes;
    if (changes.length === 0) return resultOf(emptyReceipt(env, admitted));
    const keys = changed.filter(isWritten).map(({ key }) => key);
    return { kind: "commit", changes, keys, onQuorum: resultOf };
  }
}

/** Such a run has no result that could be outdated, and another one would only time out too. */
function hasTimedOut({ end, failure }: Run): boolean {
  return (
    failure === undefined && end !== undefined && "hasTimedOut" in end && end.hasTimedOut === true
  );
}

function hasChanged(keys: PlannedWrite["keys"], used: UsedKey): boolean {
  return used.version !== keys.versionOf(used.key);
}

function endCall(run: Run, outcome: ProgramReply | Failed): ProgramReply | Failed {
  if (outcome.kind === "failed" && abortsProgram(outcome)) run.failure ??= outcome;
  return outcome;
}

function keepsTime({ hasExpiredKey, listings, expirable, draft }: Run): boolean {
  if (!hasExpiredKey && (listings?.expired.size ?? 0) === 0) return false;
  return !expirable.some((used) => draft!.isExpiring(used));
}

/** Returns 1 if the run has created the key, and -1 if it has deleted it. */
function addedKeysOf({ view }: DraftKey): number {
  if (view.steps.length === 0) return 0;
  return Number(view.dataType !== undefined) - Number(!view.stored.header.isTombstone);
}

/** Such a key has no change. BullMQ deletes five of them with every job. */
function isDeleteOfAbsent({ view, collection }: DraftKey): boolean {
  const isAbsent = collection === undefined && view.stored.header.context.length === 0;
  return isAbsent && view.isCleared && view.steps.length === 1 && view.steps[0]!.kind === "clear";
}

function isWritten({ view }: DraftKey): boolean {
  return view.steps.length > 0;
}
