/** Commands for the Redis port: each command of the table, alone, in `MULTI` and in a script. */
import assert from "node:assert/strict";
import { Random } from "#src/core/base/random.ts";
import { COMMAND_GROUPS } from "#src/gateway/redis/commands/groups.ts";
import { drawCommand, FORMS } from "../../support/redis/redis-commands.ts";
import { type FieldValues, LARGE_KEYS, type StoredKey } from "./field-values.ts";
import { dial, type FuzzedNode, type FuzzedPort } from "./fuzzed-cluster.ts";

/** The arguments of a command, as binary strings. */
type Command = readonly string[];

/** The commands that the comparison with Redis does not draw, in the grammar of `drawCommand`. */
const MORE_FORMS = `
  XADD stream1 |NOMKSTREAM |MAXLEN~count|MINID~=~2-0 *|99-*|999-1 val val; XLEN stream1
  XRANGE|XREVRANGE stream1 -|1-1|(2|+ +|3|- |COUNT~count; XDEL stream1 1-1 2-1
  XTRIM stream1 MAXLEN~count|MINID~2-0 |LIMIT~count; XSETID stream1 999-0 |ENTRIESADDED~99
  XSETID stream1 999-0 MAXDELETEDID 1-1; XREAD |COUNT~count |BLOCK~1 STREAMS stream1 0|$|+
  XREADGROUP GROUP g c |COUNT~count |BLOCK~1 |NOACK STREAMS stream1 >|0; XACK stream1 g 1-1 2-1
  XGROUP CREATE stream1 val $|0 |MKSTREAM |ENTRIESREAD~count; XGROUP DESTROY stream1 val
  XGROUP SETID stream1 g $|0 |ENTRIESREAD~count; XGROUP CREATECONSUMER|DELCONSUMER stream1 g val
  XPENDING stream1 g |IDLE~0~-~+~count|-~+~count~c; XAUTOCLAIM stream1 g d 0 0 |COUNT~count |JUSTID
  XCLAIM stream1 g d 0 1-1 2-1 |IDLE~count|TIME~count |RETRYCOUNT~count |FORCE |LASTID~3-1
  XINFO STREAM stream1 |FULL|FULL~COUNT~count; XINFO GROUPS~stream1|CONSUMERS~stream1~g
  SCAN cursor |MATCH~glob |COUNT~count |TYPE~set; HELLO 2|3 |AUTH~a~b |SETNAME~val; SELECT db
  CLIENT LIST |ID~1|TYPE~normal; CLIENT KILL ID~0|USER~a|MAXAGE~999|ADDR~a; CLIENT UNBLOCK 1 |ERROR
  CLIENT REPLY|NO-EVICT|NO-TOUCH ON|OFF|SKIP; CLIENT SETINFO LIB-NAME val; CONFIG GET glob
  CONFIG SET notify-keyspace-events KEA|"" |maxmemory~count; COMMAND GETKEYS ZUNION 1 key
  COMMAND INFO|DOCS get; PUBSUB CHANNELS|NUMSUB glob; PSUBSCRIBE glob; PUBLISH|SPUBLISH val val
  SLOWLOG GET |count; INFO |all|keyspace
  WAIT count 1; WATCH key; GRAMME.OPTIONS r|w|pr|pw|timeoutMs count; GRAMME.BUCKET locks
  GRAMME.BUCKET default; GRAMME.OPTIONS session TRUE|FALSE; GRAMME.SIBLINGS key
  GRAMME.PUT str val ""; GRAMME.DEL str ""; EVAL|EVAL_RO return(ARGV[1]+0) 1 key float`;
const COMMANDS = COMMAND_GROUPS.flatMap(({ commands }) => commands);
const KEY = /^(str|num|hll|hash|set|zset|list|stream|geo|lex|near)\d$/;
const ODD_WORDS = [
  ..."COUNT LIMIT EX PXAT WEIGHTS LEFT MAX BY GET STORE $ > + - ~ (0 (inf [ #4294967295".split(" "),
  ..."0-0 1-* 18446744073709551615-18446744073709551615 18446744073709551615-*".split(" "),
];
/** These change how the connection treats later commands, so `RESET` follows them. */
const CHANGES_CONNECTION = /^(.*subscribe|multi|client\|reply)$/;
/** These would remove the data that the rest of the round needs, or close its connection. */
const RARE = /^(flush.*|quit|select|gramme\.bucket)$/;
const CALL = "return redis.pcall(unpack(ARGV))";
const SIZE_COMMANDS = {
  text: "STRLEN",
  hash: "HLEN",
  set: "SCARD",
  "sorted-set": "ZCARD",
  list: "LLEN",
  stream: "XLEN",
};
const STORED_MEMBERS_MAX = 1_000;
const UNBLOCK_MS = 1;
const END = "end of the round";

