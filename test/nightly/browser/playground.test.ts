/** Tests the playground as a static folder, which a plain file server serves below a path. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { Player } from "#src/sim/playground/player.ts";
import { SCENARIOS } from "#src/sim/playground/scenarios.ts";
import { assertAccessible, browserTest } from "../../long/browser/browser.ts";
import { serveFolder } from "../../long/browser/static-server.ts";

const folder = mkdtempSync(join(tmpdir(), "gramme-playground-"));
let url = "";

before(async () => {
  const script = fileURLToPath(new URL("../../../scripts/playground.js", import.meta.url));
  await promisify(execFile)(process.execPath, [script, folder]);
  url = await serveFolder(folder);
});
after(() => rmSync(folder, { recursive: true }));

function click(page: Page, name: string): Promise<void> {
  return page.getByRole("button", { name, exact: true }).last().click();
}

/** Copies the link of a paused session, and replays it in Node.js. */
async function assertSameInNode(page: Page): Promise<void> {
  await click(page, "Copy link");
  const link = new URL(await page.evaluate<string>("location.href")).hash.slice(1);
  const { traceHash, now, problem } = new Player().handle({ kind: "open", link });
  assert.ok(problem === undefined && now > 0, link);
  assert.equal(await page.getByTestId("trace").innerText(), traceHash);
}

browserTest(
  "playground: every scenario ends with the same trace hash as in Node.js",
  async (page) => {
    await page.goto(url);
    for (const { id, title, steps } of SCENARIOS.slice(1)) {
      await page.getByRole("link", { name: title, exact: true }).click();
      await page.getByRole("heading", { name: title, level: 1 }).waitFor();
      await page.getByLabel("Speed").selectOption("16×");
      for (const index of steps.keys()) {
        await click(page, `Run step ${index + 1}`);
        await page.locator(".steps .done").nth(index).waitFor();
      }
      await assertSameInNode(page);
      if (id === "anti-entropy") await page.locator(".merkle", { hasText: "cart" }).waitFor();
      if (["anti-entropy", "gossip", "regions", "kademlia"].includes(id)) {
        await assertAccessible(page);
      }
    }
  },
);

browserTest(
  "playground: writes on both sides of a cut become siblings, and a link reproduces them",
  async (page) => {
    const responses = page.getByRole("list", { name: "Responses" }).getByRole("listitem");
    const request = async (button: string, fields: Record<string, string>, result: RegExp) => {
      for (const [label, value] of Object.entries(fields)) {
        const field = page.getByLabel(label, { exact: true });
        await (label === "Value" ? field.fill(value) : field.selectOption(value));
      }
      await click(page, button);
      await responses.first().filter({ hasText: result }).waitFor();
    };
    await page.goto(url);
    await page.getByLabel("Speed").selectOption("4×");
    await click(page, "Isolate n1");
    await request("Put", { W: "1", Value: "<b>tea</b>" }, /tea.*stored/);
    await request("Put", { Client: "bob", Via: "n3", Value: "eggs" }, /eggs.*stored/);
    await page.getByText("The replicas differ").waitFor();
    await click(page, "Heal all links");
    await page.getByText("The replicas are equal").waitFor();
    await request("Get", {}, /2 siblings: .*<b>tea<\/b>/);
    await click(page, "Pause");
    await page.getByRole("button", { name: "Play", exact: true }).waitFor();
    await assertSameInNode(page);
    await assertAccessible(page);

    const shown = await page.locator(".panels > :last-child").innerText();
    await page.reload();
    await responses.nth(2).waitFor();
    assert.equal(await page.locator(".panels > :last-child").innerText(), shown);
    await page.getByLabel("Speed").selectOption("4×");
    await request("Put", { Client: "bob", Value: "eggs, tea" }, /eggs, tea.*stored/);
    await request("Get", { R: "3" }, /R=3\s*"eggs, tea"$/);
    await request("Delete", {}, /deleted/);
  },
  { colorScheme: "dark" },
);

browserTest(
  "playground: the controls work by keyboard on a narrow screen, and a bad link is reported",
  async (page) => {
    const press = (name: string) =>
      page.getByRole("button", { name, exact: true }).first().press("Enter");
    await page.goto(`${url}#actions=0:crash:n9`);
    await page.getByRole("alert").getByText("There is no node n9.").waitFor();
    await page.getByLabel("N", { exact: true }).selectOption("5");
    await press("Step");
    await press("Cut the link between n1 and n2");
    await press("Crash n3");
    await press("Put");
    await page.locator(".flights circle").nth(3).waitFor();
    const time = await page.getByTestId("time").innerText();
    await press("Step");
    await page.getByTestId("time").filter({ hasNotText: time }).waitFor();
    await press("Heal the link between n1 and n2");
    await press("Restart n3");
    await page.getByText("n3 restarts").waitFor();
    await assertAccessible(page);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 380);
    await press("Next seed");
    await page.getByText("seed 2").waitFor();
    await page.getByLabel("Speed").selectOption("4×");
    await press("Join n6");
    await page.getByText("n6 has received partition").first().waitFor();
  },
  { viewport: { width: 380, height: 800 } },
);
