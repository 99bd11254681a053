/**
 * Generates random Redis commands from templates. In a template, a lowercase letter stands for a
 * value from `KINDS`, `a|b` is a choice, and `~` is a space within a choice.
 */
import type { Random } from "#src/core/base/random.ts";

const KINDS: Readonly<Record<string, string>> = {
  t: "t1|t2|t3",
  c: "c1|c2",
  h: "h1|h2",
  s: "s1|s2|s3",
  z: "z1|z2|z3",
  l: "l1|l2|l3",
  p: "p1|p2",
  k: "t1|c1|h1|s1|z1|l1|l2",
  v: "a|b|c|dd|eee",
  i: "0|1|2|3|9|-1|-2|-9",
  n: "0|1|2|5",
  f: "1|2|2.5|-3|8",
  b: "0|1",
  o: "0|3|7|8|21|40",
  e: "LEFT|RIGHT",
  r: "-inf|+inf|1|(2|2.5|(8",
  y: "u1|u4|i5|i16|u63|i64",
};

const FORMS = formsOf(`
  SET t v |NX|XX |GET |KEEPTTL|PXAT~4000000000000; GET t; GET k; SETNX t v; GETSET t v; GETDEL t
  APPEND t v; SETRANGE t n v; GETRANGE t i i; STRLEN t; MGET t k c; MSET t v t v; MSETNX t v t v
  GETEX t PERSIST; INCR c; INCRBY c i; DECR c; SET c i; GET c; DEL k; EXISTS k k; TYPE k
  PERSIST k; PEXPIRETIME k; PEXPIREAT k 4000000000000|4000000005000 |NX|XX|GT|LT; RENAME l l
  RENAME c c; RENAMENX t t; COPY z z |REPLACE; COPY h h |REPLACE; SETBIT t o b; GETBIT t o
  BITCOUNT t; BITCOUNT t i i |BIT; BITPOS t b; BITPOS t b i; BITPOS t b i i |BIT
  BITOP AND|OR|XOR t t t; BITOP NOT t t; BITFIELD t OVERFLOW WRAP|SAT|FAIL INCRBY y o i GET y o
  BITFIELD t SET y #1 o; BITFIELD_RO t GET y o; PFADD p v v; PFCOUNT p p; PFMERGE p p; DEL p
  HSET h v i v v; HSETNX h v v; HGET h v; HDEL h v v; HINCRBY h v i; HLEN k; HMGET h v v
  HEXISTS h v; HSTRLEN h v; SADD s v v; SADD s v; SREM s v; SCARD k; SMISMEMBER s a dd eee
  SMOVE s s v; SINTERSTORE s s s; SUNIONSTORE s s s; SDIFFSTORE s s s; SINTERCARD 2 s s |LIMIT~1
  ZADD z |NX|XX|GT|LT |CH f v; ZADD z f a f dd; ZINCRBY z f v; ZREM z v; ZSCORE z v; ZRANK z v
  ZCOUNT z r r; ZRANGE z i i |REV |WITHSCORES; ZRANGE z r r BYSCORE LIMIT n i; ZPOPMIN z
  ZPOPMAX z n; ZMPOP 2 z z MIN|MAX |COUNT~2; ZREMRANGEBYRANK z i i; ZRANGESTORE z z i i
  ZUNION|ZINTER 2 z s WEIGHTS f 2 |AGGREGATE~MIN|AGGREGATE~MAX WITHSCORES; ZDIFF 2 z z |WITHSCORES
  ZUNIONSTORE|ZINTERSTORE|ZDIFFSTORE z 2 z z; ZINTERCARD 2 z z; LPUSH l v v; RPUSH l v v v
  RPUSH l v; LPUSHX|RPUSHX l v; LPOP|RPOP l; LPOP|RPOP l n; LMPOP 2 l l e |COUNT~2; LLEN k
  LINDEX l i; LSET l i v; LRANGE l i i; LRANGE l 0 -1; LINSERT l BEFORE|AFTER v v; LREM l i v
  LTRIM l i i; LMOVE l l e e; RPOPLPUSH l l; LPOS l v RANK i |COUNT~0|COUNT~2 |MAXLEN~3
  ZADD z |NX|XX|GT|LT |CH f v f v; ZADD z NX|XX|GT|LT INCR f v; ZREVRANK z v
  ZREMRANGEBYSCORE z r r`);

