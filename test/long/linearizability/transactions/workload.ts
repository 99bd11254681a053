/**
 * A bank with audits, transactions that append to lists, and plain gets of both. All of them are
 * recorded in one history for `findAnomalies`.
 *
 * An account lists its transfers, so it is a list too. To keep it short, the transfer that finds a
 * full page starts the next one. In the history, each page is a key of its own.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError, json, type LinearizableBucket, type Store } from "gramme/client";
import type { Random } from "#src/core/base/random.ts";
import type { ListStep, ListTransaction } from "../../../support/chaos/list-append.ts";

export interface Account {
  readonly balance: number;
  readonly page: number;
  readonly transfers: readonly number[];
}

const HTTP_MS_MAX = 500;

export interface Place {
  readonly bucket: string;
  readonly key: string;
}

/** A call, or a run of a callback whose appends must never appear. */
export interface RecordedCall extends ListTransaction {
  readonly name: "transfer" | "audit" | "append" | "get" | "discarded run";
  readonly error?: string;
}

type StoreTransaction = Parameters<Parameters<Store["transaction"]>[0]>[0];

export const ACCOUNT_BUCKETS: readonly string[] = ["accounts-0", "accounts-1", "accounts-2"];
export const LIST_BUCKETS: readonly string[] = ["lists-0", "lists-1", "lists-2"];
export const ACCOUNTS: readonly Place[] = Array.from({ length: 12 }, (_, at) => {
  return { bucket: ACCOUNT_BUCKETS[at % ACCOUNT_BUCKETS.length]!, key: `account-${at}` };
});
const OPENING_BALANCE = 1_000;
export const TOTAL: number = ACCOUNTS.length * OPENING_BALANCE;

const CALLERS = 12;
/** The number of lists that are in use at a time. */
const OPEN_LISTS = 18;
/** The length of a page, and roughly that of a list before a new key takes its place. */
const LENGTH = 24;
const REFUSAL = new Error("the callback refuses to commit");

export class Workload {
  readonly history: RecordedCall[] = [];
  readonly wrong: string[] = [];
  /** While this is set, the callers do not pause, so that a fault meets many open transactions. */
  isHurried = false;
  readonly #stores: readonly Store[];
  readonly #httpPorts: readonly number[];
  readonly #random: Random;
  readonly #open = Array.from({ length: OPEN_LISTS }, (_, list) => ({ list, appends: 0 }));
  #listCount = OPEN_LISTS;
  #lastElement = 0;
  #isRunning = false;
  #loops: Promise<void>[] = [];

  constructor(stores: readonly Store[], httpPorts: readonly number[], random: Random) {
    this.#stores = stores;
    this.#httpPorts = httpPorts;
    this.#random = random;
  }

  async openAccounts(): Promise<void> {
    const db = this.#stores[0]!;
    for (const { bucket, key } of ACCOUNTS) {
      await accountsOf(db, bucket).put(key, { balance: OPENING_BALANCE, page: 0, transfers: [] });
    }
  }

