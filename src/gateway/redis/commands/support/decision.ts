/**
 * Commands that read, decide and write. They decide where the client is connected, and the key's
 * home has the last word: it takes the steps only if the parts that they name are still as seen.
 *
 *     look ─▶ decide ─▶ change, if still so ─▶ it was: the reply
 *               ▲               │
 *               └───────────────┘ somebody was faster, and the home tells what is there now
 *
 * So of two who pop through different nodes each gets an element of his own, and of two who append
 * both have appended, while those who change other parts of the key hold up nobody.
 */
import { BEFORE_ANY_END, recordIn } from "../../../../client/api/collections/parts.ts";
import { keyIn } from "../../../../client/request/user-key.ts";
import { bytesEqual } from "../../../../core/base/bytes.ts";
import { joinContexts } from "../../../../core/model/causality/context.ts";
import { LIFE, Record } from "../../../../core/model/causality/record.ts";
import { pathsOf, type Step } from "../../../../core/model/crdt/change.ts";
import { markOf, partsOf } from "../../../../core/model/crdt/look.ts";
import type { Shape } from "../../../../core/model/crdt/shape.ts";
import type { Key } from "../../../../core/model/ring/key.ts";
import { type More, TWO_KEYS } from "../../session/command.ts";
import type { Words } from "../../resp/command-reader.ts";
import type { Keyspace } from "../../session/keyspace.ts";
import { Refusal } from "../../resp/refusal.ts";
import type { Reply } from "../../resp/reply.ts";
import { changing, looking, SeenKey } from "../../session/seen-key.ts";
import type { Session } from "../../session/session.ts";

export interface Decision<Told = Reply> {
  readonly steps: readonly Step[];
  readonly reply: Told;
}

/** What the home has said of some parts. */
interface Correction {
  readonly paths: ReadonlySet<string>;
  readonly parts: Record;
}

export const AT_HOME =
  "The key's home decides. While nodes cannot reach each other there may be two.";
export const POPPED: More = {
  concurrently: "The key's home decides. While there are two, both may hand out the same.",
};
export const MOVED: More = {
  keys: TWO_KEYS,
  concurrently: "Two writes: it may be seen or left in both keys, and is never in neither.",
};
const DECIDED_WITHIN_MS = 10_000;

export function decide<Told = Reply>(
  keyspace: Keyspace,
  key: Key,
  shape: Shape | undefined,
  make: (seen: SeenKey) => Decision<Told> | Promise<Decision<Told>>,
): Promise<Told> {
  return keyspace.inTurn(key, async (held) => {
    const endsAt = performance.now() + DECIDED_WITHIN_MS;
    const look = async (): Promise<Record> => recordIn(await held.ask(looking(key, shape)));
    // The home may know more than the owners that a look asks.
    const corrections: Correction[] = [];
    let record = await look();
    do {
      const { steps, reply } = await make(new SeenKey(record));
      if (steps.length === 0) return reply;
      const paths = pathsOf(steps);
      const seen = markOf(partsOf(record, paths, BEFORE_ANY_END));
      const guarded = changing(key, shape, [{ kind: "still", seen }, ...steps]);
      const parts = recordIn(await held.ask(guarded));
      if (bytesEqual(markOf(parts), seen)) return reply;
      if (paths !== undefined) corrections.push({ paths: new Set(paths), parts });
      record = paths === undefined ? parts : corrections.reduce(corrected, await look());
    } while (performance.now() < endsAt);
    throw new Refusal("OVERLOADED others were faster again and again: nothing was changed");
  });
}

/** For commands from the key of their second word to that of the third. */
export function inTurnOfBoth(
  { bucket, keyspace }: Session,
  words: Words,
  run: (held: Keyspace, from: Key, to: Key) => Promise<Reply>,
): Promise<Reply> {
  const [from, to] = [keyIn(bucket, words[1]!), keyIn(bucket, words[2]!)];
  return keyspace.inTurn([from, to], (held) => run(held, from, to));
}

function corrected({ context, dots, resets }: Record, { paths, parts }: Correction): Record {
  return new Record(
    joinContexts(context, parts.context),
    [...dots.filter(({ kind, path }) => kind !== LIFE && !paths.has(path)), ...parts.dots],
    [...resets.filter(({ path }) => !paths.has(path)), ...parts.resets],
  );
}
