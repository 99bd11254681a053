/**
 * Runs the later commands of a run (`protocol/run.ts`), in order and in the input in which the plan
 * of its first command has run. No other request can come between them.
 *
 *     a get or a put        on the leader's own row (`plain-commands.ts`)
 *     any other command     on a view of its key, which the following commands of that key share
 *
 * Each commit becomes pending at once (`staged-commits.ts`), so the next command sees it.
 *
 * One rule covers all that is unusual. A later command never waits, and it fails only if the
 * command itself refuses its input or the key's value. At any other obstacle, and at the limits of
 * its work, the run ends. The command then is the first one of the next run, where it has a plan.
 */
import type { Instant } from "../base/instant.ts";
import { advance } from "../base/steps.ts";
import { CommandRun, type CommandSettings } from "../commands/command-run.ts";
import { commandOf } from "../commands/table.ts";
import { recordBytes } from "../model/causality/record-codec.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import type { Key } from "../model/keys/key.ts";
import type { CoreReceipt, Failed, Outcome } from "../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { RUN_BYTES_MAX } from "../protocol/run.ts";
import { DAMAGED } from "../storage/engine.ts";
import { fullReceipt } from "../quorum/operation.ts";
import { callOfWrite, outcomeOf } from "../plans/command-plan.ts";
import { Draft, type DraftKey, entryBytesMax, smallRemovalRowsOf } from "../plans/draft.ts";
import { type PlannedWrite, planTimeOf } from "../plans/plan.ts";
import type { Reads } from "../plans/prepare.ts";
import { UniqueCheck } from "../plans/unique-plan.ts";
import {
  commandSettingsOf,
  replyOutcome,
  runInSteps,
  valueOutcome,
} from "../quorum/reads/read-outcomes.ts";
import { hasCurrentRows, plainGet, plainPut, plainPutOutcome } from "./plain-commands.ts";
import type { Term } from "./term.ts";
import {
  deltaBytes,
  type LinearizableEnv,
  logRowOf,
  type StagedCommits,
} from "./staged-commits.ts";

/** The rows and the outcomes of a run have at most this size, or this share of an entry. */
export const RESULT_BYTES_MAX: number = 2 * RUN_BYTES_MAX;
const ENTRY_RATIO = 1 / 4;
/** A run ends once it has opened views on stored rows of this size. */
const LOADED_BYTES_MAX = 4 * 1024 * 1024;
/** The work of a run, in slices. */
const SLICES_MAX = 4;
/** About the size of an encoded outcome, besides its data. */
const OUTCOME_BYTES = 32;

/** The operation of the run. */
export interface RunWrite extends PlannedWrite {
  readonly env: LinearizableEnv;
  expiredKeys(keys: readonly Key[]): readonly Key[];
}

/**
 * Returns the keys of later commands that the prepare of the first one should include. Otherwise a
 * run would end at each key that needs a quorum read or a removal.
 */
export function keysToPrepare(
  now: Instant,
  { env, admitted, keys }: RunWrite,
  term: Term,
  commands: readonly ClientRequest[],
): readonly Key[] {
  // Gets and puts normally need no prepare, but a first one that does makes that less likely.
  const isUsual = !isPlain(admitted.request) && hasCurrentRows(env, term, admitted.rowId.partition);
  const prepared = new Set<Key>();
  let bytes = 0;
  for (const command of commands) {
    const { key } = command;
    if ((isUsual && isPlain(command)) || prepared.has(key)) continue;
    if (term.holds.ofKey(env.layout().partitioner, key) !== undefined) break;
    const row = keys.row(key);
    // The earlier commands must not wait for such a key.
    if (row === DAMAGED || keys.isHeld(key)) break;
    const collection = keys.of(key).collection(now);
    if (collection !== undefined && collection.index(now) === undefined) break;
    prepared.add(key);
    if ((bytes += recordBytes(row.record)) > LOADED_BYTES_MAX) break;
  }
  return [...prepared];
}

export class LaterCommands {
  readonly #now: Instant;
  readonly #write: RunWrite;
  readonly #commands: readonly ClientRequest[];
  readonly #staged: StagedCommits;
  readonly #term: Term;
  readonly #hasCurrentRows: boolean;
  readonly #receipt: CoreReceipt;
  readonly #outcomes: Outcome[] = [];
  /** These count down to the limits of the run. The first two do not include the staged rows. */
  #bytesLeft: number;
  #rowsLeft: number;
  #loadedBytesLeft = LOADED_BYTES_MAX;
  /** Becomes false once the commands of a shared view had to be discarded. */
  #sharesViews = true;

