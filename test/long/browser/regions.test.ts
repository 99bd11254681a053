/** Tests the console of a real cluster with two regions. */
import { DevConsole } from "../../support/clusters/dev-console.ts";
import { assertAccessible, browserTest } from "./browser.ts";

browserTest("regions: the overview shows each region, and a cut between them", async (page) => {
  const flags = ["--memory", "--nodes", "2", "--regions", "eu,us", "--replicas", "1"];
  const dev = await DevConsole.start(flags);
  try {
    await page.goto(dev.url);
    const regions = page.getByRole("table", { name: "All regions" });
    await regions.getByRole("row", { name: /^us available 1 of 1 1/ }).waitFor();
    await page.getByRole("row", { name: /^n1 .* up us / }).waitFor();
    await assertAccessible(page);
    await dev.perform({ kind: "cut", links: [["n0", "n1"]] });
    await page.getByText("Region us is down or cut off.").first().waitFor();
    await regions.getByRole("row", { name: /^eu available 1 of 1/ }).waitFor();
    await dev.fetch("v1/kv/default/key?w=local-quorum", { method: "PUT", body: "value" });
    await regions.getByRole("row", { name: /^us unreachable 0 of 1 1 [\d.]+ s$/ }).waitFor();
  } finally {
    await page.close();
    await dev.running.stop();
  }
});
