/**
 * Union, intersection and difference of sets and sorted sets. A member of a set has the score 1.
 *
 * An intersection reads its smallest key and a difference its first key, and both look up those
 * members in the other keys. Only a union reads all keys.
 */
import { redisKey } from "../../session/redis-key.ts";
import { BTree } from "../../../../core/base/b-tree.ts";
import type { DataType } from "../../../../core/model/crdt/data-type.ts";
import { scoreOf } from "../../../../core/model/crdt/score.ts";
import type { Key } from "../../../../core/model/keys/key.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import { CommandFailure } from "../../../../core/commands/command-failure.ts";
import { WRONG_TYPE } from "../../resp/redis-error.ts";
import type { DataSession } from "../../session/data-session.ts";
import { inPages, loaded, mapPages, type Pages, PartPages } from "./part-pages.ts";
import { mapTasks, type Task } from "../../tasks/task.ts";
import { SUMMARY } from "../../../../core/commands/keys.ts";

export type SetOperation = "union" | "inter" | "diff";
export type Scored = readonly [name: string, score: number];

export interface Combination {
  readonly operation: SetOperation;
  readonly keys: CommandArgs;
  /** Sorted sets are accepted only if this is present. */
  readonly scoring?: {
    readonly weights: readonly number[];
    readonly aggregate: (one: number, other: number) => number;
  };
}

interface Operand {
  readonly key: Key;
  readonly dataType: DataType;
  readonly size: number;
  readonly weight: number;
}

/** Yields each member of the result once, in no particular order. */
export function* combine(session: DataSession, combination: Combination): Pages<Scored> {
  const { operation, scoring } = combination;
  const aggregate = scoring?.aggregate ?? Math.max;
  const operands = [...(yield* operandsOf(session, combination))];
  // Redis aggregates in this order too, which matters for rounding and for infinite scores.
  if (operation !== "diff") operands.sort((one, other) => one.size - other.size);
  if (operation === "union") return yield* union(session, operands, aggregate);
  for (const next of membersOf(session, operands[0]!)) {
    let page = yield* loaded(next);
    for (const operand of operands.slice(1)) {
      if (page.length === 0) break;
      const names = page.map(([name]) => name);
      const { parts } = yield* new PartPages(session, operand.key, operand.dataType).named(names);
      const found = new Map(parts.map(([name, value]) => [name, value]));
      page = page.flatMap(([name, score]): Scored[] => {
        const value = found.get(name);
        if (operation === "diff") return value === undefined ? [[name, score]] : [];
        return value === undefined ? [] : [[name, aggregate(score, weighted(operand, value))]];
      });
    }
    yield page;
  }
}

/** Counts the members of the result, and stops reading once there are `limit`. */
export function* countMembers(pages: Pages<Scored>, limit: number): Task<number> {
  let count = 0;
  for (const next of pages) if ((count += (yield* loaded(next)).length) >= limit) return limit;
  return count;
}

/** Throws if a key has the wrong type. */
export function operandsOf(
  { keyspace, bucket }: DataSession,
  { keys, scoring }: Combination,
): Task<readonly Operand[]> {
  return mapTasks([...keys.entries()], function* ([index, arg]) {
    const key = redisKey(bucket, arg);
    const { dataType = "set", size } = yield* keyspace.send(key, SUMMARY, undefined);
    const isAccepted = dataType === "set" || (dataType === "sorted-set" && scoring !== undefined);
    if (!isAccepted) throw new CommandFailure(WRONG_TYPE.text);
    return { key, dataType, size, weight: scoring?.weights[index] ?? 1 };
  });
}

function* union(
  session: DataSession,
  operands: readonly Operand[],
  aggregate: (one: number, other: number) => number,
): Pages<Scored> {
  // Unlike a Map, a tree never pauses to grow.
  const scores = new BTree<number>();
  for (const operand of operands) {
    for (const next of membersOf(session, operand)) {
      const page = yield* loaded(next);
      for (const [name, score] of page) {
        const before = scores.get(name);
        scores.set(name, before === undefined ? score : aggregate(before, score));
      }
    }
  }
  yield* inPages(scores.range());
}

function membersOf(session: DataSession, operand: Operand): Pages<Scored> {
  const pages = new PartPages(session, operand.key, operand.dataType).all();
  return mapPages(pages, ([name, value]) => [name, weighted(operand, value)]);
}

function weighted({ dataType, weight }: Operand, value: Uint8Array): number {
  return (dataType === "set" ? 1 : scoreOf(value)) * weight || 0;
}
