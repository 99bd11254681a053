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

const FORMS = `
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
  LTRIM l i i; LMOVE l l e e; RPOPLPUSH l l; LPOS l v RANK i |COUNT~0|COUNT~2 |MAXLEN~3`
  .trim()
  .split(/; |\n */);

export function drawCommand(random: Random): string {
  const args = random.pick(FORMS).split(" ");
  const drawn = args.map((word) => random.pick((KINDS[word] ?? word).split("|")));
  return drawn
    .filter((word) => word !== "")
    .join(" ")
    .replaceAll("~", " ");
}
