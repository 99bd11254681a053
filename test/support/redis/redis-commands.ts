/**
 * Generates random Redis commands from a grammar. In a form, a lowercase word stands for a value of
 * that kind, `a|b` is a choice, `~` is a space within a choice, and `*` repeats what follows it.
 * Values are written as in an inline command, so `""` is the empty string, and `%` stands for
 * random digits.
 */
import type { Random } from "#src/core/base/random.ts";

const KEYS = 'str1|num1|hash1|set1|zset1|list1|list2|""';
const NOT_NUMBERS = '007|+1|-0|""|"\\x201"|"1\\x20"|abc|-';
const INTEGERS = `${NOT_NUMBERS}|1.0|1e2|0x10|9223372036854775808|-9223372036854775809`;
const LIMITS =
  "9223372036854775807|9223372036854775806|-9223372036854775808|-9223372036854775807|" +
  "9007199254740993|-9007199254740993|4294967296";
const FLOATS =
  NOT_NUMBERS + "|inf|-inf|+Infinity|nan|1e5000|1e-5000|0x10|0x1.8p1|.5|5.|1E3|1e|1e-7";
const SCORES = `${FLOATS}|1e400|1e-400|1e30|-1e30|1e20|1.7e308|9007199254740993|0.00001`;

/** The ordinary and the boundary values of each kind. */
const KINDS: Readonly<Record<string, readonly [string, string]>> = {
  key: [KEYS, KEYS],
  str: ["str1|str2|str3", KEYS],
  num: ["num1|num2", KEYS],
  hash: ["hash1|hash2", KEYS],
  set: ["set1|set2|set3", KEYS],
  zset: ["zset1|zset2|zset3", KEYS],
  list: ["list1|list2|list3", KEYS],
  hll: ["hll1|hll2", KEYS],
  /** Lexicographic ranges are defined only if all scores are equal. */
  lex: ["lex1", "hll1"],
  geo: ["geo1|geo2", "hll1"],
  val: ["a|b|c|dd|1|2", `""|"a\\x20b"|"\\xff\\x00"|abcdabd|${LIMITS}|${FLOATS}`],
  int: ["0|1|2|3|9|-1|-2|-9", `${INTEGERS}|${LIMITS}`],
  long: [`1|-1|5|${LIMITS}`, INTEGERS],
  count: ["0|1|2|5", `${INTEGERS}|-1|-9223372036854775808|9223372036854775807`],
  numkeys: ["2", `${INTEGERS}|0|-1|1|3|9223372036854775807`],
  float: ["1|0.1|0.2|-2.5|1000.1|5e3|3.0000000001", `${FLOATS}|${LIMITS}|1e30|-1e30`],
  score: ["1|2|2.5|-3|8|0.1|0.2|0", SCORES],
  bound: ["-inf|+inf|1|(2|2.5|(8", `${SCORES}|(|(inf|((1|[1`],
  name: ["-|+|[a|(b|[c|(dd", '""|a|[|(|+a|-a'],
  bit: ["0|1", `${INTEGERS}|2|-1`],
  offset: ["0|3|7|8|21|40", `${INTEGERS}|-1|#1|#-1|4294967296|9223372036854775807`],
  field: ["u1|u4|i5|i16|u63|i64", 'u64|i65|i0|I8|u08|8|""'],
  side: ["LEFT|RIGHT", "left|UP"],
  cursor: ["0", "abc|-0|00|1.5|18446744073709551616"],
  glob: ["*1|?|[a-c]|[^a]*|d*", '""|[|[]|[a-|[^|"\\\\"|"[\\\\]]"|[c-a]|**'],
  db: ["0", `${INTEGERS}|-1|16|4294967296`],
  lon: ["13.%|15.%|13.%|-179.9%|179.%|0.0%", "181|abc|inf"],
  lat: ["38.%|37.%|38.%|-0.0%|84.%", "86|-90|nan"],
  wait: ["0.002", "-1|abc|1e30|inf|nan|1e5000"],
  span: ["0|30|200|500|15000", "-1|abc|50000"],
  unit: ["km|km|mi|m|FT", "yd"],
};
const TIMES =
  INTEGERS + "|0|-1|9223372036854775807|-9223372036854775808|9223372036854775|9999999999";