  /** Starts at most about `rate` calls a second. */
  start(rate: number): void {
    this.#isRunning = true;
    this.#loops = Array.from({ length: CALLERS }, async (_, caller) => {
      while (this.#isRunning) {
        const pauseMs = this.isHurried ? 0 : (2_000 * this.#random.fraction() * CALLERS) / rate;
        await Promise.all([this.#callAny(caller), sleep(pauseMs)]);
      }
    });
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  /** Reads every key that a transaction has used. A held scope would make such a get fail. */
  async readAll(): Promise<void> {
    const db = this.#stores[0]!;
    const lists = Array.from({ length: this.#listCount }, (_, list) => list).values();
    const work = async (): Promise<void> => {
      for (const list of lists) await this.#getList(db, list);
    };
    await Promise.all(Array.from({ length: CALLERS }, work));
    for (const account of ACCOUNTS) await this.#getAccount(db, account);
    await this.#audit(db);
  }

  /** The get after a transaction goes through the other client, and races with its finish. */
  async #callAny(caller: number): Promise<void> {
    const random = this.#random;
    const [db, other] = [0, 1].map((at) => this.#stores[(caller + at) % this.#stores.length]!);
    const draw = random.fraction();
    if (draw < 0.05) await this.#audit(db!);
    else if (draw < 0.4) {
      const from = random.pick(ACCOUNTS);
      await this.#transfer(db!, from, random.pick(ACCOUNTS.filter((each) => each !== from)));
      if (random.chance(0.3)) await this.#getAccount(other!, from);
    } else if (draw < 0.8) {
      const steps = Array.from({ length: random.between(2, 5) }, () => this.#planStep());
      await this.#append(db!, steps, random.chance(0.05));
      if (random.chance(0.3)) await this.#getList(other!, steps[0]!.list);
    } else if (draw < 0.9) await this.#getAccount(db!, random.pick(ACCOUNTS));
    else await this.#getList(db!, random.pick(this.#open).list);
  }

  #planStep(): { readonly list: number; readonly isAppend: boolean } {
    const [open, isAppend] = [this.#random.pick(this.#open), this.#random.chance(0.6)];
    const { list } = open;
    if (isAppend && ++open.appends === LENGTH) [open.list, open.appends] = [this.#listCount++, 0];
    return { list, isAppend };
  }

  async #transfer(db: Store, from: Place, to: Place): Promise<void> {
    const amount = this.#random.between(1, 100);
    await this.#transaction("transfer", db, async (tx, steps) => {
      const change = async (place: Place, by: number): Promise<void> => {
        const accounts = tx.in(accountsOf(db, place.bucket));
        const account = (await accounts.get(place.key))!;
        const element = ++this.#lastElement;
        const isFull = account.transfers.length === LENGTH;
        const page = account.page + Number(isFull);
        const transfers = [...(isFull ? [] : account.transfers), element];
        accounts.put(place.key, { balance: account.balance + by, page, transfers });
        steps.push(...readsOf(place, account), { key: pageOf(place, page), append: element });
      };
      await Promise.all([change(from, -amount), change(to, amount)]);
    });
  }

  async #audit(db: Store): Promise<void> {
    const sum = await this.#transaction("audit", db, async (tx, steps) => {
      const read = async (place: Place): Promise<Account> => {
        const account = (await tx.in(accountsOf(db, place.bucket)).get(place.key))!;
        steps.push(...readsOf(place, account));
        return account;
      };
      return sumOf(await Promise.all(ACCOUNTS.map(read)));
    });
    if (sum === undefined || sum === TOTAL) return;
    this.wrong.push(`an audit found ${sum} instead of ${TOTAL} at ${new Date().toISOString()}`);
  }

