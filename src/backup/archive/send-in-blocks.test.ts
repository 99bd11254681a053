import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { WINDOW_BYTES_MAX } from "../../core/stream/stream-window.ts";
import { sendInBlocks } from "./send-in-blocks.ts";

/** Each item is its own size. */
const bytesOf = (bytes: number): number => bytes;
const smallItems = (count: number): number[] => new Array<number>(count).fill(250);

test("restore blocks: the window grows over a long link, but not for a slow cluster", async (t) => {
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const largestFlight = async (blockMs: number): Promise<number> => {
    let [inFlight, largest] = [0, 0];
    await sendInBlocks(smallItems(10_000), bytesOf, async ({ length }) => {
      const endsAt = now + blockMs;
      largest = Math.max(largest, (inFlight += length));
      await nextTurn();
      now = endsAt;
      inFlight -= length;
    });
    return largest;
  };
  assert.equal(await largestFlight(60), 2_048);
  assert.equal(await largestFlight(1_000), 256);
});

test("restore blocks: items keep their order, and one that exceeds the window is alone", async () => {
  const large = WINDOW_BYTES_MAX + 1;
  const steps: string[] = [];
  await sendInBlocks([1, 2, large, 3], bytesOf, async (block) => {
    steps.push(block.join());
    await nextTurn();
    steps.push("end");
  });
  assert.deepEqual(steps, ["1,2", "end", `${large}`, "end", "3", "end"]);
});

test("restore blocks: an error stops further blocks, and waits for those in flight", async () => {
  let [started, ended] = [0, 0];
  const sending = sendInBlocks(smallItems(1_000), bytesOf, async () => {
    started++;
    await nextTurn();
    if (++ended === 1) throw new Error("forbidden");
  });
  await assert.rejects(sending, /forbidden/);
  assert.deepEqual([started, ended], [4, 4]);
});
