/** Interrupts `gramme hints deliver` during a throttled delivery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "gramme/client";
import { Dev, RunningProcess } from "../../support/clusters/cli.ts";
import {
  hintsBecome,
  KEYS,
  kill,
  QUORUM,
  startAgain,
  writeAll,
} from "../../long/cli/hinted-cluster.ts";

test("hints: delivery continues after the command is interrupted", async () => {
  const slow = ["hints.deliveryDelayMs=600000", "background.percentMax=1"];
  const dev = await Dev.start([...QUORUM, ...slow.flatMap((each) => ["--set", each])]);
  const store = await connect(dev.addresses);
  let again: RunningProcess | undefined = undefined;
  try {
    await kill(dev, "n2");
    await writeAll(store, "while", 5 * KEYS);
    again = await startAgain(dev, "n2");
    await hintsBecome(dev, ({ nodes }) =>
      nodes.every(({ targets }) => targets.every(({ downMs }) => downMs === null)),
    );
    const watcher = RunningProcess.watch(["hints", "deliver", ...dev.nodeFlags]);
    await hintsBecome(dev, ({ nodes }) =>
      nodes.some(({ targets }) => targets.some(({ state }) => state === "delivering")),
    );
    assert.equal(await watcher.stop("SIGINT"), 0);
    assert.match(watcher.stderr, /delivery continues in the background/);
    await hintsBecome(dev, ({ keys }) => keys === 0);
  } finally {
    await store.close();
    if (again !== undefined) await again.stop();
    await dev.stop();
  }
});
