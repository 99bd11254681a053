/**
 * The commits of one request, on their way into its proposal. Each is checked against the limits
 * and becomes pending at once, so that the next command of the run sees it. The request must
 * propose them within the same input, or another one could build on them and overtake them.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import { ENDED_MS, keyExpiryOf } from "../model/causality/register.ts";
import { headerKeyOf, type Key } from "../model/keys/key.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { type ClientRequest, resolvesHold } from "../protocol/requests.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { DAMAGED } from "../storage/engine.ts";
import { encodeResult, type LogRow } from "../journal/written-row.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { entryBytesMax } from "../plans/draft.ts";
import type { PlanEnv } from "../plans/env.ts";
import { loadRow } from "../plans/local-rows.ts";
import type { PlannedWrite } from "../plans/plan.ts";
import type { CommitLogs } from "./commit-logs.ts";
import type { PendingRows } from "./pending-rows.ts";

export interface LinearizableEnv extends PlanEnv {
  readonly logs: CommitLogs;
  readonly pending: PendingRows;
  /** Returns a failure if the write adds data, and too many replicas are full. */
  readonly checkSpace: ((request: ClientRequest) => Failed | undefined) | undefined;
}

export class StagedCommits {
  changes: RowChange[] = [];
  rows: LogRow[] = [];
  /** Divides the rows into groups with distinct keys. */
  readonly groupSizes: number[] = [0];
  bytes = 0;
  onlyDeletes = true;
  readonly #env: LinearizableEnv;
  readonly #partition: number;
  /** Each frees the room that a commit has reserved under its bucket's size limit. */
  #reservations: (() => void)[] | undefined = undefined;

  constructor(env: LinearizableEnv, partition: number) {
    this.#env = env;
    this.#partition = partition;
  }

  /**
   * Adds the commit of a command, or returns the reason why it cannot be proposed. `command` is
   * undefined for the removal of expired or obsolete data. See `Commit.mayUseReserve`.
   */
  add(
    now: Instant,
    command: ClientRequest | undefined,
    changes: readonly RowChange[],
    rows: readonly LogRow[],
    mayUseReserve?: boolean,
  ): Failed | undefined {
    const env = this.#env;
    const { groupSizes } = this;
    const onlyDeletes = mayUseReserve ?? (command === undefined || changes.every(isDelete));
    const bytes = this.bytes + deltaBytes(rows);
    // The leader that has accepted an intent may have had a higher limit than that of its finish.
    const problem =
      (command && resolvesHold(command) ? undefined : checkSize(env, bytes)) ??
      (!onlyDeletes && env.logs.isFull(now, this.#partition) ? noSpace(env) : undefined);
    if (problem !== undefined) return problem;
    const room = command && env.sizeLimits.ofWrite(command)?.reserve(command, this.#partition);
    if (typeof room === "object") return room;
    if (room !== undefined) (this.#reservations ??= []).push(room);
    this.bytes = bytes;
    this.onlyDeletes &&= onlyDeletes;
    if (this.rows.length === 0) [this.changes, this.rows] = [changes.slice(), rows.slice()];
    else {
      // Rule L45: A journal takes a group for one write, so it would miss a key's first change.
      if (this.#isInLastGroup(command!.key)) groupSizes.push(0);
      for (const change of changes) this.changes.push(change);
      for (const row of rows) this.rows.push(row);
    }
    groupSizes[groupSizes.length - 1]! += rows.length;
    env.pending.add(changes);
    return undefined;
  }

  #isInLastGroup(key: Key): boolean {
    if (!this.#env.pending.has(key)) return false;
    const { rows } = this;
    for (let at = rows.length - this.groupSizes.at(-1)!; at < rows.length; at++) {
      if (headerKeyOf(rows[at]!.key) === key) return true;
    }
    return false;
  }

  /** Call this once the commits are in the rows, or never will be. */
  release(): void {
    if (this.#reservations !== undefined) for (const free of this.#reservations.splice(0)) free();
  }
}

/** Only the leader's rows are current, so it tells the acceptors what a change feed must show. */
export function logRowOf(write: PlannedWrite, change: RowChange, isExpiry: boolean): LogRow {
  const { env, admitted } = write;
  const { key } = change;
  const delta = change.overwrite?.record ?? encodeRecord(change.delta);
  if (!env.journals.hasFeed(key)) return { key, delta, result: EMPTY_BYTES };
  // The prepare of an open key may have read more than a full disk has stored.
  const before = env.openKeys.has(key)
    ? write.keys.row(key)
    : loadRow(env, admitted.rowId.partition, key);
  if (before === DAMAGED) return { key, delta, result: EMPTY_BYTES };
  return { key, delta, result: encodeResult(before.record, change.delta, delta, isExpiry) };
}

/** The acceptors derive the results that do not fit into the entry from their own rows. */
export function withResultsUpTo(rows: readonly LogRow[], bytesMax: number): readonly LogRow[] {
  if (rows.every(({ result }) => result.length === 0)) return rows;
  let bytes = 0;
  return rows.map((row) => {
    const fits = row.result.length === 0 || (bytes += row.result.length) <= bytesMax;
    return fits ? row : { ...row, result: EMPTY_BYTES };
  });
}

export function deltaBytes(rows: readonly LogRow[]): number {
  let bytes = 0;
  for (const { key, delta } of rows) bytes += key.length + delta.length;
  return bytes;
}

export function isDelete(change: RowChange): boolean {
  if (change.overwrite !== undefined) return false;
  return !change.isMinted || keyExpiryOf(change.delta) === ENDED_MS.deleted;
}

function checkSize(env: CoordinatorEnv, bytes: number): Failed | undefined {
  const needed = entryBytesMax(env);
  if (bytes <= needed) return undefined;
  const detail =
    `the write has ${bytes} bytes, but a linearizable bucket allows half of ` +
    `request.recordBytesMax, which is ${env.config.recordBytesMax}; nothing was written, so ` +
    "split it";
  return failed("VALUE_TOO_LARGE", detail, { needed, got: bytes });
}

function noSpace({ self }: CoordinatorEnv): Failed {
  const detail =
    `node ${self} or too many other replicas have a full disk or memory; nothing was written, ` +
    "so add space, or delete keys, which frees no disk space on lmdb";
  return failed("OVERLOADED", detail, { retryAfterMs: 200 });
}