/** Times differ by more than the duration of a test, and none of them passes during it. */
const RANDOM_KINDS: Readonly<Record<string, (random: Random) => string | number>> = {
  ttl: (random) => 1e6 * random.between(1, 3_000) + random.integer(1_000),
  seconds: (random) => 3e9 + random.integer(1e9),
  millis: (random) => 3e12 + 1_000 * random.integer(1e9),
  member: (random) => `m${random.integer(900)}`,
  small: (random) => random.integer(40),
  index: (random) => random.integer(1_200) - 600,
  many: (random) => random.pick([0, 1, 40, 300]),
  edge: (random) => random.pick(["-", "+", "[m1", "(m2", "[m777", "(m8"]),
};

const EXPIRY = "EX~ttl|PX~ttl|EXAT~seconds|PXAT~millis";
const RANGE = "|WITHSCORES |LIMIT~int~int";
const NEARBY = "ASC|DESC |COUNT~count";
const AREA = "FROMLONLAT~lon~lat|FROMMEMBER~val BYRADIUS~span~unit|BYBOX~span~span~unit";
/** Redis computes these with the platform's `long double`, and Gramme follows x86-64. */
const FLOAT_FORMS = "INCRBYFLOAT num float; INCRBYFLOAT num float; HINCRBYFLOAT hash val float";

