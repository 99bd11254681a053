/**
 * Commands on keys, whatever they hold.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { throughLanes } from "../../../client/request/lanes.ts";
import type { Step } from "../../../core/model/crdt/change.ts";
import type { Shape } from "../../../core/model/crdt/shape.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import { ALL_KEYS, type Answer, Ask, type Command, reads, writes } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { lifeEnd, type LifeOption, lifeStep } from "./support/lifetime.ts";
import { Refusal } from "../resp/refusal.ts";
import { type Reply, Status } from "../resp/reply.ts";
import { changing, looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { optionOf, textOf } from "../resp/word.ts";
import { decide } from "./support/decision.ts";

/** As Redis calls them. */
export const TYPES: Readonly<Record<Shape, string>> = {
  text: "string",
  hash: "hash",
  set: "set",
  "sorted-set": "zset",
  list: "list",
};
const SEEN = { concurrently: "It deletes what it sees: what is written at the same time stays." };
const LONGEST = { concurrently: "Of two times that are set at once the longer one counts." };
const LIFE_CONDITIONS = ["NX", "XX", "GT", "LT"];

export const KEY_COMMANDS: readonly Command[] = [
  writes("del", -2, "Deletes keys, and says how many there were.", remove, {
    keys: ALL_KEYS,
    ...SEEN,
  }),
  writes("unlink", -2, "As DEL.", remove, { keys: ALL_KEYS, ...SEEN }),
  reads("exists", -2, "How many of the keys there are.", exists, { keys: ALL_KEYS }),
  reads("touch", -2, "As EXISTS.", exists, { keys: ALL_KEYS }),
  reads("type", 2, "What the key holds.", (session, words) => {
    return lookAt(session, words, ({ shape }) => new Status(shape ? TYPES[shape] : "none"));
  }),
  writes("expire", -3, "The key lives for so many seconds.", expire("EX"), LONGEST),
  writes("pexpire", -3, "The key lives for so many milliseconds.", expire("PX"), LONGEST),
  writes("expireat", -3, "The key lives until then, in seconds.", expire("EXAT"), LONGEST),
  writes("pexpireat", -3, "The key lives until then, in milliseconds.", expire("PXAT"), LONGEST),
  writes("persist", 2, "The key lives for ever.", persist, LONGEST),
  reads(
    "ttl",
    2,
    "How many seconds the key still lives: -1 for ever, -2 when it is not there.",
    lifeLeft((endMs) => Math.round((endMs - Date.now()) / 1000)),
  ),
  reads(
    "pttl",
    2,
    "The same in milliseconds.",
    lifeLeft((endMs) => endMs - Date.now()),
  ),
  reads(
    "expiretime",
    2,
    "Until when the key lives, in seconds.",
    lifeLeft((endMs) => Math.round(endMs / 1000)),
  ),
  reads(
    "pexpiretime",
    2,
    "The same in milliseconds.",
    lifeLeft((endMs) => endMs),
  ),
];

async function remove(session: Session, words: Words): Promise<Reply> {
  let count = 0;
  // A key that is named twice is deleted once.
  const keys = new Set(words.slice(1).map((word) => keyIn(session.bucket, word)));
  await throughLanes([...keys], async (key) => {
    const done = await session.keyspace.ask(clientRequest({ operation: "delete", key }));
    if (done.kind === "deleted" && done.existed) count++;
  });
  return count;
}

async function exists(session: Session, words: Words): Promise<Reply> {
  const seen = await throughLanes(words.slice(1), async (word) => {
    const key = keyIn(session.bucket, word);
    return new SeenKey(await session.keyspace.ask(looking(key))).shape !== undefined;
  });
  return seen.filter(Boolean).length;
}

function lookAt({ bucket }: Session, words: Words, read: (seen: SeenKey) => Reply): Ask {
  return new Ask(looking(keyIn(bucket, words[1]!)), (done) => read(new SeenKey(done)));
}

function lifeLeft(tell: (endMs: number) => number): Command["run"] {
  return (session, words) =>
    lookAt(session, words, ({ shape, endMs }) => {
      if (shape === undefined) return -2;
      return endMs === Infinity ? -1 : Math.max(0, tell(endMs));
    });
}

function expire(option: LifeOption): Command["run"] {
  return (session, words): Answer => {
    const endMs = lifeEnd(option, words[2], optionOf(words[0]).toLowerCase());
    const conditions = words.slice(3).map((word) => optionOf(word));
    if (conditions.length === 0) return living(session, words[1]!, endMs);
    const unknown = conditions.findIndex((each) => !LIFE_CONDITIONS.includes(each));
    if (unknown >= 0) throw new Refusal(`ERR Unsupported option ${textOf(words[unknown + 3]!)}`);
    refuseTogether(conditions);
    const key = keyIn(session.bucket, words[1]!);
    return decide(session.keyspace, key, undefined, (seen) => {
      const isAllowed = conditions.every((each) => allows(each, seen.endMs, endMs));
      if (seen.shape === undefined || !isAllowed) return { steps: [], reply: 0 };
      return { steps: [lifeStep(endMs)], reply: 1 };
    });
  };
}

function refuseTogether(conditions: readonly string[]): void {
  const given = new Set(conditions);
  if (given.has("NX") && given.size > 1) {
    throw new Refusal("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if (given.has("GT") && given.has("LT")) {
    throw new Refusal("ERR GT and LT options at the same time are not compatible");
  }
}

function allows(condition: string, nowMs: number, endMs: number): boolean {
  if (condition === "NX") return nowMs === Infinity;
  if (condition === "XX") return nowMs !== Infinity;
  return condition === "GT" ? endMs > nowMs : endMs < nowMs;
}

/** 1 when there is such a key. */
function living({ bucket }: Session, word: Uint8Array, endMs: number): Ask {
  const step = lifeStep(endMs);
  return new Ask(changing(keyIn(bucket, word), undefined, [step]), (done) => {
    return new SeenKey(done).shape === undefined ? 0 : 1;
  });
}

function persist({ bucket }: Session, words: Words): Ask {
  const step: Step = { kind: "live", untilMs: 0 };
  return new Ask(changing(keyIn(bucket, words[1]!), undefined, [step]), (done) => {
    const { shape, endMs } = new SeenKey(done);
    return shape === undefined || endMs === Infinity ? 0 : 1;
  });
}