  /** An append to a collection reads nothing, and one to a plain value replaces that value. */
  async #append(
    db: Store,
    planned: readonly { readonly list: number; readonly isAppend: boolean }[],
    isRefused: boolean,
  ): Promise<void> {
    await this.#transaction("append", db, async (tx, steps) => {
      for (const { list, isAppend } of planned) {
        const { bucket, key, isCollection } = placeOf(list);
        const [values, collection] = [
          tx.in(valuesOf(db, bucket)),
          () => tx.in(collectionsOf(db, bucket)).valueList(key),
        ];
        if (isCollection && !isAppend) steps.push({ key, read: await collection().values() });
        const read = isCollection ? [] : ((await values.get(key)) ?? []);
        if (!isCollection) steps.push({ key, read });
        if (!isAppend) continue;
        const element = ++this.#lastElement;
        if (isCollection) collection().push(element);
        else values.put(key, [...read, element]);
        steps.push({ key, append: element });
      }
      if (isRefused) throw REFUSAL;
    });
  }

  async #getList(db: Store, list: number): Promise<void> {
    const { bucket, key, isCollection } = placeOf(list);
    await this.#call("get", async (steps) => {
      const read = await (isCollection
        ? collectionsOf(db, bucket).valueList(key).values()
        : this.#getOnAnyNode(valuesOf(db, bucket), key));
      steps.push({ key, read: read ?? [] });
    });
  }

  async #getAccount(db: Store, place: Place): Promise<void> {
    await this.#call("get", async (steps) => {
      steps.push(
        ...readsOf(place, (await this.#getOnAnyNode(accountsOf(db, place.bucket), place.key))!),
      );
    });
  }

  /** The client sends the gets of a sharded bucket to their leaders, and HTTP reaches followers. */
  async #getOnAnyNode<Value>(
    bucket: { readonly name: string; get(key: string): Promise<Value | undefined> },
    key: string,
  ): Promise<Value | undefined> {
    const origin = `http://127.0.0.1:${this.#random.pick(this.#httpPorts)}`;
    const url = `${origin}/v1/kv/${bucket.name}/${encodeURIComponent(key)}`;
    try {
      const response = await fetch(url, { signal: AbortSignal.timeout(HTTP_MS_MAX) });
      const body = await response.text();
      if (response.status === 404) return undefined;
      if (response.ok) return JSON.parse(body) as Value;
    } catch {
      // The node is down or paused.
    }
    return bucket.get(key);
  }

  /** Each run of the callback appends other elements, and only those of the last may appear. */
  #transaction<Result>(
    name: RecordedCall["name"],
    db: Store,
    body: (tx: StoreTransaction, steps: ListStep[]) => Promise<Result>,
  ): Promise<Result | undefined> {
    return this.#call(name, async (steps) => {
      const discard = (): void => {
        const appends = steps.splice(0).filter((step) => "append" in step);
        if (appends.length === 0) return;
        const times = { startedAt: now(), endedAt: now() };
        this.history.push({ name: "discarded run", outcome: "aborted", ...times, steps: appends });
      };
      try {
        return await db.transaction((tx) => (discard(), body(tx, steps)));
      } catch (error) {
        if (error !== REFUSAL) throw error;
        // The reads of a callback that throws are checked, so they remain as a transaction.
        const own = new Set(steps.flatMap((step) => ("append" in step ? [step.append] : [])));
        const reads = steps.flatMap((step) => {
          return "read" in step ? [{ ...step, read: step.read.filter((e) => !own.has(e)) }] : [];
        });
        discard();
        steps.push(...reads);
        return undefined;
      }
    });
  }

  /** Returns undefined if the call has failed. */
  async #call<Result>(
    name: RecordedCall["name"],
    run: (steps: ListStep[]) => Promise<Result>,
  ): Promise<Result | undefined> {
    const call = { name, steps: [] as ListStep[], startedAt: now() };
    try {
      const result = await run(call.steps);
      this.history.push({ ...call, endedAt: now(), outcome: "committed" });
      return result;
    } catch (cause) {
      const outcome = GrammeError.is(cause, "OUTCOME_UNKNOWN") ? "unknown" : "aborted";
      const error = GrammeError.is(cause) ? `${cause.code}: ${cause.message}` : String(cause);
      this.history.push({ ...call, endedAt: now(), outcome, error });
      return undefined;
    }
  }
}

/** Returns milliseconds since 1970 by a clock that never goes back. */
export function now(): number {
  return performance.timeOrigin + performance.now();
}

export function sumOf(accounts: readonly Account[]): number {
  return accounts.reduce((sum, { balance }) => sum + balance, 0);
}

export function accountsOf(db: Store, bucket: string): LinearizableBucket<Account> {
  return db.bucket(bucket, json<Account>());
}

function valuesOf(db: Store, bucket: string): LinearizableBucket<readonly number[]> {
  return db.bucket(bucket, json<readonly number[]>());
}

function collectionsOf(db: Store, bucket: string): LinearizableBucket<number> {
  return db.bucket(bucket, json<number>());
}

/** One list in five has the same hash tag, so that a slot has the keys of several buckets. */
function placeOf(list: number): Place & { readonly isCollection: boolean } {
  const key = `${list % 5 === 0 ? "{shared}" : ""}list-${list}`;
  return { bucket: LIST_BUCKETS[list % LIST_BUCKETS.length]!, key, isCollection: list % 2 === 0 };
}

function pageOf({ key }: Place, page: number): string {
  return `${key}/${page}`;
}

/** A read of a full page also shows that the next one is still empty. */
function readsOf(place: Place, { page, transfers }: Account): readonly ListStep[] {
  const read = { key: pageOf(place, page), read: transfers };
  return transfers.length < LENGTH ? [read] : [read, { key: pageOf(place, page + 1), read: [] }];
}
