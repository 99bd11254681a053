/**
 * An open-loop load generator in a child process. It sends half gets and half puts at a fixed rate,
 * through the public client with default settings.
 *
 *     { kind: "peak", … }    measure peak throughput at a given concurrency
 *     { kind: "pace", … }    set the request rate; 0 stops the load
 *     { kind: "sample" }     return the statistics since the previous sample
 *
 * The clock sets the rate, so a slow cluster receives no fewer requests. Latency is measured from
 * the time an operation was due, not from the time it was sent. An operation fails when its promise
 * rejects, and failures are counted by error code.
 */
import { fileURLToPath } from "node:url";
import { type ChildProcess, fork } from "node:child_process";
import { LatencyHistogram } from "#src/cli/bench/latency-histogram.ts";
import { type Bucket, bytes, connect, GrammeError, type Store } from "#src/client/index.ts";

export interface PacedLoadPlan {
  readonly addresses: readonly string[];
  readonly keys: number;
  readonly valueBytes: number;
}

/** Statistics for the period between two samples. */
export interface LoadSample {
  readonly ms: number;
  readonly done: number;
  readonly failures: Readonly<Record<string, number>>;
  readonly getP99Ms: number;
  readonly putP99Ms: number;
  readonly getP50Ms: number;
  readonly putP50Ms: number;
  /** Operations completed in each 50 ms window. */
  readonly doneIn: readonly number[];
}

type LoadCommand =
  | { readonly kind: "peak"; readonly inFlight: number; readonly seconds: number }
  | { readonly kind: "pace"; readonly perSecond: number }
  | { readonly kind: "sample" };

export const WINDOW_MS = 50;
const TICK_MS = 1;
const BUCKET = "gramme.bench";
/** A stride that is coprime with typical key counts. */
const STRIDE = 7_919;
const PROGRAM = fileURLToPath(import.meta.url);

/** The parent's handle on the load process. Send one command at a time. */
export class PacedLoad {
  readonly #child: ChildProcess;

  static async start(plan: PacedLoadPlan): Promise<PacedLoad> {
    const load = new PacedLoad(fork(PROGRAM, [JSON.stringify(plan)]));
    await load.#nextResponse();
    return load;
  }

  private constructor(child: ChildProcess) {
    this.#child = child;
  }

  /** Returns peak throughput in operations per second. */
  async peak(inFlight: number, seconds: number): Promise<number> {
    return (await this.#request({ kind: "peak", inFlight, seconds })) as number;
  }

  async pace(perSecond: number): Promise<void> {
    await this.#request({ kind: "pace", perSecond });
  }

  async sample(): Promise<LoadSample> {
    return (await this.#request({ kind: "sample" })) as LoadSample;
  }

  stop(): void {
    this.#child.kill("SIGKILL");
  }

  #request(command: LoadCommand): Promise<unknown> {
    const response = this.#nextResponse();
    this.#child.send(command);
    return response;
  }

  #nextResponse(): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error("the load process exited"));
      this.#child.once("exit", onExit);
      this.#child.once("message", (message) => {
        this.#child.off("exit", onExit);
        resolve(message);
      });
    });
  }
}

class PacedClient {
  readonly #bucket: Bucket<Uint8Array>;
  readonly #keys: readonly string[];
  readonly #value: Uint8Array;
  #tally: Tally = new Tally();
  #sequence = 0;
  #perSecond = 0;
  #dueAt = 0;

  constructor(store: Store, { keys, valueBytes }: PacedLoadPlan) {
    this.#bucket = store.bucket(BUCKET, bytes);
    this.#keys = Array.from({ length: keys }, (_, index) => `key:${index}`);
    this.#value = new Uint8Array(valueBytes).fill(0x67);
  }

  async fill(): Promise<void> {
    const left = [...this.#keys];
    const work = async (): Promise<void> => {
      for (let key = left.pop(); key !== undefined; key = left.pop()) {
        await this.#bucket.put(key, this.#value);
      }
    };
    await Promise.all(Array.from({ length: 64 }, work));
  }

  async execute(command: LoadCommand): Promise<LoadSample | number | true> {
    switch (command.kind) {
      case "peak":
        return this.#peak(command.inFlight, command.seconds);
      case "pace":
        this.#perSecond = command.perSecond;
        this.#dueAt = performance.now();
        return true;
      case "sample":
        return this.#sample();
    }
  }

  onTick(): void {
    if (this.#perSecond === 0) return;
    for (
      const now = performance.now();
      this.#dueAt <= now;
      this.#dueAt += 1_000 / this.#perSecond
    ) {
      void this.#one(this.#dueAt);
    }
  }

  async #peak(inFlight: number, seconds: number): Promise<number> {
    this.#sample();
    const until = performance.now() + seconds * 1_000;
    const work = async (): Promise<void> => {
      while (performance.now() < until) await this.#one(performance.now());
    };
    await Promise.all(Array.from({ length: inFlight }, work));
    const { done, ms } = this.#sample();
    return (done * 1_000) / ms;
  }

  async #one(dueAt: number): Promise<void> {
    const sequence = this.#sequence++;
    const key = this.#keys[(sequence * STRIDE) % this.#keys.length]!;
    const isPut = Math.random() < 0.5;
    try {
      if (isPut) await this.#bucket.put(key, this.#value);
      else await this.#bucket.get(key);
      this.#tally.onDone(isPut, dueAt);
    } catch (error) {
      this.#tally.onFailed(error);
    }
  }

  #sample(): LoadSample {
    const tally = this.#tally;
    this.#tally = new Tally();
    return tally.toSample();
  }
}

class Tally {
  readonly #startedAt: number = performance.now();
  readonly #gets: LatencyHistogram = new LatencyHistogram();
  readonly #puts: LatencyHistogram = new LatencyHistogram();
  readonly #doneIn: number[] = [];
  readonly #failures: Map<string, number> = new Map();

  onDone(isPut: boolean, dueAt: number): void {
    const now = performance.now();
    (isPut ? this.#puts : this.#gets).record(now - dueAt);
    const window = Math.floor((now - this.#startedAt) / WINDOW_MS);
    while (this.#doneIn.length <= window) this.#doneIn.push(0);
    this.#doneIn[window]!++;
  }

  onFailed(error: unknown): void {
    if (!(error instanceof GrammeError)) throw error;
    this.#failures.set(error.code, (this.#failures.get(error.code) ?? 0) + 1);
  }

  toSample(): LoadSample {
    const [gets, puts] = [this.#gets, this.#puts];
    return {
      ms: performance.now() - this.#startedAt,
      done: gets.count + puts.count,
      failures: Object.fromEntries(this.#failures),
      getP99Ms: gets.quantileMs(0.99),
      putP99Ms: puts.quantileMs(0.99),
      getP50Ms: gets.quantileMs(0.5),
      putP50Ms: puts.quantileMs(0.5),
      doneIn: this.#doneIn,
    };
  }
}

async function main(plan: PacedLoadPlan, channel: NodeJS.Process): Promise<void> {
  const client = new PacedClient(await connect(plan.addresses), plan);
  await client.fill();
  setInterval(() => client.onTick(), TICK_MS);
  channel.on("message", (command: LoadCommand) => {
    void client.execute(command).then((response) => channel.send!(response));
  });
  channel.once("disconnect", () => channel.exit(1));
  channel.send!(true);
}

if (process.argv[1] === PROGRAM) {
  await main(JSON.parse(process.argv[2]!) as PacedLoadPlan, process);
}
