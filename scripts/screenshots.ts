/**
 * Takes pictures of the console of a real `gramme dev` cluster under load.
 *
 *     npm run screenshots                  the pictures in docs/images/
 *     npm run screenshots -- --all FOLDER  every view, in both themes, healthy and degraded
 */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { Page } from "playwright-core";
import { launchChromium } from "../test/browser/chromium.ts";
import { Dev } from "../test/support/cli.ts";
import { freeBasePort } from "../test/support/ports.ts";

const VIEWS = ["Overview", "Ring", "Replication", "Data", "Operations"];
const NODES = 5;
/** The charts need this long to fill. */
const TRAFFIC_MS = 12_000;
/** The pictures in the documentation, by "VIEW-STATE-THEME". */
const PUBLISHED: Readonly<Record<string, string>> = {
  "overview-degraded-light": "overview",
  "ring-healthy-dark": "ring",
};

const { all } = parseArgs({ options: { all: { type: "string" } } }).values;
const folder = all ?? "docs/images";
mkdirSync(folder, { recursive: true });

const port = await freeBasePort(NODES + 1);
const flags = ["--console-port", `${port}`, "--http-port", `${port + 1}`, "--partitions", "64"];
const origin = `http://127.0.0.1:${port}`;
const browser = await launchChromium();
const dev = await Dev.start(flags, NODES);
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  await send("POST", "dev/actions", { kind: "start-load" });
  await send("PUT", "kv/carts/alice", { items: ["book", "ink"] });
  await send("POST", "repair", {});
  // A node's own console has no development panel.
  await page.goto(all === undefined ? `http://127.0.0.1:${port + 1}` : origin);
  await sleep(TRAFFIC_MS);
  await capture(page, "healthy");
  await send("POST", "dev/actions", { kind: "kill", node: "n3" });
  await sleep(TRAFFIC_MS);
  await capture(page, "degraded");
} finally {
  await Promise.all([browser.close(), dev.stop()]);
}

async function send(method: string, path: string, document: object): Promise<void> {
  const headers = { "content-type": "application/json" };
  const body = JSON.stringify(document);
  const response = await fetch(`${origin}/v1/${path}`, { method, headers, body });
  if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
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
  const query = view === "Data" ? "?bucket=carts&key=alice" : "";
  await page.evaluate(`location.hash = "#/${view.toLowerCase()}${query}"`);
  await page.getByRole("heading", { name: view, level: 1 }).waitFor();
  if (view === "Ring") {
    await page.getByLabel("Bucket").fill("carts");
    await page.getByLabel("Key", { exact: true }).fill("alice");
    await page.getByLabel("Preference list").waitFor();
  }
  await page.getByText("Loading…").first().waitFor({ state: "detached" });
}
