/**
 * Compares transfers across two slots with transfers within one, on three nodes with default
 * settings. Those within one slot are measured twice, which shows the noise.
 */
import assert from "node:assert/strict";
import { connect, type Store } from "gramme";
import { startCluster } from "../test/support/clusters/process-cluster.ts";
import {
  duration,
  machineAndVersions,
  measuredOf,
  replaceResults,
  type RoundPlan,
  rounded,
  table,
  today,
} from "./report.ts";

type Plan = Omit<RoundPlan, "keys">;
/** Returns the key of an account. With "within", the accounts of one customer share a slot. */
type Placement = (customer: number, account: number) => string;
type Case = (stores: readonly Store[], keyOf: Placement, ms: number) => Promise<number>;

const WITHIN: Placement = (customer, account) => `{customer:${customer}}:${account}`;
const ACROSS: Placement = (customer, account) => `customer:${customer}:${account}`;
const CLIENTS = 16;
const CUSTOMERS = 1_000;
const ACCOUNTS = 12;
const PUTS_AT_ONCE = 64;
const TRANSFER_SHARE = 0.05;
const WARM_UP_ROUNDS = 3;
const AUDITED_MS = 10_000;

const pick = (count: number): number => Math.floor(Math.random() * count);

const CASES: Readonly<Record<string, Case>> = {
  "Latency of a transfer, ms": async ([db], keyOf, ms) => {
    const once = (): Promise<void> => transferOfAnyCustomer(db!, keyOf);
    return measuredOf(await repeat(ms, [once])).median;
  },
  "Puts per second, if 5 % of the calls are transfers": async ([db], keyOf, ms) => {
    let puts = 0;
    const call = async (): Promise<void> => {
      if (Math.random() < TRANSFER_SHARE) return transferOfAnyCustomer(db!, keyOf);
      await db!.bucket("others").put(`key:${pick(100_000)}`, puts++);
    };
    return rateOf(() => repeat(ms, Array(PUTS_AT_ONCE).fill(call)).then(() => puts));
  },
  "Transfers per second of 16 clients from one account": (stores, keyOf, ms) => {
    const calls = fromOneAccount(stores, keyOf, pick(CUSTOMERS));
    return rateOf(async () => (await repeat(2 * ms, calls)).length);
  },
};

export async function benchTransactions({ rounds, seconds }: Plan): Promise<string> {
  await using cluster = await startCluster();
  const stores = await Promise.all(
    Array.from({ length: CLIENTS }, () => connect(cluster.addresses)),
  );
  try {
    const rows: string[][] = [];
    for (const [title, measure] of Object.entries(CASES)) {
      const placements = [WITHIN, ACROSS, WITHIN];
      const results: number[][] = placements.map(() => []);
      for (let round = -WARM_UP_ROUNDS; round < rounds; round++) {
        for (let turn = 0; turn < placements.length; turn++) {
          const at = (turn + round + WARM_UP_ROUNDS) % placements.length;
          const result = await measure(stores, placements[at]!, seconds * 1_000);
          if (round >= 0) results[at]!.push(result);
        }
      }
      const [within, across, again] = results as [number[], number[], number[]];
      const ratioOf = (own: number[]): string =>
        measuredOf(own.map((each, round) => each / within[round]!)).median.toFixed(2);
      const medians = [within, across].map((each) => rounded(measuredOf(each).median));
      rows.push([title, ...medians, ratioOf(across), ratioOf(again)]);
    }
    const head = ["", "Within a slot", "Across two", "Across ÷ within", "Within ÷ within"];
    return `${table(head, rows, 1)}\n\n${await besideAudits(stores)}`;
  } finally {
    await Promise.all(stores.map((db) => db.close()));
  }
}

export function publishTransactions(report: string, { rounds }: Plan): void {
  const conditions = `Measured on ${today()}, as the median of ${rounds} rounds.`;
  replaceResults("transactions", [report, `${conditions}\n${machineAndVersions([])}`]);
}

/** The second auditor also reads an absent key, so its audits hold their slots. */
async function besideAudits(stores: readonly Store[]): Promise<string> {
  const keys = Array.from({ length: ACCOUNTS }, (_, account) => ACROSS(CUSTOMERS, account));
  for (const key of keys) await stores[0]!.bucket("accounts").put(key, 0);
  let runsMax = 0;
  const audit = (db: Store, read: readonly string[]) => async (): Promise<void> => {
    let runs = 0;
    const balances = await db.bucket<number>("accounts").transaction((tx) => {
      runsMax = Math.max(runsMax, ++runs);
      return tx.getMany(read);
    });
    assert.equal(
      balances.reduce((sum: number, each) => sum + (each ?? 0), 0),
      0,
    );
  };
  const [transfers, audits] = await Promise.all([
    repeat(AUDITED_MS, fromOneAccount(stores, ACROSS, CUSTOMERS)),
    repeat(AUDITED_MS, [audit(stores[0]!, keys), audit(stores[1]!, [...keys, "absent"])]),
  ]);
  const [transferMs, auditMs] = [transfers, audits].map((each) => duration(Math.max(...each)));
  return (
    `Beside two clients that kept auditing all ${ACCOUNTS} accounts, the longest of those ` +
    `transfers took ${transferMs}.\nThe longest audit took ${auditMs}, and none needed more than ` +
    `${runsMax} runs.`
  );
}

function fromOneAccount(stores: readonly Store[], keyOf: Placement, customer: number) {
  return stores.map((db) => () => {
    return transfer(db, keyOf(customer, 0), keyOf(customer, 1 + pick(ACCOUNTS - 1)));
  });
}

function transferOfAnyCustomer(db: Store, keyOf: Placement): Promise<void> {
  const customer = pick(CUSTOMERS);
  return transfer(db, keyOf(customer, 0), keyOf(customer, 1));
}

function transfer(db: Store, from: string, to: string): Promise<void> {
  return db.bucket<number>("accounts").transaction(async (tx) => {
    const [source = 0, target = 0] = await tx.getMany([from, to]);
    tx.put(from, source - 1);
    tx.put(to, target + 1);
  });
}

/** Repeats each call for this long, all at the same time, and returns the latencies. */
async function repeat(ms: number, calls: readonly (() => Promise<void>)[]): Promise<number[]> {
  const endsAt = performance.now() + ms;
  const latencies: number[] = [];
  const repeatOne = async (call: () => Promise<void>): Promise<void> => {
    for (let at = performance.now(); at < endsAt; at = performance.now()) {
      await call();
      latencies.push(performance.now() - at);
    }
  };
  await Promise.all(calls.map(repeatOne));
  return latencies;
}

async function rateOf(run: () => Promise<number>): Promise<number> {
  const startedAt = performance.now();
  return (1_000 * (await run())) / (performance.now() - startedAt);
}
