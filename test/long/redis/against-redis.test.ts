/**
 * A differential fuzzer. It sends the same random commands to Gramme and to a real Redis server,
 * on their own, in transactions and from scripts. It compares the replies, and the contents of the
 * keys after each write. For a longer run, raise GRAMME_TEST_SEEDS from its default of 200, which
 * also changes the commands.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { redisNode, RawRedisClient, shardDatabase } from "../../support/redis/raw-redis-client.ts";
import { FORMS } from "../../support/redis/redis-commands.ts";
import { parseReplies, skip, startRedis } from "../../support/redis/redis-reference.ts";
import { BY_NAME, COMMANDS, fuzz, SEEDS } from "./differential-fuzzer.ts";

for (const [protocol, isSharded, isDynamo] of [
  [2, false, false],
  [3, false, true],
  [2, true, false],
] as const) {
  const where = isSharded
    ? "sharded buckets"
    : `RESP${protocol}${isDynamo ? " in a Dynamo database" : ""}`;
  test(`redis: replies to random commands in ${where} as Redis does`, { skip }, async (t) => {
    await using node = await redisNode();
    for (const database of isSharded ? [0, 1] : []) await shardDatabase(node.server, database);
    if (isDynamo) await node.server.catalogue.change("db0", { kind: "dynamo" });
    await fuzz(t, node.port, { protocol, rounds: SEEDS / 50, isSharded });
  });
}

test("redis: the fuzzer's grammar has every command that takes a key", () => {
  const heads = new Set(FORMS.flatMap((form) => form.split(" ")[0]!.split(/[|~]/)));
  const missing = COMMANDS.filter(({ name, isData, keys }) => {
    // Streams have a fuzzer of their own.
    if (!isData || /^(gramme\.|x)/.test(name) || (keys.first === 0 && !keys.countAt)) return false;
    return !heads.has(name.split("|")[0]!.toUpperCase());
  });
  assert.deepEqual(
    missing.map(({ name }) => name),
    [],
  );
});

test("redis: serves every command of Redis, or refuses it with a reason", { skip }, async (t) => {
  using theirs = new RawRedisClient(await startRedis(t));
  await using node = await redisNode();
  using ours = new RawRedisClient(node.port);
  const [[, ...listed] = []] = parseReplies(await theirs.send("COMMAND LIST"));
  const names = listed.map((name) => String(name).slice(1).toUpperCase());
  assert.ok(names.length > 300);
  const unknown: string[] = [];
  for (const name of names) {
    if (BY_NAME.has(name) || names.some((other) => other.startsWith(`${name}|`))) continue;
    const reply = await ours.send(name.replace("|", " "));
    if (!/^-ERR [-A-Z_ ]+ is not supported: \w|^\*.*Subcommands are/s.test(reply)) {
      unknown.push(name);
    }
  }
  assert.deepEqual(unknown.sort().join(" "), "");
});
