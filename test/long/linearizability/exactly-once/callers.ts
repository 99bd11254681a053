/** Runs callers that know the right reply to each of their calls, and records what goes wrong. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError } from "gramme";
import { inspect, isDeepStrictEqual } from "node:util";

/** A few calls that one caller repeats. Its own keys start with `key`. Rounds count from 1. */
export type Routine = (log: CallLog, key: string, round: number) => Promise<void>;

/** The calls from the start of one fault to the start of the next. */
export interface Period {
  readonly name: string;
  readonly startedAt: number;
  calls: number;
  longestMs: number;
  longestCall: string;
  /** The longest duration of each kind of call that is not for a key. */
  readonly slowestMs: Map<string, number>;
  /** The durations of the Dynamo writes that were in flight on the faulty node. */
  readonly unknownMs: number[];
  readonly failed: string[];
  readonly wrong: string[];
}

const PAUSE_MS = 50;
const CHECKS_AT_ONCE = 32;

export class CallLog {
  readonly periods: Period[] = [];
  /** The node of an unplanned fault, until the cluster has recovered from that. */
  faultyNode: string | undefined = undefined;
  readonly #finalChecks: Map<string, () => Promise<void>> = new Map();
  readonly #totals: Map<string, { sent: number; readonly replies: Set<number> }> = new Map();
  readonly #waiting: (() => void)[] = [];
  #freeTurns: number;

  constructor(concurrency: number) {
    this.#freeTurns = concurrency;
  }

  /** Runs a round as soon as fewer than `concurrency` others run. */
  async inTurn(round: () => Promise<void>): Promise<void> {
    if (this.#freeTurns-- <= 0) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      await round();
    } finally {
      this.#freeTurns++;
      this.#waiting.shift()?.();
    }
  }

  begin(name: string): Period {
    this.periods.push({
      name,
      startedAt: performance.now(),
      calls: 0,
      longestMs: 0,
      longestCall: "",
      slowestMs: new Map(),
      unknownMs: [],
      failed: [],
      wrong: [],
    });
    return this.period;
  }

  get period(): Period {
    return this.periods.at(-1)!;
  }

  async call<T>(name: string, reply: Promise<T>): Promise<T> {
    const startedAt = performance.now();
    try {
      return await this.blockingCall(name, reply);
    } finally {
      const [{ period }, ms] = [this, performance.now() - startedAt];
      if (ms > period.longestMs) {
        period.longestMs = ms;
        period.longestCall = `${name}, sent at ${Math.round(startedAt - period.startedAt)} ms`;
      }
    }
  }

  /** Like `call`, but the duration does not count. */
  async blockingCall<T>(name: string, reply: Promise<T>): Promise<T> {
    this.period.calls++;
    try {
      return await reply;
    } catch (cause) {
      throw new Error(`${name}: ${(cause as Error).message}`, { cause });
    }
  }

  /**
   * Returns whether a write to the Dynamo bucket was acknowledged. Its outcome may be unknown only
   * if the faulty node has coordinated it. The client chooses the first replica that it can reach,
   * so that must be the faulty one. The duration of such a write is recorded separately.
   */
  async dynamoWrite(
    name: string,
    replicas: readonly string[],
    reply: Promise<unknown>,
  ): Promise<boolean> {
    const [faultyBefore, startedAt] = [this.faultyNode, performance.now()];
    const isAcknowledged = reply.then(
      () => true,
      (error: unknown) => {
        if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
        if (replicas[0] !== faultyBefore && replicas[0] !== this.faultyNode) throw error;
        this.period.unknownMs.push(Math.round(performance.now() - startedAt));
        return false;
      },
    );
    return this.blockingCall(name, isAcknowledged);
  }

  /** Like `expect`, for a call that is not for a key. */
  async timed(kind: string, reply: Promise<unknown>, expected: unknown): Promise<void> {
    const startedAt = performance.now();
    this.compare(kind, await this.blockingCall(kind, reply), expected);
    const { slowestMs } = this.period;
    const ms = Math.round(performance.now() - startedAt);
    slowestMs.set(kind, Math.max(ms, slowestMs.get(kind) ?? 0));
  }

  async expect(name: string, reply: Promise<unknown>, expected: unknown): Promise<void> {
    this.compare(name, await this.call(name, reply), expected);
  }

  compare(name: string, reply: unknown, expected: unknown): void {
    if (isDeepStrictEqual(reply, expected)) return;
    const [got, wanted] = [reply, expected].map((each) =>
      inspect(each, { breakLength: Infinity, depth: 5, compact: true }),
    );
    this.period.wrong.push(`${name} returned ${got} instead of ${wanted}`);
  }

  /** Reads a key after the last fault, when every delayed request has arrived. */
  expectAtEnd(key: string, read: () => Promise<unknown>, expected: unknown): void {
    this.#finalChecks.set(key, () => this.expect(`the last read of ${key}`, read(), expected));
  }

  /** Adds 1 to a total that many callers share. Each of them must get another number. */
  async increment(
    name: string,
    add: () => Promise<number>,
    read: () => Promise<unknown>,
  ): Promise<void> {
    const total = this.#totals.get(name) ?? { sent: 0, replies: new Set() };
    this.#totals.set(name, total);
    this.expectAtEnd(name, async () => Number(await read()), ++total.sent);
    const reply = await this.call(name, add());
    if (total.replies.has(reply)) this.period.wrong.push(`${name} returned ${reply} twice`);
    total.replies.add(reply);
  }

  async runFinalChecks(): Promise<void> {
    const checks = this.#finalChecks.values();
    const work = async (): Promise<void> => {
      for (const check of checks) await check();
    };
    await Promise.all(Array.from({ length: CHECKS_AT_ONCE }, work));
  }
}

export class RoutineCaller {
  readonly #log: CallLog;
  readonly #name: string;
  readonly #routine: Routine;
  #failures = 0;
  #round = 0;
  #isRunning = false;
  #loop: Promise<void> | undefined = undefined;

  constructor(log: CallLog, name: string, routine: Routine) {
    this.#log = log;
    this.#name = name;
    this.#routine = routine;
  }

  /** Runs at least one round. */
  start(): void {
    this.#isRunning = true;
    this.#loop = this.#run();
  }

  /** Waits for the end of the current round. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loop;
  }

  async #run(): Promise<void> {
    while (this.#isRunning) {
      try {
        const key = `${this.#name}-${this.#failures}`;
        await this.#log.inTurn(() => this.#routine(this.#log, key, ++this.#round));
      } catch (error) {
        this.#log.period.failed.push(`${this.#name}, ${(error as Error).message}`);
        // The contents of its keys are now unknown, so the caller takes new ones.
        this.#failures++;
        this.#round = 0;
        await sleep(PAUSE_MS);
      }
    }
  }
}
