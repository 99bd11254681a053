/** Tests the panel of `gramme dev` against the real processes that it controls. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import type { Page } from "playwright-core";
import { DevConsole } from "../../support/clusters/dev-console.ts";
import { eventually } from "../../support/eventually.ts";
import { assertAccessible, browserTest } from "../../long/browser/browser.ts";

const dir = mkdtempSync(join(tmpdir(), "gramme-dev-"));
let started: Promise<DevConsole> | undefined;
after(async () => {
  await (await started)?.running.stop();
  rmSync(dir, { recursive: true, force: true });
});

async function open(page: Page): Promise<DevConsole> {
  const dev = await (started ??= DevConsole.start(["--data-dir", dir]));
  await page.goto(dev.url);
  return dev;
}

function click(page: Page, name: string): Promise<void> {
  return page.getByRole("button", { name, exact: true }).click();
}

async function untilShown(page: Page, id: string, state: string): Promise<void> {
  const node = page.locator(".dev-nodes > li", { hasText: id });
  await node.getByText(state, { exact: true }).waitFor();
}

browserTest(
  "dev panel: one click cuts a link, writes on both sides and heals; Data resolves the siblings",
  async (page) => {
    const dev = await open(page);
    await click(page, "Watch a partition heal");
    const diagram = (name: RegExp): Promise<void> => page.getByRole("img", { name }).waitFor();
    await diagram(/^n0 has book, pen; .* n2 has book, lamp; [12] hints?\.$/);
    assert.equal((await dev.view()).cutLinks.length, 2);
    await assertAccessible(page);
    await diagram(/^(n\d has book, lamp and book, pen; 0 hints\. ?){3}$/);
    await page.getByRole("link", { name: "Resolve the siblings" }).click();
    const key = new URLSearchParams(page.url().split("?")[1]).get("key")!;
    const read = (): Promise<Response> => dev.fetch(`v1/kv/default/${key}?r=all&siblings=all`);
    assert.equal((await read()).status, 300);
    await page.getByText("2 siblings").first().waitFor();
    await click(page, "Merge");
    await page.getByRole("textbox", { name: /^Value/ }).fill("book, lamp, pen");
    await click(page, "Save");
    await click(page, "Replace siblings");
    await page.getByText("Saved", { exact: true }).waitFor();
    assert.equal(await (await read()).text(), "book, lamp, pen");
  },
);

browserTest("dev panel: stopping the demo heals its cut", async (page) => {
  const dev = await open(page);
  await click(page, "Watch a partition heal");
  await page.getByText("2 links cut").waitFor();
  await click(page, "Stop the demo");
  await eventually("the links heal", async () => assert.deepEqual((await dev.view()).cutLinks, []));
});

browserTest("dev panel: the link controls cut, heal and choose a side", async (page) => {
  const dev = await open(page);
  const untilRead = (id: string, r: string, status: number): Promise<void> =>
    eventually(`${id} returns ${status}`, async () => {
      assert.equal((await dev.fetch(`nodes/${id}/v1/kv/default/none?r=${r}`)).status, status);
    });
  await click(page, "Controls");
  await click(page, "Isolate n1");
  await untilRead("n1", "quorum", 503);
  await page.getByLabel("Connect through").selectOption("n1");
  await page.getByText("connected through n1").waitFor();
  assert.equal(
    await page.evaluate("fetch('v1/status').then((r) => r.json()).then((s) => s.id)"),
    "n1",
  );
  await assertAccessible(page);
  await click(page, "Heal n0–n1");
  await untilRead("n1", "quorum", 404);
  await click(page, "Cut n0–n1");
  await click(page, "Reconnect n1");
  await untilRead("n1", "all", 404);
  await click(page, "Cut n0–n2");
  await page.getByText("1 link cut").waitFor();
  await click(page, "Heal all links");
  await page.getByRole("button", { name: "Cut n0–n2" }).waitFor();
});

browserTest(
  "dev panel: the node controls act on the processes, and the page outlives its node",
  async (page) => {
    const dev = await open(page);
    const keysOf = async (id: string): Promise<number> =>
      ((await (await dev.fetch(`nodes/${id}/v1/status`)).json()) as { keys: number }).keys;
    await click(page, "Controls");
    await click(page, "Start load");
    await eventually("the load writes keys", async () => assert.ok((await keysOf("n2")) > 50));
    await click(page, "Stop load");

    const { pid } = (await dev.view()).nodes[0]!;
    await click(page, "Kill n0");
    await untilShown(page, "n0", "stopped");
    assert.throws(() => process.kill(pid!, 0), { code: "ESRCH" });
    await click(page, "Restart n0");
    await untilShown(page, "n0", "running");

    await click(page, "Pause n0");
    await untilShown(page, "n0", "paused");
    assert.ok((await dev.fetch("v1/kv/default/none?r=all&timeoutMs=300")).status >= 503);
    await click(page, "Resume n0");
    await untilShown(page, "n0", "running");

    const marker = join(dir, "n2", "marker");
    writeFileSync(marker, "");
    await click(page, "Wipe n2");
    await click(page, "Delete its data");
    await eventually("n2 is wiped", async () => assert.ok(!existsSync(marker)));
    await dev.untilState("n2", "running");
    assert.ok((await keysOf("n2")) > 50);

    await click(page, "Add a node");
    await untilShown(page, "n3", "running");
    await eventually("n3 receives keys", async () => assert.ok((await keysOf("n3")) > 0));
  },
  { viewport: { width: 380, height: 800 }, colorScheme: "dark" },
);
