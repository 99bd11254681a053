/**
 * Half gets and half puts of random keys, through the public client with default settings. The
 * load generator is that of `gramme bench`, so latency counts from the time a request was due.
 */
import { type LoadPlan, type LoadResult, preload, runLoad } from "#src/cli/bench/load.ts";
import { type BenchTarget, BUCKET, keyName } from "#src/cli/bench/target.ts";
import { bytes, connect, type GrammeError } from "#src/client/index.ts";

export interface MixedLoad extends AsyncDisposable {
  /** Returns the operations per second with 64 requests in flight. */
  peak(seconds: number): Promise<number>;
  /** Sends requests at a fixed rate, however late the responses are. */
  pace(perSecond: number, seconds: number, signal?: AbortSignal): Promise<LoadSample>;
}

export interface LoadSample {
  readonly done: number;
  readonly failed: number;
  readonly getP99Ms: number;
  readonly putP99Ms: number;
}

/** Resolves when every key has been written. */
export async function startMixedLoad(
  addresses: readonly string[],
  keys: number,
  valueBytes: number,
  linearizableBucket?: string,
): Promise<MixedLoad> {
  const store = await connect(addresses);
  const bucket =
    linearizableBucket === undefined
      ? store.bucket(BUCKET, bytes, { conflicts: "newest" })
      : store.bucket(linearizableBucket, bytes);
  const value = new Uint8Array(valueBytes).fill(0x67);
  const send: BenchTarget["send"] = (isPut, key, onResponse) => {
    (isPut ? bucket.put(keyName(key), value) : bucket.get(keyName(key))).then(
      () => onResponse(undefined),
      (error: GrammeError) => onResponse(error.code),
    );
  };
  // The generator starts each run with the same keys, and most of these runs are short.
  const sendRandom: BenchTarget["send"] = (isPut, _, onResponse) =>
    send(isPut, Math.floor(Math.random() * keys), onResponse);
  const plan: LoadPlan = { operation: "mixed", inFlight: 64, keys, seconds: 0, warmUpSeconds: 0 };
  const run = (changes: Partial<LoadPlan>): Promise<LoadResult> =>
    runLoad({ send: sendRandom }, { ...plan, ...changes });
  await preload({ send }, plan);
  return {
    peak: async (seconds) => (await run({ seconds })).operationsPerSecond,
    async pace(perSecond, seconds, signal) {
      const half = { rate: perSecond / 2, inFlight: Infinity, seconds, ...(signal && { signal }) };
      const [gets, puts] = await Promise.all([
        run({ ...half, operation: "get" }),
        run({ ...half, operation: "put" }),
      ]);
      const failures = [gets, puts].flatMap((result) => Object.values(result.failures));
      return {
        done: gets.latency.count + puts.latency.count,
        failed: failures.reduce((sum, count) => sum + count, 0),
        getP99Ms: gets.latency.p99Ms,
        putP99Ms: puts.latency.p99Ms,
      };
    },
    [Symbol.asyncDispose]: () => store.close(),
  };
}