  constructor(
    now: Instant,
    write: RunWrite,
    term: Term,
    commands: readonly ClientRequest[],
    staged: StagedCommits,
  ) {
    const { env, admitted } = write;
    this.#now = now;
    this.#write = write;
    this.#commands = commands;
    this.#staged = staged;
    this.#term = term;
    this.#hasCurrentRows = hasCurrentRows(env, term, admitted.rowId.partition);
    this.#receipt = fullReceipt(env, admitted);
    this.#bytesLeft = Math.min(RESULT_BYTES_MAX, entryBytesMax(env) * ENTRY_RATIO);
    this.#rowsLeft = SLICES_MAX * env.collections.sliceRows;
  }

  /** Returns the outcome of the first command, with those of the later ones that have run. */
  run(first: Outcome): Outcome {
    const { env, admitted } = this.#write;
    const { partition } = admitted.rowId;
    this.#bytesLeft -= outcomeBytes(first);
    env.localReplica.prefetch(this.#commands.map(({ key }) => ({ partition, key })));
    while (this.#outcomes.length < this.#commands.length && this.#hasRoom(0, 0)) {
      if (!this.#runNext(this.#commands[this.#outcomes.length]!)) break;
    }
    return this.#outcomes.length > 0 ? ({ ...first, later: this.#outcomes } as Outcome) : first;
  }

  /**
   * Runs one command on the view. Returns undefined if the view must be discarded, because it
   * cannot undo the changes of a command that has failed or is not complete.
   */
  runOnView(
    command: ClientRequest,
    view: KeyView,
    settings: CommandSettings,
  ): CommandRun | Failed | undefined {
    const call = command.operation === "query" ? command.body : callOfWrite(command);
    if (commandOf(call).isCostly) return undefined;
    const { changeCount } = view;
    const run = new CommandRun(call, settings);
    const steps = runInSteps(this.#write.env, run, view);
    let step = steps.next();
    while (step.done !== true && (this.#rowsLeft -= step.value) > 0) step = steps.next();
    if (step.done !== true) return undefined;
    // Rule L46: A command that fails must have no effect.
    if (step.value !== undefined) return view.changeCount === changeCount ? step.value : undefined;
    const isTooLarge = view.isCleared && view.stored.chunkCount > settings.removalRows;
    return run.isDone && !isTooLarge ? run : undefined;
  }

  /** Returns false if the run ends before this command. */
  #runNext(command: ClientRequest): boolean {
    const { env, admitted } = this.#write;
    const { operation } = command;
    if (!this.#mayRun(command)) return false;
    if (operation === "get") return this.#get(command);
    const isPlainPut = operation === "put" && this.#hasCurrentRows;
    const change = isPlainPut ? plainPut(this.#now, env, admitted, command) : undefined;
    if (change === undefined) return this.#runOnNewView(command);
    return this.#add(command, [change], [plainPutOutcome(env, command, change, this.#receipt)]);
  }

  #mayRun(command: ClientRequest): boolean {
    const { env, admitted } = this.#write;
    const { operation, key } = command;
    // Rule X2: The request has waited only for the scope of its first command.
    if (this.#term.holds.ofKey(env.layout().partitioner, key) !== undefined) return false;
    if (operation !== "put" && operation !== "delete") env.sizeLimits.onUse(this.#now, key);
    if (isReadOnly(operation)) return true;
    if (env.turns.find(this.#now, admitted, key) !== undefined) return false;
    return env.sizeLimits.of(key)?.mustWait(command) !== true && !env.checkSpace?.(command);
  }

  #get(get: ClientRequest): boolean {
    const { env, admitted } = this.#write;
    const receipt = this.#receipt;
    let outcome = this.#hasCurrentRows
      ? plainGet(this.#now, env, admitted, get, receipt)
      : undefined;
    if (outcome === undefined) {
      // Rule L57: The whole run would wait until the pending changes of this key are chosen.
      if (admitted.request.isShared) return false;
      const row =
        this.#isReady({ keys: [get.key], needsQuorum: true }) && this.#write.keys.row(get.key);
      if (row === false || row === DAMAGED) return false;
      const asked = { request: get, rules: admitted.rules };
      outcome = valueOutcome(env, asked, row.record, receipt, planTimeOf(env, admitted));
    }
    return this.#add(get, NO_CHANGES, [outcome]);
  }

  #isReady(reads: Reads): boolean {
    const write = this.#write;
    // Rule L14: The row may lack entries. Rule L19: An expired key must be deleted first.
    return write.keys.isPrepared(this.#now, reads) && write.expiredKeys(reads.keys).length === 0;
  }

  /** Runs the command, and the following ones that can share its view, as one commit. */
  #runOnNewView(command: ClientRequest): boolean {
    const write = this.#write;
    const { env, admitted } = write;
    const { key } = command;
    const unique = isReadOnly(command.operation)
      ? undefined
      : UniqueCheck.of(command, env.layout().catalogue);
    const own = { keys: [key], needsQuorum: true };
    if (!this.#isReady(unique?.extend(write, own, own.keys) ?? own)) return false;
    const draft = new Draft(write, planTimeOf(env, admitted));
    const opened = draft.open(this.#now, key)!;
    if ("kind" in opened || opened.collection?.unconfirmed.length) return false;
    this.#loadedBytesLeft -= recordBytes(opened.view.stored.header);
    const commands = this.#commandsOfView();
    const planned = this.#plan(commands, draft, opened);
    const isStaged =
      planned !== undefined &&
      unique?.check(write, planned.changes) === undefined &&
      this.#add(
        commands.find(({ operation }) => !isReadOnly(operation)) ?? command,
        planned.changes,
        planned.outcomes,
      );
    if (isStaged || commands.length === 1) return isStaged;
    // One of the commands is the obstacle, and the earlier ones must still run.
    this.#sharesViews = false;
    return true;
  }

  /** A feed shows each write, and a size limit or a unique index checks each one. */
  #commandsOfView(): readonly ClientRequest[] {
    const { env } = this.#write;
    const [all, from] = [this.#commands, this.#outcomes.length];
    const { key } = all[from]!;
    const isOfView = (command: ClientRequest | undefined): boolean =>
      command?.key === key && command.body !== undefined && this.#mayRun(command);
    let end = from + 1;
    const mayShare =
      this.#sharesViews &&
      all[from]!.body !== undefined &&
      // Rule L45: The feed would show only the last of several changes to a part.
      !env.journals.hasFeed(key) &&
      env.sizeLimits.of(key) === undefined &&
      env.layout().catalogue.uniqueIndexesOf(key) === undefined;
    while (mayShare && isOfView(all[end])) end++;
    return all.slice(from, end);
  }

  /** Returns undefined unless one commit can stand for all of the commands. */
  #plan(
    commands: readonly ClientRequest[],
    draft: Draft,
    opened: DraftKey,
  ): { readonly changes: readonly RowChange[]; readonly outcomes: readonly Outcome[] } | undefined {
    const { env, admitted } = this.#write;
    const { key, view } = opened;
    const usual = commandSettingsOf(env, admitted, key, smallRemovalRowsOf(env, key));
    const settings = { ...usual, origin: `${usual.origin}.${this.#outcomes.length}` };
    const runs: (CommandRun | Failed)[] = [];
    for (const command of commands) {
      const run = this.runOnView(command, view, settings);
      // A value that is too large must fail even if a later command removes it.
      if (run === undefined || !this.#hasRoom(view.writtenBytes, 0)) return undefined;
      runs.push(run);
    }
    // A clear leaves no trace of the writes before it, which `WATCH` must notice.
    if (view.isCleared && view.steps.length === 1 && view.writtenBytes > 0) return undefined;
    if (draft.isExpiring(opened)) return undefined;
    const step = advance(draft.allChanges([opened]), this.#rowsLeft);
    if (step.done !== true || "kind" in step.value) return undefined;
    const changes = step.value;
    const header = changes.at(-1)?.key === key ? changes.at(-1)!.delta : view.stored.header;
    const outcomes = runs.map((run, at) => {
      if ("kind" in run) return run;
      if (commands[at]!.operation === "query") return replyOutcome(run, this.#receipt);
      return outcomeOf(env, commands[at]!, run, header, this.#receipt);
    });
    return { changes, outcomes };
  }

  /** Completes commands of one key. Returns false, and does nothing, if they do not fit. */
  #add(
    command: ClientRequest,
    changes: readonly RowChange[],
    outcomes: readonly Outcome[],
  ): boolean {
    let bytes = 0;
    for (const outcome of outcomes) bytes += outcomeBytes(outcome);
    if (!this.#hasRoom(bytes, changes.length)) return false;
    if (changes.length > 0) {
      const rows = changes.map((change) => logRowOf(this.#write, change, false));
      if (!this.#hasRoom(bytes + deltaBytes(rows), 0)) return false;
      if (this.#staged.add(this.#now, command, changes, rows) !== undefined) return false;
    }
    this.#bytesLeft -= bytes;
    for (const outcome of outcomes) this.#outcomes.push(outcome);
    return true;
  }

  /** An entry of several groups is merged in one turn, and the reply must fit beside its rows. */
  #hasRoom(bytes: number, rows: number): boolean {
    const staged = this.#staged;
    if (staged.bytes + bytes > this.#bytesLeft || this.#loadedBytesLeft < 0) return false;
    return staged.rows.length + rows <= this.#rowsLeft;
  }
}

const NO_CHANGES: readonly RowChange[] = [];

function isPlain({ operation }: ClientRequest): boolean {
  return operation === "get" || operation === "put";
}

export function outcomeBytes(outcome: Outcome): number {
  let bytes = OUTCOME_BYTES + outcome.context.length;
  if (outcome.kind === "found") for (const { value } of outcome.siblings) bytes += value.length;
  else if (outcome.kind === "reply") bytes += outcome.command.replyBytes?.(outcome.reply) ?? 0;
  else if (outcome.kind === "failed") bytes += outcome.detail.length;
  return bytes;
}
