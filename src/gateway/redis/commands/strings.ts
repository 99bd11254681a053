/**
 * Commands on keys that hold a text.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import type { Done } from "../../../client/request/call.ts";
import { throughLanes } from "../../../client/request/lanes.ts";
import type { Step } from "../../../core/model/crdt/change.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import {
  ALL_KEYS,
  type Answer,
  Ask,
  type Command,
  KEYS_AND_VALUES,
  reads,
  writes,
} from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import type { Keyspace } from "../session/keyspace.ts";
import { futureEnd, isLifeOption, lifeStep, ttlUntil } from "./support/lifetime.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply } from "../resp/reply.ts";
import { changing, looking, SeenKey } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { integerOf, optionOf } from "../resp/word.ts";
import { AT_HOME, decide } from "./support/decision.ts";
import { grown, rewrite, textSteps, WHOLE } from "./support/replacement.ts";
import { ReplySize } from "../resp/reply-size.ts";

const NEWEST = "Of values that are written at the same time the newest stays.";
const EMPTY = new Uint8Array(0);

export const STRING_COMMANDS: readonly Command[] = [
  reads("get", 2, "The value.", (session, words) => new Ask(getting(session, words[1]!), shown)),
  writes("set", -3, "Stores a value; with NX, XX, GET, KEEPTTL, EX, PX, EXAT, PXAT.", set, {
    concurrently: `${NEWEST} NX and XX: as SETNX.`,
  }),
  writes("setex", 4, "Stores a value for so many seconds.", setFor("EX"), {
    concurrently: NEWEST,
  }),
  writes("psetex", 4, "Stores a value for so many milliseconds.", setFor("PX"), {
    concurrently: NEWEST,
  }),
  writes("setnx", 3, "Stores a value if there is none.", setNew, { concurrently: AT_HOME }),
  writes("getset", 3, "Stores a value, and answers the one before.", getSet, {
    concurrently: AT_HOME,
  }),
  writes("getdel", 2, "Deletes a value, and answers it.", getDelete, { concurrently: AT_HOME }),
  writes("getex", -2, "The value, which lives so long from now on.", getAndExpire),
  reads("mget", -2, "The values of several keys.", getMany, {
    keys: ALL_KEYS,
    concurrently: "Each is read for itself: together they are no snapshot.",
  }),
  writes("mset", -3, "Stores several values.", setMany, {
    keys: KEYS_AND_VALUES,
    concurrently: "Each is written for itself: when one fails, others may be stored.",
  }),
  writes("msetnx", -3, "Stores several values if none of the keys is there.", setManyNew, {
    keys: KEYS_AND_VALUES,
    concurrently: "One after the other at one node; nodes do not wait for each other.",
  }),
  reads("strlen", 2, "How many bytes the value has.", (session, words) => {
    return new Ask(getting(session, words[1]!), (done) => valueIn(done)?.length ?? 0);
  }),
  reads("getrange", 4, "Bytes of the value between two places, both included.", getRange),
  reads("substr", 4, "As GETRANGE.", getRange),
  writes("append", 3, "Puts bytes behind the value.", append, { concurrently: WHOLE }),
  writes("setrange", 4, "Writes over the value from a place on.", setRange, {
    concurrently: WHOLE,
  }),
];

/** The newest of what there is. */
function valueIn(done: Done): Uint8Array | undefined {
  return done.kind === "found" ? done.siblings[0]!.value : undefined;
}

function shown(done: Done): Reply {
  return valueIn(done) ?? null;
}

function getting({ bucket }: Session, key: Uint8Array): Ask["request"] {
  return clientRequest({ operation: "get", key: keyIn(bucket, key) });
}

/** What is over already is not stored, and what there was goes all the same. */
function putting(key: Key, value: Uint8Array, endMs = Infinity): Ask {
  if (endMs <= Date.now()) return new Ask(clientRequest({ operation: "delete", key }), stored);
  const ttlMs = ttlUntil(endMs);
  return new Ask(clientRequest({ operation: "put", key, value, ttlMs }), stored);
}

function stored(): Reply {
  return OK;
}

interface SetOptions {
  readonly when: "always" | "if-absent" | "if-present";
  readonly tellsOld: boolean;
  readonly keepsLife: boolean;
  readonly endMs: number;
}

function set(session: Session, words: Words): Answer {
  const key = keyIn(session.bucket, words[1]!);
  const value = words[2]!;
  if (words.length === 3) return putting(key, value);
  const options = setOptions(words);
  const { when, tellsOld, keepsLife, endMs } = options;
  if (when === "always" && !tellsOld && !keepsLife) return putting(key, value, endMs);
  if (!keepsLife) return setUnder(key, value, options);
  return decide(session.keyspace, key, tellsOld ? "text" : undefined, (seen) => {
    const steps = isAllowed(when, seen) ? textSteps(value, seen.endMs) : [];
    return { steps, reply: setReply(options, seen) };
  });
}

function setOptions(words: Words): SetOptions {
  const given = new Set<string>();
  let endMs = Infinity;
  for (let at = 3; at < words.length; at++) {
    const option = optionOf(words[at]);
    const isLife = isLifeOption(option);
    if (!isLife && !["NX", "XX", "GET", "KEEPTTL"].includes(option)) {
      throw new Refusal(SYNTAX_ERROR);
    }
    if (isLife || option === "KEEPTTL") {
      if (given.has("life")) throw new Refusal(SYNTAX_ERROR);
      given.add("life");
    }
    if (isLife) endMs = futureEnd(option, words[++at], "set");
    given.add(option);
  }
  if (given.has("NX") && given.has("XX")) throw new Refusal(SYNTAX_ERROR);
  return {
    when: given.has("NX") ? "if-absent" : given.has("XX") ? "if-present" : "always",
    tellsOld: given.has("GET"),
    keepsLife: given.has("KEEPTTL"),
    endMs,
  };
}

