/** Sends the same random stream commands to a node and to a real Redis server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { RawRedisClient, redisNode } from "../../support/redis/raw-redis-client.ts";
import { parseReplies, type Reply, skip, startRedis } from "../../support/redis/redis-reference.ts";

const COMMANDS = 10 * Number(process.env["GRAMME_TEST_SEEDS"] ?? 200);
const HOUR_MS = 3_600_000;
const ODD_ARGUMENTS = [
  "-",
  "+",
  "$",
  ">",
  "0",
  "-1",
  "x",
  "1-x",
  "(1",
  "(-",
  "COUNT",
  "FORCE",
  '""',
];
/** Redis 7.0 lacks the last two fields, and the first two describe its memory layout. */
const IGNORED_FIELDS = /^"(radix-tree-keys|radix-tree-nodes|inactive|active-time)$/;
/** Older versions of Redis miscount these after a trim or a deletion. */
const COUNTERS = /^"(entries-read|lag)$/;

class StreamCommands {
  readonly #random: Random;
  #ms = 1;

  constructor(seed: number) {
    this.#random = new Random(seed);
  }

  /** Returns a command. One in ten has an argument replaced, added or removed. */
  next(): string {
    const words = this.#valid().split(" ").filter(Boolean);
    if (words[0]!.startsWith("X") && words.length > 2 && this.#random.chance(0.1)) {
      const added = this.#random.chance(0.7) ? [this.#one(...ODD_ARGUMENTS)] : [];
      words.splice(2 + this.#random.integer(words.length - 1), this.#random.integer(2), ...added);
    }
    return words.join(" ");
  }

  #one(...choices: readonly string[]): string {
    return choices[this.#random.integer(choices.length)]!;
  }

  #valid(): string {
    const random = this.#random;
    const one = this.#one.bind(this);
    const maybe = (text: string): string => (random.chance(0.3) ? text : "");
    const key = (): string =>
      random.chance(0.03) ? one("text", "none") : one("{s}a", "{s}a", "{s}b");
    const ms = (): number =>
      Math.max(0, this.#ms + 1 - random.integer(random.chance(0.8) ? 8 : 40));
    const id = (): string => `${ms()}${one("", "-0", "-0", "-1")}`;
    const ids = (): string => Array.from({ length: 1 + random.integer(5) }, id).join(" ");
    const [low, high] = [one("-", "-", id(), `(${id()}`), one("+", "+", id(), `(${id()}`)];
    const [k, group, consumer] = [key(), one("g", "g", "g", "streams"), one("c", "cc", "d")];
    const count = (): string => maybe(`COUNT ${random.integer(5)}`);
    const idle = one("0", "0", `${HOUR_MS}`);
    const trim = one(`MAXLEN ${random.integer(80)}`, `MAXLEN = 40`, `MINID ${this.#ms >> 1}`);
    const position = `${one("$", "0", id())} ${random.chance(0.1) ? "ENTRIESREAD 0" : ""}`;
    const add = (): string => {
      const added = `${(this.#ms += random.integer(2))}${one("-*", "-*", "-1", "")}`;
      return `XADD ${k} ${maybe(maybe("NOMKSTREAM"))} ${maybe(trim)} ${added} f v ${maybe("f w")}`;
    };
    const readGroup = `XREADGROUP GROUP ${group} ${consumer} ${count()} ${maybe(maybe("NOACK"))} STREAMS`;
    const pendingRange = `${maybe(`IDLE ${idle}`)} ${low} ${high} ${random.integer(9)}`;
    const claimOptions = [
      `IDLE ${2 * HOUR_MS}`,
      "RETRYCOUNT 7",
      "FORCE",
      "JUSTID",
      maybe(`LASTID ${id()}`),
    ];
    if (random.chance(0.3)) return add();
    if (random.chance(0.01)) {
      return one(
        `DEL ${k}`,
        "COPY {s}a {s}b REPLACE",
        "RENAME {s}b {s}a",
        `XGROUP DESTROY ${k} ${group}`,
        `XTRIM ${k} MAXLEN 0`,
      );
    }
    return one(
      one(`XLEN ${k}`, `TYPE ${k}`, `XTRIM ${k} ${trim}`, `XDEL ${k} ${id()} ${id()}`),
      one(`XRANGE ${k} ${low} ${high} ${count()}`, `XREVRANGE ${k} ${high} ${low} ${count()}`),
      `XREAD ${count()} STREAMS ${k} ${one(id(), "$", `${key()} ${id()} ${id()}`)}`,
      one(
        `XGROUP CREATE ${k} ${group} ${position} ${maybe("MKSTREAM")}`,
        `XGROUP SETID ${k} ${group} ${position}`,
        `XGROUP ${one("CREATE", "DEL")}CONSUMER ${k} ${group} ${consumer}`,
        `XSETID ${k} ${this.#ms}-5 ${maybe(`ENTRIESADDED ${10 * this.#ms}`)} ${maybe(`MAXDELETEDID ${id()}`)}`,
      ),
      `${readGroup} ${k} >`,
      `${readGroup} ${k} ${one(">", "0", id(), `${key()} > ${one(">", id())}`)}`,
      `XACK ${k} ${group} ${ids()}`,
      `XPENDING ${k} ${group} ${one("", `${pendingRange} ${maybe(consumer)}`)}`,
      `XCLAIM ${k} ${group} ${consumer} ${idle} ${ids()} ${claimOptions.map(maybe).join(" ")}`,
      `XAUTOCLAIM ${k} ${group} ${consumer} ${idle} ${low} ${count()} ${maybe("JUSTID")}`,
      `XINFO ${one(`STREAM ${k}`, `STREAM ${k} FULL ${count()}`, `GROUPS ${k}`, `CONSUMERS ${k} ${group}`)}`,
    );
  }
}

/** Rounds times to hours, and removes the fields and texts in which Redis 7.0 and 7.2 differ. */
function normal(command: string, reply: Reply, ignored: readonly RegExp[]): Reply {
  if (typeof reply === "string") {
    const number = Number(/^:(\d+)$/.exec(reply)?.[1]);
    if (number > 1e12) return `${Math.round((Date.now() - number) / HOUR_MS)} hours ago`;
    return reply.replace(/^(-ERR Unbalanced).*/, "$1");
  }
  const isPendingRow =
    command.startsWith("XPENDING") && reply.length === 5 && String(reply[1]).startsWith('"');
  const [head, ...elements] = reply.flatMap((each, at): Reply[] => {
    if ([each, reply[at - 1]].some((name) => ignored.some((fields) => fields.test(String(name))))) {
      return [];
    }
    const isIdle = reply[at - 1] === '"idle' || (isPendingRow && at === 3);
    return [
      isIdle
        ? `${Math.round(Number(each.slice(1)) / HOUR_MS)} hours`
        : normal(command, each, ignored),
    ];
  });
  return [String(head)[0]!, ...elements];
}

for (const protocol of [2, 3]) {
  test(
    `streams: replies to ${COMMANDS} random commands in RESP${protocol} as Redis does`,
    { skip },
    async (t) => {
      await using node = await redisNode();
      using ours = new RawRedisClient(node.port);
      using theirs = new RawRedisClient(await startRedis(t));
      const send = (line: string) => Promise.all([ours.send(line), theirs.send(line)]);
      const [, hello] = await send(`HELLO ${protocol}`);
      const isOldRedis = hello.includes("\n7.0.");
      const ignored = /\n7\.2\.[1-9]\d/.test(hello) ? [IGNORED_FIELDS] : [IGNORED_FIELDS, COUNTERS];
      await send("SET text value");
      const commands = new StreamCommands(protocol);
      const recent: string[] = [];
      const withEntries = new Set<string>();
      for (let count = 0; count < COMMANDS; count++) {
        const command = commands.next();
        if (recent.push(command) > 20) recent.shift();
        const [got, expected] = (await send(command)).map((text) =>
          normal(command, parseReplies(text)[0]!, ignored),
        );
        assert.deepEqual(
          got,
          expected,
          `${recent.join("\n")}\n${JSON.stringify(got)}\n${JSON.stringify(expected)}`,
        );
        if (String(got).includes('"f,"v')) withEntries.add(command.split(" ")[0]!);
        // Redis 7.0 creates a consumer only if there is something to deliver or claim.
        if (!isOldRedis || String(expected).startsWith("-")) continue;
        const words = command.split(" ");
        if (/^X(AUTO)?CLAIM/.test(command)) {
          await send(`XGROUP CREATECONSUMER ${words.slice(1, 4).join(" ")}`);
        }
        if (words[0] !== "XREADGROUP") continue;
        for (const key of words
          .filter((word) => word.startsWith("{s}"))
          .filter((word) => words.indexOf(word) > 3)) {
          await send(`XGROUP CREATECONSUMER ${key} ${words[2]} ${words[3]}`);
        }
      }
      // These are the commands that can return entries.
      assert.equal(
        [...withEntries].sort().join(),
        "XAUTOCLAIM,XCLAIM,XINFO,XRANGE,XREAD,XREADGROUP,XREVRANGE",
      );
    },
  );
}
