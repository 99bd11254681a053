/**
 * Takes pictures of the console of a real `gramme dev` cluster under load.
 *
 *     npm run screenshots                  the pictures in docs/images/
 *     npm run screenshots -- --all FOLDER  every view, in both themes, healthy and degraded
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { Page } from "playwright-core";
import { launchChromium } from "../test/browser/chromium.ts";
import { DevConsole } from "../test/support/dev-console.ts";
import { eventually } from "../test/support/eventually.ts";

const VIEWS = ["Overview", "Ring", "Replication", "Data", "Top", "Operations", "Events", "Node"];
const QUERIES: Readonly<Record<string, string>> = {
  Data: "?bucket=carts&key=alice",
  Node: "?id=n3",
};
/** The charts need this long to fill. */
const TRAFFIC_MS = 12_000;
const WARM_UP_MS = 4_000;
/** The pictures in the documentation, by "VIEW-STATE-THEME". */
const PUBLISHED: Readonly<Record<string, string>> = {
  "overview-degraded-light": "overview",
  "ring-healthy-dark": "ring",
};

const { all } = parseArgs({ options: { all: { type: "string" } } }).values;
const folder = all ?? "docs/images";
mkdirSync(folder, { recursive: true });

const browser = await launchChromium();
const dev = await DevConsole.start(["--memory", "--nodes", "4", "--partitions", "64"]);
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await eventually("the example is stored", async () => {
    const body = JSON.stringify({ items: ["book", "ink"] });
    assert.ok((await dev.fetch("v1/kv/carts/alice", { method: "PUT", body })).ok);
  });
  await dev.perform({ kind: "start-load" });
  await sleep(WARM_UP_MS);
  // A node's own console has no development panel.
  await page.goto(all === undefined ? dev.nodeUrl : dev.url);
  await sleep(TRAFFIC_MS);
  await capture(page, "healthy");
  await dev.perform({ kind: "kill", node: "n3" });
  await sleep(TRAFFIC_MS);
  await capture(page, "degraded");
} finally {
  await Promise.all([browser.close(), dev.running.stop()]);
}

async function capture(page: Page, state: string): Promise<void> {
  for (const view of VIEWS) {
    for (const colorScheme of ["light", "dark"] as const) {
      const picture = `${view.toLowerCase()}-${state}-${colorScheme}`;
      const name = all === undefined ? PUBLISHED[picture] : picture;
      if (name === undefined) continue;
      await page.emulateMedia({ colorScheme });
      await show(page, view);
      const path = join(folder, `${name}.png`);
      await page.screenshot({ path, fullPage: true, animations: "disabled" });
      console.log(path);
    }
  }
}

async function show(page: Page, view: string): Promise<void> {
  const query = QUERIES[view] ?? "";
  await page.evaluate(`location.hash = "#/${view.toLowerCase()}${query}"`);
  await page.getByRole("heading", { name: view, level: 1 }).waitFor();
  if (view === "Ring") {
    await page.getByLabel("Bucket").fill("carts");
    await page.getByLabel("Key", { exact: true }).fill("alice");
    await page.getByLabel("Preference list").waitFor();
  }
  await page.getByText("Loading…").first().waitFor({ state: "detached" });
}