/** Drawing from the grammar is slow, so valid commands are drawn once and then altered. */
const EXAMPLES = ((): readonly (readonly [name: string, examples: readonly Command[]])[] => {
  const random = new Random("examples");
  const forms = [...FORMS, ...MORE_FORMS.trim().split(/; |\n */)];
  const byName = new Map<string, Command[]>();
  for (const { name, arity } of COMMANDS) {
    const words = name.split("|");
    byName.set(name, [[...words, ...Array<string>(Math.abs(arity) - words.length).fill("str1")]]);
  }
  for (let count = 0; count < 50 * forms.length; count++) {
    const form = forms[count % forms.length]!;
    const args = drawCommand(random, [form], 0).map((arg) => (arg === '""' ? "" : arg));
    const [name, subcommand] = args.map((arg) => arg.toLowerCase());
    (byName.get(`${name}|${subcommand}`) ?? byName.get(name!))!.push(args);
  }
  return [...byName];
})();

const VARIADIC = EXAMPLES.filter(([name]) => {
  return COMMANDS.some((command) => command.name === name && command.arity < 0);
});

/** The commands that use the type of each large key, with the examples in which they do. */
const BY_LARGE_KEY = new Map(
  LARGE_KEYS.map((key) => {
    const isSameType = (arg: string): boolean =>
      KEY.test(arg) && key.name.startsWith(arg.slice(0, -1));
    const using = EXAMPLES.map(([name, examples]) => {
      // The first example is only a filler of the right length.
      return [name, examples.slice(1).filter((args) => args.some(isSameType))] as const;
    });
    return [key, using.filter(([, examples]) => examples.length > 0)];
  }),
);

/** Returns the name, the key and the operands of the command that has this name in the table. */
export function argumentsFor(values: FieldValues, name: string): string[] {
  const [, examples] = EXAMPLES.find(([each]) => each === name)!;
  return drawArguments(values, values.pick(examples), name.split("|").length);
}

function drawArguments(values: FieldValues, example: Command, nameWords: number): string[] {
  const { keyPrefix, subject } = values;
  const args = example.map((arg, at) => {
    if (at < nameWords || !KEY.test(arg)) return arg;
    const isSameType = subject.name.startsWith(arg.slice(0, -1));
    return isSameType || values.isWrong() ? values.keyName() : keyPrefix + arg;
  });
  if (args.length === nameWords && !values.isOdd() && !values.isLarge) return args;
  // The first argument is usually the key, and the command does little if that key is missing.
  const anywhere = (): number => {
    const first = nameWords + (args.length > nameWords + 1 && !values.oneIn(8) ? 1 : 0);
    return values.random.between(first, Math.max(first, args.length - 1));
  };
  if (values.isLarge) return enlarged(values, args, anywhere());
  if (values.oneIn(8)) return args;
  do args[anywhere()] = values.oneIn(6) ? values.pick(ODD_WORDS) : values.oddText();
  while (values.oneIn(4));
  if (values.isWrong()) {
    args.splice(anywhere(), values.random.integer(2), ...args.slice(anywhere()));
  }
  return args;
}

/** Makes one argument huge, or repeats some arguments and corrects the count that precedes them. */
function enlarged(values: FieldValues, args: Command, at: number): string[] {
  if (values.oneIn(4)) return args.toSpliced(at, 1, values.largeText());
  const countAt = args.findIndex((arg, index) => arg === "2" && /\d$/.test(args[index + 1] ?? ""));
  if (countAt > 0 && countAt < 3 && values.flag()) {
    const keys = values.list(() => values.keyName());
    return [...args.slice(0, countAt), `${keys.length}`, ...keys];
  }
  const from = Math.max(1, args.length - values.random.between(1, 4));
  const groups = values.list((index) => {
    return args.slice(from).map((arg) => (/^[a-d]+$/.test(arg) ? `m${index}` : arg));
  });
  return [...args, ...groups.flat()].slice(0, args.length + 30_000);
}

function encode(command: Command): string {
  let text = `*${command.length}\r\n`;
  for (const arg of command) text += `$${arg.length}\r\n${arg}\r\n`;
  return text;
}