/** One write at the key's home, which sees what there is. */
function setUnder(key: Key, value: Uint8Array, options: SetOptions): Ask {
  const { when, tellsOld, endMs } = options;
  const steps: Step[] = [{ kind: "only", when }, ...textSteps(value, endMs)];
  const request = changing(key, tellsOld ? "text" : undefined, steps);
  return new Ask(request, (done) => setReply(options, new SeenKey(done)));
}

function setReply({ when, tellsOld }: SetOptions, before: SeenKey): Reply {
  if (tellsOld) return before.text ?? null;
  return isAllowed(when, before) ? OK : null;
}

function isAllowed(when: SetOptions["when"], { shape }: SeenKey): boolean {
  return when === "always" || (shape === undefined) === (when === "if-absent");
}

function setFor(option: "EX" | "PX"): Command["run"] {
  const name = option === "EX" ? "setex" : "psetex";
  return ({ bucket }, words) => {
    return putting(keyIn(bucket, words[1]!), words[3]!, futureEnd(option, words[2], name));
  };
}

function setNew({ bucket }: Session, words: Words): Ask {
  const steps: Step[] = [{ kind: "only", when: "if-absent" }, ...textSteps(words[2]!)];
  return new Ask(changing(keyIn(bucket, words[1]!), undefined, steps), (done) => {
    return new SeenKey(done).shape === undefined ? 1 : 0;
  });
}

function getSet({ bucket }: Session, words: Words): Ask {
  return replacing(keyIn(bucket, words[1]!), textSteps(words[2]!));
}

function getDelete({ bucket }: Session, words: Words): Ask {
  return replacing(keyIn(bucket, words[1]!), [{ kind: "clear" }]);
}

function getAndExpire(session: Session, words: Words): Ask {
  const key = keyIn(session.bucket, words[1]!);
  if (words.length === 2) return new Ask(getting(session, words[1]!), shown);
  const option = optionOf(words[2]);
  if (option === "PERSIST" && words.length === 3) {
    return replacing(key, [{ kind: "live", untilMs: 0 }]);
  }
  if (!isLifeOption(option) || words.length !== 4) throw new Refusal(SYNTAX_ERROR);
  const endMs = futureEnd(option, words[3], "getex");
  return replacing(key, [lifeStep(endMs)]);
}

/** Answers the text that there was. */
function replacing(key: Key, steps: readonly Step[]): Ask {
  return new Ask(changing(key, "text", steps), (done) => {
    return new SeenKey(done).text ?? null;
  });
}

function getMany(session: Session, words: Words): Promise<Reply> {
  const size = new ReplySize();
  return throughLanes(words.slice(1), async (key) => {
    return size.add(shown(await session.keyspace.ask(getting(session, key))));
  });
}

interface Pair {
  readonly key: Key;
  readonly value: Uint8Array;
}

function pairsIn({ bucket }: Session, words: Words, name: string): readonly Pair[] {
  if (words.length % 2 === 0) {
    throw new Refusal(`ERR wrong number of arguments for '${name}' command`);
  }
  return Array.from({ length: (words.length - 1) / 2 }, (_, index) => {
    return { key: keyIn(bucket, words[2 * index + 1]!), value: words[2 * index + 2]! };
  });
}

async function setMany(session: Session, words: Words): Promise<Reply> {
  await store(session.keyspace, pairsIn(session, words, "mset"));
  return OK;
}

async function setManyNew(session: Session, words: Words): Promise<Reply> {
  const pairs = pairsIn(session, words, "msetnx");
  const keys = pairs.map(({ key }) => key);
  return session.keyspace.inTurn(keys, async (held) => {
    const seen = await throughLanes(
      keys,
      async (key) => new SeenKey(await held.ask(looking(key))).shape,
    );
    if (seen.some((shape) => shape !== undefined)) return 0;
    await store(held, pairs);
    return 1;
  });
}

/** Of a key that is named twice the last value stays. */
async function store(keyspace: Keyspace, pairs: readonly Pair[]): Promise<void> {
  const last = new Map(pairs.map((pair) => [pair.key, pair]));
  await throughLanes([...last.values()], async ({ key, value }) => {
    await keyspace.ask(putting(key, value).request);
  });
}

/** Places may count from the end. */
function getRange(session: Session, words: Words): Ask {
  const start = integerOf(words[2]);
  const end = integerOf(words[3]);
  return new Ask(getting(session, words[1]!), (done) => {
    const value = valueIn(done) ?? EMPTY;
    const place = (at: number): number => Math.max(0, at < 0 ? value.length + at : at);
    const isInverted = start < 0 && end < 0 && start > end;
    return isInverted ? EMPTY : value.subarray(place(start), place(end) + 1);
  });
}

function append(session: Session, words: Words): Promise<Reply> {
  return rewrite(session, words[1]!, (before = EMPTY) => {
    const value = Buffer.concat([before, words[2]!]);
    return { value, reply: value.length };
  });
}

function setRange(session: Session, words: Words): Promise<Reply> {
  const start = integerOf(words[2]);
  if (start < 0) throw new Refusal("ERR offset is out of range");
  const added = words[3]!;
  return rewrite(session, words[1]!, (before = EMPTY) => {
    if (added.length === 0) return { reply: before.length };
    const value = grown(session, before, start + added.length);
    value.set(added, start);
    return { value, reply: value.length };
  });
}