export const FORMS: readonly string[] = formsOf(`
  SET str val |NX|XX |GET |KEEPTTL|${EXPIRY}; SET str val NX|XX|${EXPIRY} XX|KEEPTTL|${EXPIRY}
  SET str val; GET key; SETNX str val; GETSET str val; GETDEL str; SETEX|PSETEX str ttl val
  APPEND str val; SETRANGE str offset val; GETRANGE|SUBSTR str int int; STRLEN key
  MGET str key num; MSET|MSETNX str val str val; GETEX str |PERSIST|${EXPIRY} |||PERSIST|EX~ttl
  INCR|DECR num; INCRBY|DECRBY num int|long; INCRBY num long; SET num int|long|float; GET num
  ${process.arch === "x64" ? FLOAT_FORMS : "INCRBYFLOAT num small; HINCRBYFLOAT hash val small"}
  DEL|UNLINK key |key; EXISTS|TOUCH key key; TYPE key; PERSIST key; KEYS glob
  TTL|PTTL|EXPIRETIME|PEXPIRETIME key; EXPIRE|PEXPIRE key ttl |NX|XX|GT|LT |||XX|GT
  EXPIREAT key seconds|4000000000 |NX|XX|GT|LT; PEXPIREAT key millis|4000000000000 |NX|XX|GT|LT
  RENAME|RENAMENX list list; RENAME num num; RENAMENX str str; COPY zset zset |REPLACE |DB~db
  COPY hash hash |REPLACE; MOVE key 1|db
  OBJECT ENCODING|REFCOUNT key; MEMORY USAGE key |SAMPLES~count
  SORT|SORT_RO list|set|zset |ALPHA |DESC|ASC |LIMIT~int~int; SORT list |ALPHA |DESC STORE list
  SORT list|set |BY~num*|BY~hash*->a |GET~#|GET~str* |GET~hash*->1|GET~a |STORE~list
  SORT lex BY nosort |DESC |LIMIT~int~int; SORT list|set BY nosort |DESC STORE list
  SETBIT str offset bit; GETBIT str offset; BITCOUNT str |int~int|int~int~BIT|int~int~BYTE
  BITPOS str bit |int|int~int|int~int~BIT; BITOP AND|OR|XOR|NOT str str |str
  BITFIELD str OVERFLOW WRAP|SAT|FAIL INCRBY|SET field offset int|long GET field offset
  BITFIELD|BITFIELD_RO str GET~field~offset|SET~field~#1~int; PFADD hll val val
  PFCOUNT hll |hll; PFMERGE hll |hll; DEL hll
  HSET|HMSET hash val int|long|float val val; HSETNX hash val val; HGET|HEXISTS|HSTRLEN hash val
  HDEL|HMGET hash val val; HINCRBY hash val int|long; HINCRBY hash 1 long; HLEN key
  HGETALL|HKEYS|HVALS hash; HRANDFIELD hash |count|-3 |WITHVALUES
  HSCAN~hash|SSCAN~set|ZSCAN~zset cursor |MATCH~glob |COUNT~count||TYPE~set
  SADD set val val; SADD set val; SREM set val |val; SCARD key; SMISMEMBER set val val
  SISMEMBER set val; SMEMBERS set; SMOVE set set val; SPOP set |count; SRANDMEMBER set |count|-3
  SINTER|SUNION|SDIFF set set; SINTERSTORE|SUNIONSTORE|SDIFFSTORE set set set
  SINTERCARD numkeys set set |LIMIT~count
  ZADD zset score val score val; ZADD zset |NX|XX|GT|LT |XX|CH score val score val
  ZADD zset GT|LT |CH score b score b; ZADD zset |NX|XX|GT|LT INCR score val; ZADD zset 1 a
  ZINCRBY zset score val; ZINCRBY zset score a; ZREM|ZMSCORE zset val |val; ZCARD key
  ZSCORE zset val; ZRANK|ZREVRANK zset val ||WITHSCORE
  ZCOUNT|ZREMRANGEBYSCORE zset bound bound
  ZRANGE zset int int |REV |WITHSCORES |||LIMIT~int~int; ZREVRANGE zset int int |WITHSCORES
  ZRANGE zset bound bound BYSCORE |REV ${RANGE}; ZREMRANGEBYRANK zset int int
  ZRANGEBYSCORE|ZREVRANGEBYSCORE zset bound bound ${RANGE}; ZPOPMIN|ZPOPMAX zset |count
  ZMPOP numkeys zset zset MIN|MAX |COUNT~count; ZRANDMEMBER zset |count|-3 |WITHSCORES
  ZRANGESTORE zset zset int~int|bound~bound~BYSCORE |REV |||WITHSCORES|LIMIT~int~int
  ZUNION|ZINTER numkeys zset set|zset |WEIGHTS~score~score |AGGREGATE~MIN|AGGREGATE~MAX WITHSCORES
  ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE zset numkeys zset zset ||WEIGHTS~score~2|WITHSCORES
  ZDIFF numkeys zset zset |WITHSCORES; ZINTERCARD numkeys zset zset |LIMIT~count
  ZADD lex 0 a 0 b 0 dd 0 ""; ZLEXCOUNT|ZREMRANGEBYLEX lex name name
  ZRANGEBYLEX|ZREVRANGEBYLEX lex name name ${RANGE}; ZRANGE lex name name BYLEX |REV ${RANGE}
  GEOADD geo ||NX|XX |CH lon lat val lon lat val; GEOADD geo lon lat val lon lat val
  GEOPOS|GEOHASH geo val val; GEODIST geo val val |unit
  GEOSEARCH geo ${AREA} ${NEARBY} |WITHDIST |WITHCOORD |WITHHASH
  GEOSEARCHSTORE near1 geo ${AREA} ${NEARBY} |STOREDIST
  GEORADIUS|GEORADIUS_RO geo lon lat span unit ${NEARBY} |WITHDIST |||STORE~near1|STOREDIST~near1
  GEORADIUSBYMEMBER|GEORADIUSBYMEMBER_RO geo val span unit ${NEARBY} |WITHDIST |||STORE~near1
  LPUSH|RPUSH list val val; RPUSH list val val val; RPUSH list 2 1; LPUSHX|RPUSHX list val
  LPOP|RPOP list |count; LMPOP numkeys list list side |COUNT~count; LLEN key; LINDEX list int
  LSET|LREM list int val; LRANGE|LTRIM list int int; LINSERT list BEFORE|AFTER val val
  LMOVE list list side side; RPOPLPUSH list list; BLPOP|BRPOP list list wait
  BLMOVE list list side side wait; BRPOPLPUSH list list wait; BZPOPMIN|BZPOPMAX zset zset wait
  BLMPOP wait numkeys list list side |COUNT~count; BZMPOP wait numkeys zset zset MIN|MAX
  LPOS list val |RANK~int |COUNT~count |MAXLEN~count`);