/** Returns the replies up to the last one, or until the node closes the connection. */
async function exchange({ redis }: FuzzedNode, commands: readonly Command[]): Promise<string> {
  const socket = await dial(redis.address);
  socket.write([...commands, ["ECHO", END]].map(encode).join(""), "latin1");
  let [replies, tail] = ["", ""];
  // A blocking command with a timeout of 0 or of many years waits until it is unblocked.
  const timer = setInterval(() => {
    for (const session of redis.sessions.values()) redis.blocked.unblock(session, null);
  }, UNBLOCK_MS);
  await new Promise<void>((resolve) => {
    socket.setEncoding("latin1").once("close", resolve);
    socket.on("data", (text: string) => {
      replies += text;
      tail = (tail + text).slice(-END.length - 2);
      if (tail.startsWith(END)) socket.destroy();
    });
  });
  clearInterval(timer);
  return replies;
}

export const REDIS_PORT: FuzzedPort<readonly Command[]> = {
  name: "Redis",
  roundRequests: 256,
  draw(values) {
    const usual = values.isLarge && !values.oneIn(4) ? VARIADIC : EXAMPLES;
    let [name, examples] = values.pick(BY_LARGE_KEY.get(values.subject) ?? usual);
    while (RARE.test(name) && !values.oneIn(16)) [name, examples] = values.pick(EXAMPLES);
    const args = drawArguments(values, values.pick(examples), name.split("|").length);
    if (CHANGES_CONNECTION.test(name)) return [args, ["RESET"]];
    if (values.oneIn(16)) return [["MULTI"], args, ["EXEC"]];
    return [values.oneIn(16) ? ["EVAL", CALL, "1", values.keyName(), ...args] : args];
  },
  describe: (commands) => commands,
  async send(requests, target) {
    const replies = await exchange(target, requests.flat());
    assert.doesNotMatch(replies, /^-ERR internal error/m);
    // A command may close the connection. The round does not count then.
    if (!replies.endsWith(`${END}\r\n`)) return { handled: 0, succeeded: 0 };
    const errors = replies.match(/^-[A-Z]+ /gm)?.length ?? 0;
    return { handled: requests.length, succeeded: Math.max(0, requests.length - errors) };
  },
};

/** Replaces whatever the key holds with its initial data. */
export async function restore(target: FuzzedNode, key: string, stored: StoredKey): Promise<void> {
  const commands = [["DEL", key], ...commandsThatStore(key, stored)];
  // The requests use a bucket of each kind.
  await exchange(target, [...commands, ["GRAMME.BUCKET", "locks"], ...commands]);
}

/** Stores a large key in the database of the Redis port, unless it still has its type and size. */
export async function restoreLarge(
  target: FuzzedNode,
  key: string,
  stored: StoredKey,
): Promise<void> {
  const sizeCommand = SIZE_COMMANDS[stored.dataType];
  const size = Number.parseInt((await exchange(target, [[sizeCommand, key]])).slice(1), 10);
  if (size >= (stored.bytes ?? stored.size) / 2) return;
  await exchange(target, [["DEL", key], ...commandsThatStore(key, stored)]);
}

function commandsThatStore(key: string, { name, dataType, size, bytes }: StoredKey): Command[] {
  const parts: number[][] = [];
  for (let first = 0; first < size; first += STORED_MEMBERS_MAX) {
    const length = Math.min(STORED_MEMBERS_MAX, size - first);
    parts.push(Array.from({ length }, (_, at) => first + at));
  }
  const adding = (command: string, argsOf: (index: number) => Command): Command[] =>
    parts.map((part) => [command, key, ...part.flatMap(argsOf)]);
  switch (dataType) {
    case "text":
      if (bytes !== undefined) return [["SETRANGE", key, `${bytes - 1}`, "7"]];
      return [[{ hll1: "PFADD", num1: "INCRBY" }[name] ?? "SET", key, "7"]];
    case "hash":
      return adding("HSET", (index) => [`m${index}`, "1"]);
    case "set":
      return adding("SADD", (index) => [`m${index}`]);
    case "sorted-set":
      return adding("ZADD", (index) => [`${index}`, `m${index}`]);
    case "list":
      return adding("RPUSH", (index) => [`m${index}`]);
    case "stream":
      return [
        ...parts.flatMap((part) => [
          ["MULTI"],
          ...part.map((index) => ["XADD", key, `${index + 1}-1`, `m${index}`, "1"]),
          ["EXEC"],
        ]),
        ["XGROUP", "CREATE", key, "g", "0"],
        ["XREADGROUP", "GROUP", "g", "c", "COUNT", "2", "STREAMS", key, ">"],
      ];
  }
}