/** In these forms, `m` is a member, `g` a score, `j` an index, and `*` repeats what follows it. */
const LARGE_FORMS = formsOf(`
  HSET h * m g; HSET h m g; HDEL h m m; HDEL h * m; HGET h m; HMGET h * m; HINCRBY h m i; HLEN h
  HSETNX h m g; HGETALL|HKEYS|HVALS h; COPY h h REPLACE; SADD s * m; SADD s * m; SREM s * m
  SISMEMBER s m; SCARD s; SMEMBERS s; SMOVE s s m; SINTER|SUNION|SDIFF s s; SINTERCARD 2 s s
  SINTERSTORE|SUNIONSTORE|SDIFFSTORE s s s; ZADD z * g m; ZADD z |NX|XX|GT|LT |CH * g m; ZCARD z
  ZINCRBY z g m; ZREM z * m; ZRANK|ZREVRANK z m; ZCOUNT z g g; ZRANGE z j j |REV WITHSCORES
  ZRANGE z 0 -1 |REV WITHSCORES; ZRANGE z g g BYSCORE |REV LIMIT q j; ZPOPMIN|ZPOPMAX z q
  ZREMRANGEBYRANK z j j; ZREMRANGEBYSCORE z g g; ZRANGESTORE z z j j; ZMPOP 2 z z MAX COUNT 300
  ZUNION|ZINTER|ZDIFF 2 z z WITHSCORES; ZUNIONSTORE|ZINTERSTORE z 2 z s; ZADD x * 0 m
  ZRANGEBYLEX|ZREVRANGEBYLEX x w w |LIMIT~3~300; ZLEXCOUNT x w w; ZREMRANGEBYLEX x (m3 [m5
  LPUSH|RPUSH l * m; LPUSH|RPUSH l * m; LPOP|RPOP l; LPOP|RPOP l q; LINDEX l j; LSET l j m; LLEN l
  LRANGE l j j; LRANGE l 0 -1; LINSERT l BEFORE|AFTER m m; LREM l i m; LTRIM l j j; LMOVE l l e e
  LPOS l m RANK 1|2|-1 |COUNT~0 |MAXLEN~300; RENAME l l; TYPE k; EXISTS k; DEL k; PEXPIRETIME k
  PEXPIREAT k 4000000000000|4000000005000 |NX|GT; PERSIST k; GET k; COPY s s |REPLACE`);

const LARGE_KINDS: Readonly<Record<string, (random: Random) => string>> = {
  m: (random) => `m${random.integer(900)}`,
  g: (random) => `${random.integer(40)}`,
  j: (random) => `${random.integer(1_200) - 600}`,
  q: (random) => random.pick(["0", "1", "40", "300"]),
  w: (random) => random.pick(["-", "+", "[m1", "(m2", "[m777", "(m8"]),
};

function formsOf(text: string): readonly string[] {
  return text.trim().split(/; |\n */);
}

export function drawCommand(random: Random): string {
  return fill(random, random.pick(FORMS));
}

/** Draws commands that keep collections at several hundred members, in many chunks and pages. */
export function drawLargeCommand(random: Random): string {
  const [head, repeated] = random.pick(LARGE_FORMS).split(" * ");
  const tail = repeated === undefined ? "" : ` ${repeated}`.repeat(1 + random.integer(500));
  return fill(random, head! + tail);
}

function fill(random: Random, form: string): string {
  const draw = (word: string): string =>
    LARGE_KINDS[word]?.(random) ?? random.pick((KINDS[word] ?? word).split("|"));
  return form
    .split(" ")
    .map(draw)
    .filter((word) => word !== "")
    .join(" ")
    .replaceAll("~", " ");
}