/** These forms keep collections at several hundred members, in many chunks and pages. */
export const LARGE_FORMS: readonly string[] = formsOf(`
  HSET hash * member small; HSET|HSETNX hash member small; HDEL|HMGET hash * member; HLEN hash
  HGET|HDEL hash member; HINCRBY hash member int|long; HGETALL|HKEYS|HVALS hash
  COPY hash hash REPLACE; SADD set * member; SADD set * member; SREM set * member; SCARD set
  SISMEMBER|SADD|SREM set member; SADD set member; SMEMBERS set; SMOVE set set member
  SINTER|SUNION|SDIFF set set; SINTERCARD 2 set set; SINTERSTORE|SUNIONSTORE|SDIFFSTORE set set set
  ZADD zset * small member; ZADD zset |NX|XX|GT|LT |CH * small member; ZCARD zset
  ZINCRBY zset score member; ZREM zset * member; ZRANK|ZREVRANK zset member
  ZCOUNT|ZREMRANGEBYSCORE zset small small; ZRANGE zset index~index|0~-1 |REV WITHSCORES
  ZRANGE zset small small BYSCORE |REV LIMIT many index; ZPOPMIN|ZPOPMAX zset many
  ZREMRANGEBYRANK zset index index; ZRANGESTORE zset zset index index
  ZMPOP 2 zset zset MAX COUNT 300; ZUNION|ZINTER|ZDIFF 2 zset zset WITHSCORES
  ZUNIONSTORE|ZINTERSTORE zset 2 zset set; ZADD lex * 0 member; ZADD lex 0 member
  ZRANGEBYLEX|ZREVRANGEBYLEX lex edge edge |LIMIT~3~300; ZLEXCOUNT lex edge edge
  ZREMRANGEBYLEX lex (m3 [m5; LPUSH|RPUSH list * member; LPUSH|RPUSH list * member
  LPOP|RPOP list |many; LINDEX list index; LSET list index member; LLEN list
  LRANGE list index~index|0~-1|long~long; LINSERT list BEFORE|AFTER member member
  LREM list int member; LTRIM list index index; LMOVE list list side side
  LPOS list member RANK 1|2|-1 |COUNT~0 |MAXLEN~300; RENAME list list; TYPE|EXISTS|DEL|GET key
  PEXPIREAT key millis |NX|GT; PERSIST key; COPY set set |REPLACE; SORT list|set ALPHA |DESC`);

function formsOf(text: string): readonly string[] {
  return text.trim().split(/; |\n */);
}

/**
 * Draws the arguments of a command. Each value is a boundary value with the probability `oddness`,
 * and with the same probability the command has a missing, repeated or unknown argument.
 */
export function drawCommand(
  random: Random,
  forms: readonly string[] = FORMS,
  oddness = 0.12,
): string[] {
  const [head, repeated] = random.pick(forms).split(" * ");
  const tail = repeated === undefined ? "" : ` ${repeated}`.repeat(1 + random.integer(500));
  const choose = (choices: string): string => random.pick(choices.split("|"));
  const isOdd = (): boolean => random.integer(1_000) < 1_000 * oddness;
  const valueOf = (word: string): string => {
    const draw = RANDOM_KINDS[word];
    if (draw !== undefined) return isOdd() ? choose(TIMES) : `${draw(random)}`;
    if (!(word in KINDS)) return word;
    return choose(KINDS[word]![isOdd() ? 1 : 0]).replace("%", () => `${random.integer(1e6)}`);
  };
  const words = (head! + tail).split(" ").flatMap((choices) => choose(choices).split("~"));
  const args = words.filter((word) => word !== "").map(valueOf);
  if (!isOdd()) return args;
  const at = random.between(1, args.length - 1);
  return random.pick([args.slice(0, at), [...args, ...args.slice(at)], [...args, "NOPE"]]);
}
