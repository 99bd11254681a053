/**
 * Returns a function that collects the items of one tick, and passes them to `write` together.
 * Gramme does this with concurrent writes by itself, so the stores that it is compared with must
 * get the same help from their clients.
 */
export function batched<T>(write: (items: readonly T[]) => unknown): (item: T) => Promise<unknown> {
  let items: T[] = [];
  let written: Promise<unknown>;
  const flush = (): unknown => {
    const batch = items;
    items = [];
    return write(batch);
  };
  return (item) => {
    if (items.length === 0) written = new Promise((next) => process.nextTick(next)).then(flush);
    items.push(item);
    return written;
  };
}
