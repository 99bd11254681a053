/**
 * Runs a bank and two job queues in a linearizable Redis database, on three durable processes that
 * are killed, paused and cut off. BANK_TRANSFERS and BANK_FAULTS lengthen the run of the bank.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Job, Queue, Worker } from "bullmq";
import { Redis, ReplyError } from "ioredis";
import { Random } from "#src/core/base/random.ts";
import { DevConsole } from "../../support/clusters/dev-console.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { freeBasePort } from "../../support/ports.ts";

const TRANSFERS = Number(process.env["BANK_TRANSFERS"] ?? 2_000);
const FAULTS = Number(process.env["BANK_FAULTS"] ?? 6);
const NODES = [0, 1, 2];
const ACCOUNTS = 40;
const WITHIN_MS = 60_000;
const TRANSFER = `local amount = tonumber(ARGV[1])
  redis.call("SET", KEYS[1], redis.call("GET", KEYS[1]) - amount)
  redis.call("SET", KEYS[2], redis.call("GET", KEYS[2]) + amount)
  redis.call("INCR", KEYS[3])`;

const random = new Random("linearizable");
const dir = mkdtempSync(join(tmpdir(), "gramme-linearizable-"));
const firstPort = await freeBasePort(NODES.length);
const flags = ["--data-dir", dir, "--redis-port", `${firstPort}`, ...SMALL_RESERVE];
const dev = await DevConsole.start(flags);
let isOver = false;
after(async () => {
  isOver = true;
  await dev.running.stop();
  rmSync(dir, { recursive: true });
});

/** Calls `run` with one connection after the other, until it returns. No command is sent twice. */
async function withConnection<T>(node: number, run: (redis: Redis) => Promise<T>): Promise<T> {
  for (; ; await sleep(50)) {
    const options = { lazyConnect: true, retryStrategy: () => null, enableOfflineQueue: false };
    const redis = new Redis(firstPort + node, options).on("error", () => {});
    try {
      await redis.connect();
      return await run(redis);
    } catch (error) {
      if (isOver || error instanceof assert.AssertionError) throw error;
    } finally {
      redis.disconnect();
    }
  }
}

function findCoordinator(): Promise<number> {
  return withConnection(0, async (redis) => {
    await redis.incr("probe");
    const receipt = (await redis.call("GRAMME.RECEIPT")) as string[];
    return Number(receipt[receipt.indexOf("coordinator") + 1]!.slice(1));
  });
}

type Fault = "kill" | "cut" | "pause" | "cut-link";

/** Injects a fault, and ends it when `meanwhile` has finished. */
async function inject(
  fault: Fault,
  node: number,
  meanwhile: () => Promise<unknown>,
): Promise<void> {
  const id = `n${node}`;
  const links = NODES.filter((other) => other !== node).map((other) => [id, `n${other}`] as const);
  if (fault === "kill" || fault === "pause") await dev.perform({ kind: fault, node: id });
  else await dev.perform({ kind: "cut", links: fault === "cut" ? links : [random.pick(links)] });
  await meanwhile();
  if (fault === "kill") await dev.perform({ kind: "restart", node: id });
  else await dev.perform(fault === "pause" ? { kind: "resume", node: id } : { kind: "heal" });
  await dev.untilState(id, "running");
}

/** Most faults hit the node that coordinates the database. */
async function injectOne(faults: readonly Fault[], count: number): Promise<void> {
  const node = random.chance(0.75) ? await findCoordinator() : random.pick(NODES);
  await inject(faults[count % faults.length]!, node, () => sleep(random.between(300, 2_000)));
  await sleep(random.between(200, 1_500));
}

/** A client of the kind `pipeline` has many scripts in flight. */
type Kind = "script" | "pipeline" | "block" | "watch";

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  /** A key that counts how often the transfer has been applied. */
  readonly mark: string;
  outcome: "acknowledged" | "refused" | "unknown";
}

/** Clients on every node move money between accounts, which may be overdrawn. */
class Bank {
  /** The number of transfers that each node has acknowledged. */
  readonly acknowledged: number[] = NODES.map(() => 0);
  /** The errors of the transfers through each node. */
  readonly errors: string[][] = NODES.map(() => []);
  readonly #name: string;
  readonly #accounts: readonly string[];
  readonly #transfers: Transfer[] = [];
  readonly #wrongTotals: number[] = [];
  #clients: Promise<unknown> = Promise.resolve();
  #audits = 0;
  #isOpen = true;

  constructor(name: string) {
    this.#name = name;
    this.#accounts = Array.from({ length: ACCOUNTS }, (_, index) => `${name}:account:${index}`);
  }

  get total(): number {
    return this.acknowledged.reduce((sum, count) => sum + count);
  }

