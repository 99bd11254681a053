/** Passes the items of a restore through the window of a stream (see `core/stream/`). */
import { StreamWindow } from "../../core/stream/stream-window.ts";

const BLOCK_BYTES: number = 128 * 1024;
/** A key costs a quorum read and a write on each replica, however small it is. */
const ITEM_BYTES_MIN: number = 2 * 1024;

/**
 * Calls `send` for each block, in order, once the window has room for it. An item that exceeds
 * the window is in flight alone. The first error is thrown once no block is in flight.
 */
export async function sendInBlocks<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  bytesOf: (item: Item) => number,
  send: (block: readonly Item[]) => Promise<void>,
): Promise<void> {
  const window = new StreamWindow();
  const inFlight = new Set<Promise<void>>();
  const errors: unknown[] = [];
  let inFlightBytes = 0;
  try {
    for await (const { block, bytes } of blocksOf(items, bytesOf)) {
      while (inFlight.size > 0 && inFlightBytes + bytes > window.share(performance.now(), 1)) {
        await Promise.race(inFlight);
      }
      if (errors.length > 0) break;
      const onEnd = (): void => {
        inFlight.delete(sending);
        inFlightBytes -= bytes;
        window.onStored(performance.now(), bytes);
      };
      const sending: Promise<void> = send(block)
        .catch((error: unknown) => void errors.push(error))
        .then(onEnd);
      inFlight.add(sending);
      inFlightBytes += bytes;
    }
  } finally {
    await Promise.all(inFlight);
  }
  if (errors.length > 0) throw errors[0];
}

async function* blocksOf<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  bytesOf: (item: Item) => number,
): AsyncGenerator<{ readonly block: readonly Item[]; readonly bytes: number }> {
  let block: Item[] = [];
  let bytes = 0;
  for await (const item of items) {
    const itemBytes = Math.max(bytesOf(item), ITEM_BYTES_MIN);
    if (bytes > 0 && bytes + itemBytes > BLOCK_BYTES) {
      yield { block, bytes };
      [block, bytes] = [[], 0];
    }
    block.push(item);
    bytes += itemBytes;
  }
  if (bytes > 0) yield { block, bytes };
}
