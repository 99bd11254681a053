/** Builds the documentation site, which checks its links, and uses it below a path. */
import { execFile } from "node:child_process";
import { before } from "node:test";
import { promisify } from "node:util";
import { browserTest } from "../../long/browser/browser.ts";
import { BASE_PATH, serveFolder } from "../../long/browser/static-server.ts";

let url = "";

before(async () => {
  await promisify(execFile)(process.execPath, ["dist/scripts/site.js", "--base", BASE_PATH]);
  url = await serveFolder("dist/site");
});

browserTest("site: the search finds a page, and the playground runs", async (page) => {
  await page.goto(url);
  await page.getByRole("heading", { name: "Gramme", level: 1 }).waitFor();
  // The button does nothing until Vue has taken over the page.
  await page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined");
  await page.getByRole("button", { name: "Search" }).click();
  await page.getByRole("searchbox").fill("upgrade or roll back a cluster");
  await page.locator(".VPLocalSearchBox a[href*='how-to/upgrade']").first().click();
  await page.getByRole("heading", { name: "Upgrade or roll back", level: 1 }).waitFor();

  await page.getByRole("link", { name: "Playground", exact: true }).click();
  await page.getByRole("link", { name: "Quorums", exact: true }).click();
  await page.getByLabel("Speed").selectOption("16×");
  await page.getByRole("button", { name: "Run step 1", exact: true }).last().click();
  await page.locator(".steps .done").waitFor();
});