  async open(kinds: readonly Kind[]): Promise<void> {
    await withConnection(0, (redis) => redis.mset(this.#accounts.flatMap((key) => [key, 0])));
    const repeat = (node: number, step: (redis: Redis) => Promise<void>): Promise<void> =>
      withConnection(node, async (redis) => {
        while (this.#isOpen) await step(redis);
      });
    const clients = NODES.flatMap((node) => [
      repeat(node, (redis) => this.#audit(redis)),
      ...kinds.map((kind) => repeat(node, (redis) => this.#transfer(redis, node, kind))),
    ]);
    this.#clients = Promise.all(clients);
  }

  stop(): void {
    this.#isOpen = false;
  }

  /** Compares the balances with those that follow from the applied transfers. */
  async close(): Promise<string> {
    this.stop();
    await this.#clients;
    assert.deepEqual(this.#wrongTotals, []);
    const expected = new Map(this.#accounts.map((key) => [key, 0]));
    const counts = { acknowledged: 0, refused: 0, unknown: 0 };
    for (let first = 0; first < this.#transfers.length; first += 100) {
      const page = this.#transfers.slice(first, first + 100);
      const marks = await withConnection(0, (redis) => redis.mget(page.map(({ mark }) => mark)));
      for (const [index, { from, to, amount, mark, outcome }] of page.entries()) {
        const times = Number(marks[index]);
        const isRight =
          outcome === "unknown" ? times <= 1 : times === Number(outcome !== "refused");
        assert.ok(isRight, `${mark} was ${outcome}, and was applied ${times} times`);
        expected.set(from, expected.get(from)! - times * amount);
        expected.set(to, expected.get(to)! + times * amount);
        counts[outcome]++;
      }
    }
    for (const node of NODES) {
      const balances = await withConnection(node, (redis) => redis.mget([...this.#accounts]));
      assert.deepEqual(balances.map(Number), [...expected.values()]);
    }
    return `${JSON.stringify(counts)}, and ${this.#audits} audits`;
  }

  async #audit(redis: Redis): Promise<void> {
    const balances = await redis.mget([...this.#accounts]);
    const total = balances.reduce((sum, balance) => sum + Number(balance), 0);
    if (total !== 0) this.#wrongTotals.push(total);
    this.#audits++;
    await sleep(200);
  }

  async #transfer(redis: Redis, node: number, kind: Kind): Promise<void> {
    if (kind === "pipeline") {
      const sent = Array.from({ length: 32 }, () => this.#transfer(redis, node, "script"));
      await Promise.allSettled(sent);
      await Promise.all(sent);
      return;
    }
    const first = random.integer(ACCOUNTS);
    const second = (first + 1 + random.integer(ACCOUNTS - 1)) % ACCOUNTS;
    const [from, to, amount] = [
      this.#accounts[first]!,
      this.#accounts[second]!,
      random.between(1, 99),
    ];
    let block = redis.multi().decrby(from, amount).incrby(to, amount);
    if (kind === "watch") {
      await redis.watch(from, to);
      const [left, right] = (await Promise.all([redis.get(from), redis.get(to)])).map(Number);
      block = redis
        .multi()
        .set(from, left! - amount)
        .set(to, right! + amount);
    }
    const mark = `${this.#name}:transfer:${this.#transfers.length}`;
    const transfer: Transfer = { from, to, amount, mark, outcome: "unknown" };
    this.#transfers.push(transfer);
    try {
      const isApplied =
        kind === "script"
          ? (await redis.eval(TRANSFER, 3, from, to, mark, amount)) === null
          : (await block.incr(mark).exec()) !== null;
      transfer.outcome = isApplied ? "acknowledged" : "refused";
      if (isApplied) this.acknowledged[node]!++;
    } catch (error) {
      this.errors[node]!.push(String(error));
      if (error instanceof ReplyError && !/OUTCOME_UNKNOWN/.test(String(error))) {
        transfer.outcome = "refused";
      }
      throw error;
    }
  }
}

test("linearizable: Lua transfers lose no money while one node of three is cut off", async (t) => {
  const bank = new Bank("cut");
  t.after(() => bank.stop());
  await bank.open(["script", "script"]);
  const untilEachHasMore = (nodes: readonly number[]): Promise<void> => {
    const before = [...bank.acknowledged];
    const check = async (): Promise<void> => {
      for (const node of nodes) assert.ok(bank.acknowledged[node]! > before[node]! + 20);
    };
    return eventually(`transfers through ${nodes.join()}`, check, WITHIN_MS);
  };
  await untilEachHasMore(NODES);
  const isolated = await findCoordinator();
  await inject("cut", isolated, async () => {
    const majority = NODES.filter((node) => node !== isolated);
    await untilEachHasMore(majority);
    const before = bank.acknowledged[isolated];
    await untilEachHasMore(majority);
    assert.equal(bank.acknowledged[isolated], before, "the minority acknowledges nothing");
  });
  await untilEachHasMore(NODES);
  t.diagnostic(await bank.close());
  assert.deepEqual(
    bank.errors.toSpliced(isolated, 1),
    [[], []],
    "no transfer of the majority fails",
  );
});

test("linearizable: a bank keeps its total under kills, pauses and partitions", async (t) => {
  const bank = new Bank("bank");
  t.after(() => bank.stop());
  await bank.open(["watch", "block", "script", "pipeline", "pipeline"]);
  let faults = 0;
  while (faults < FAULTS || bank.total < TRANSFERS) {
    await injectOne(["kill", "pause", "cut", "cut-link"], faults++);
  }
  t.diagnostic(`${faults} faults, ${await bank.close()}`);
});

test("linearizable: no job is lost or taken twice at once under kills and partitions", async (t) => {
  let isAdding = true;
  let isTaking = true;
  t.after(() => void (isAdding = isTaking = false));
  const connectionTo = (node: number): { connection: { host: string; port: number } } => {
    return { connection: { host: "127.0.0.1", port: firstPort + node } };
  };

  // BullMQ takes a job again once its lock has expired. A worker that waits for its connection
  // may start the first delivery only then, so the times of the runs prove nothing.
  const stalls = { lockDuration: 6_000, stalledInterval: 1_000, maxStalledCount: 20 };
  const deliveries: { data: number; attempt: number; askedAt: number; startedAt: number }[] = [];
  const done = new Set<number>();
  const run = async ({
    data,
    attemptsStarted: attempt,
    processedOn,
  }: Job<number>): Promise<void> => {
    deliveries.push({ data, attempt, askedAt: processedOn!, startedAt: Date.now() });
    await sleep(200);
    done.add(data);
  };
  const options = { ...stalls, concurrency: 8, runRetryDelay: 200 };
  const workers = NODES.map((node) => {
    return new Worker<number>("mail", run, { ...connectionTo(node), ...options }).on(
      "error",
      () => {},
    );
  });
  const queues = NODES.map((node) =>
    new Queue<number>("mail", connectionTo(node)).on("error", () => {}),
  );
  t.after(() =>
    Promise.all([
      ...queues.map((each) => each.close()),
      ...workers.map((each) => each.close(true)),
    ]),
  );

  // Nothing returns a job from the list `taken`, so a second delivery is always an error.
  const [added, pushed, delivered] = [[] as number[], [] as number[], [] as string[]];
  let serial = 0;
  const add = async (node: number): Promise<void> => {
    const number = ++serial;
    await queues[node]!.add("job", number, { jobId: `job${number}` }).then(
      () => added.push(number),
      () => {},
    );
    await sleep(50);
  };
  const push = async (redis: Redis): Promise<void> => {
    const number = ++serial;
    await redis.rpush("waiting", number);
    pushed.push(number);
    await sleep(50);
  };
  const take = async (redis: Redis): Promise<void> => {
    const job = await redis.blmove("waiting", "taken", "LEFT", "RIGHT", 1);
    if (job !== null) delivered.push(job);
  };
  const repeat = async (goesOn: () => boolean, step: () => Promise<void>): Promise<void> => {
    while (goesOn()) await step();
  };
  const producers = NODES.flatMap((node) => [
    repeat(
      () => isAdding,
      () => add(node),
    ),
    withConnection(node, (redis) =>
      repeat(
        () => isAdding,
        () => push(redis),
      ),
    ),
  ]);
  const takers = NODES.map((node) =>
    withConnection(node, (redis) =>
      repeat(
        () => isTaking,
        () => take(redis),
      ),
    ),
  );

  for (let count = 0; count < 4; count++) await injectOne(["kill", "cut"], count);
  isAdding = false;
  await Promise.all(producers);
  const assertDrained = async (): Promise<void> => {
    assert.deepEqual(
      added.filter((number) => !done.has(number)),
      [],
    );
    assert.equal(await withConnection(0, (redis) => redis.llen("waiting")), 0);
  };
  await eventually("every acknowledged job runs", assertDrained, WITHIN_MS);
  isTaking = false;
  await Promise.all(takers);
  const taken = await withConnection(0, (redis) => redis.lrange("taken", 0, -1));
  const takenWhileLocked = deliveries.filter((later) =>
    deliveries
      .filter((first) => first !== later && first.data === later.data)
      .some(({ attempt, askedAt }) => {
        const isLocked = later.startedAt < askedAt + stalls.lockDuration;
        return attempt === later.attempt || (attempt < later.attempt && isLocked);
      }),
  );
  assert.deepEqual(takenWhileLocked, []);
  assert.ok(added.length > 20 && pushed.length > 20);
  for (const jobs of [delivered, taken]) assert.equal(new Set(jobs).size, jobs.length);
  assert.deepEqual(
    pushed.filter((number) => !taken.includes(`${number}`)),
    [],
  );
  t.diagnostic(`${added.length} BullMQ jobs, and ${pushed.length} jobs in a list`);
});
