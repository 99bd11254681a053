/** Tests the frame of the console and its monitoring views against real nodes. */
import { RunningProcess, SMALL_RING } from "../support/cli.ts";
import { at, freePorts } from "../support/ports.ts";
import { assertAccessible, browserTest } from "./browser.ts";

browserTest("console: a node serves it at /", async (page) => {
  const [listen, http] = (await freePorts(2)).map(at);
  const flags = ["--listen", listen!, "--http", http!, ...SMALL_RING];
  const node = await RunningProcess.start(["start", "--id", "n1", ...flags]);
  try {
    await page.goto(`http://${http}/`);
    await page.getByRole("link", { name: "Ring" }).click();
    await page.getByRole("heading", { name: "Ring", level: 1 }).waitFor();
    await assertAccessible(page);
  } finally {
    await node.stop();
  }
});
