/** Restores random moments of a continuous backup that was taken under load. */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type LinearizableBucket, connect } from "gramme/client";
import { newDirectory } from "../../support/backups.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { freeBasePort } from "../../support/ports.ts";
import { RawRedisClient } from "../../support/redis/raw-redis-client.ts";
import { follow, periodsOf, WITHIN_MS } from "../../long/backup/follower.ts";

const ACCOUNTS = Array.from({ length: 20 }, (_, at) => `account ${at}`);
const ELEMENTS = Array.from({ length: 8_000 }, (_, at) => `e${at}`);
const TELLERS = ["teller 0", "teller 1"];

/** Runs an operation again and again, and records when each run began and was acknowledged. */
class Loop {
  readonly runs: { readonly beganAt: number; acknowledgedAt: number }[] = [];
  readonly ended: Promise<void>;

  constructor(signal: AbortSignal, run: (number: number) => Promise<unknown>) {
    this.ended = (async () => {
      while (!signal.aborted) {
        const timing = { beganAt: Date.now(), acknowledgedAt: Infinity };
        await run(this.runs.push(timing));
        timing.acknowledgedAt = Date.now();
        await sleep(2);
      }
    })();
  }

  /** Returns the least and the greatest number of runs that a restore of this moment may have. */
  boundsAt(ms: number): readonly [number, number] {
    return [
      this.runs.filter(({ acknowledgedAt }) => acknowledgedAt < ms - 1_000).length,
      this.runs.filter(({ beganAt }) => beganAt <= ms + 1_000).length,
    ];
  }
}

function transfer(bank: LinearizableBucket<number>, teller: string, number: number): Promise<void> {
  const first = randomInt(ACCOUNTS.length - 1);
  const [from, to, amount] = [ACCOUNTS[first]!, ACCOUNTS[first + 1]!, randomInt(-9, 10)];
  return bank.transaction(async (tx) => {
    const [left, right] = [await tx.get(from), await tx.get(to)];
    tx.put(from, left! - amount);
    tx.put(to, right! + amount);
    tx.put(teller, number);
  });
}

test("follow: restores of random moments under load are consistent and on time", async (t) => {
  const [sourcePort, targetPort] = [await freeBasePort(3), await freeBasePort(1)];
  const source = await Dev.start(["--redis-port", `${sourcePort}`]);
  t.after(() => source.stop());
  await using db = await connect(source.addresses, { requestTimeoutMs: 20_000 });
  using redis = new RawRedisClient(sourcePort);
  const bank = db.bucket<number>("bank");
  await bank.configure({ group: bank.name });
  for (const account of ACCOUNTS) await bank.put(account, 100);
  assert.match(await redis.send(`RPUSH list ${ELEMENTS.join(" ")}`), /8000/);

  const load = new AbortController();
  t.after(() => load.abort());
  const tellers = TELLERS.map((name) => new Loop(load.signal, (n) => transfer(bank, name, n)));
  const moves = new Loop(load.signal, async () => {
    assert.match(await redis.send("LMOVE list list LEFT RIGHT"), /e\d+/);
  });
  const [dir, plain] = [newDirectory(), newDirectory()];
  const args = [dir, "--base-interval", "3s", ...source.nodeFlags];
  const killed = await follow(t, ...args);
  const { moment } = await source.json(["backup", plain]);
  await killed.stop("SIGKILL");
  const resumed = await follow(t, ...args);
  assert.match(resumed.stdout, /^continuing the base backup/);
  const hasBases = async (): Promise<void> => assert.match(resumed.stdout, /finished[^]*finished/);
  await eventually("two more base backups", hasBases, WITHIN_MS);
  assert.equal(await resumed.stop(), 0, resumed.stderr);
  load.abort();
  await Promise.all([moves, ...tellers].map(({ ended }) => ended));
  await source.stop();

  const [period, ...others] = await periodsOf(dir);
  assert.deepEqual(others, []);
  const target = await Dev.start(["--memory", "--redis-port", `${targetPort}`], 1);
  t.after(() => target.stop());
  await using restored = await connect(target.addresses, { requestTimeoutMs: 20_000 });
  using restoredRedis = new RawRedisClient(targetPort);
  const check = async (location: string, ms: number): Promise<void> => {
    const at = new Date(ms).toISOString();
    await target.json(["restore", location, "--at", at, "--exact"]);
    const get = (key: string): Promise<number | undefined> =>
      restored.bucket<number>("bank").get(key);
    const balances = await Promise.all(ACCOUNTS.map(get));
    assert.equal(
      balances.reduce((sum: number, each) => sum + each!, 0),
      2_000,
      at,
    );
    for (const [index, teller] of TELLERS.entries()) {
      const [[least, most], count = 0] = [tellers[index]!.boundsAt(ms), await get(teller)];
      assert.ok(least <= count && count <= most, `${at}: ${count} transfers, not ${least}-${most}`);
    }
    const list = (await restoredRedis.send("LRANGE list 0 -1")).match(/e\d+/g)!;
    const turn = ELEMENTS.indexOf(list[0]);
    assert.deepEqual([...list], [...ELEMENTS.slice(turn), ...ELEMENTS.slice(0, turn)], at);
    const [least, most] = moves.boundsAt(ms);
    const count = least + ((turn - (least % list.length) + list.length) % list.length);
    assert.ok(count <= most, `${at}: ${count} moves, not ${least}-${most}`);
  };
  await check(plain, Date.parse(String(moment)));
  for (let round = 0; round < 20; round++) {
    await check(dir, randomInt(Date.parse(period!.from), Date.parse(period!.to) + 1));
  }
  t.diagnostic(`${tellers[0]!.runs.length} transfers per teller, ${moves.runs.length} moves`);
});
