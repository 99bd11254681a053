/**
 * Maps over a list with bounded concurrency. A list of a million keys must not become a million
 * pending requests, which the nodes would reject as overload.
 */

/** The concurrency per list. A connection can carry far more, but other callers share it. */
export const CONCURRENCY_MAX = 64;

/**
 * Returns the results in item order. After the first rejection it rejects and starts no more items.
 */
export async function mapConcurrent<Item, Result>(
  items: readonly Item[],
  run: (item: Item, index: number) => Promise<Result>,
  concurrency: number = CONCURRENCY_MAX,
): Promise<Result[]> {
  const results = new Array<Result>(items.length);
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < items.length) {
      const index = next++;
      try {
        results[index] = await run(items[index]!, index);
      } catch (error) {
        next = items.length;
        throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, loop));
  return results;
}
