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
import type { Key } from "../../../../core/model/ring/key.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import { RedisError, WRONG_TYPE } from "../../resp/redis-error.ts";
import { KeySnapshot, queryRequest, summaryRequest } from "../../session/key-snapshot.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import type { DataSession } from "../../session/data-session.ts";
import { inPages, mapPages, type Pages, PartPages, loaded } from "./part-pages.ts";
import { mapTasks, type Task } from "../../session/task.ts";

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
  const { keyspace } = session;
  const { operation, scoring } = combination;
  const aggregate = scoring?.aggregate ?? Math.max;
  const operands = [...(yield* operandsOf(session, combination))];
  // Redis aggregates in this order too, which matters for rounding and for infinite scores.
  if (operation !== "diff") operands.sort((one, other) => one.size - other.size);
  if (operation === "union") return yield* union(keyspace, operands, aggregate);
  for (const next of membersOf(keyspace, operands[0]!)) {
    let page = yield* loaded(next);
    for (const operand of operands.slice(1)) {
      if (page.length === 0) break;
      const names = page.map(([name]) => name);
      const done = yield* keyspace.send(queryRequest(operand.key, operand.dataType, names));
      const found = new KeySnapshot(done).parts(operand.dataType);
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
    const { summary } = new KeySnapshot(yield* keyspace.send(summaryRequest(key)));
    const { dataType = "set", size } = summary;
    const isAccepted = dataType === "set" || (dataType === "sorted-set" && scoring !== undefined);
    if (!isAccepted) throw new RedisError(WRONG_TYPE.text);
    return { key, dataType, size, weight: scoring?.weights[index] ?? 1 };
  });
}

function* union(
  keyspace: Keyspace,
  operands: readonly Operand[],
  aggregate: (one: number, other: number) => number,
): Pages<Scored> {
  // Unlike a Map, a tree never pauses to grow.
  const scores = new BTree<number>();
  for (const operand of operands) {
    for (const next of membersOf(keyspace, operand)) {
      const page = yield* loaded(next);
      for (const [name, score] of page) {
        const before = scores.get(name);
        scores.set(name, before === undefined ? score : aggregate(before, score));
      }
    }
  }
  yield* inPages(scores.range());
}

function membersOf(keyspace: Keyspace, operand: Operand): Pages<Scored> {
  const pages = new PartPages(keyspace, operand.key, operand.dataType).all();
  return mapPages(pages, ([name, value]) => [name, weighted(operand, value)]);
}

function weighted({ dataType, weight }: Operand, value: Uint8Array): number {
  return (dataType === "set" ? 1 : scoreOf(value)) * weight || 0;
}
