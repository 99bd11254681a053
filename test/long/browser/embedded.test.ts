/** Tests the console of an embedded store, as `gramme console` serves it. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { open } from "gramme";
import { RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { browserTest } from "./browser.ts";

browserTest("the console shows the health and the data of an embedded store", async (page) => {
  const dataDir = mkdtempSync(join(tmpdir(), "gramme-console-"));
  const db = await open({ dataDir });
  await db.bucket("tickets").put("first", { place: 17 });
  const server = RunningProcess.watch(["console", "--data-dir", dataDir]);
  try {
    await eventually("the address", async () => assert.match(server.stdout, /\/\n/), 60_000);
    await page.goto(/http\S+/.exec(server.stdout)![0]);
    await page
      .getByText(/healthy/i)
      .first()
      .waitFor();
    await page.getByRole("navigation").getByRole("link", { name: "Data" }).click();
    await page.getByRole("link", { name: /^tickets/ }).click();
    await page.getByRole("link", { name: "first", exact: true }).waitFor();
    await page.goto("about:blank");
  } finally {
    await server.stop("SIGKILL");
    await db.close();
    rmSync(dataDir, { recursive: true, force: true });
  }
});
