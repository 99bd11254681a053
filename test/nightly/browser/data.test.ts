/** Tests the console's Data view against a real cluster. */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after } from "node:test";
import type { Locator, Page } from "playwright-core";
import { connect } from "#src/index.ts";
import type { InspectedKey } from "#src/gateway/http/key-documents.ts";
import { Dev } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { reportLags } from "../../support/journal-reports.ts";
import { fillQueue } from "../../support/filled-queue.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { assertAccessible, browserTest } from "../../long/browser/browser.ts";

const port = await freeBasePort(3);
const dev = await Dev.start(["--memory", "--http-port", `${port}`]);
after(() => dev.stop());
const base = `http://${at(port)}`;

async function put(path: string, body: string | Uint8Array): Promise<void> {
  const url = `${base}/v1/kv/${path}${path.includes("?") ? "&" : "?"}timeoutMs=10000`;
  assert.equal((await fetch(url, { method: "PUT", body })).status, 204);
}

async function configure(bucket: string, settings: object): Promise<void> {
  const [headers, body] = [{ "content-type": "application/json" }, JSON.stringify(settings)];
  const url = `${base}/v1/buckets/${bucket}/settings`;
  assert.equal((await fetch(url, { method: "PATCH", headers, body })).status, 200);
}

async function inspect(path: string): Promise<InspectedKey> {
  return (await (await fetch(`${base}/v1/inspect/${path}`)).json()) as InspectedKey;
}

async function valuesOf(path: string): Promise<unknown[]> {
  return (await inspect(path)).siblings.map((shown) => ("text" in shown ? shown.text : shown));
}

function click(scope: Page | Locator, name: string): Promise<void> {
  return scope.getByRole("button", { name, exact: true }).click();
}

function panel(page: Page, name: string): Locator {
  return page.getByRole("dialog", { name, exact: true });
}

function table(page: Page): Locator {
  return page.getByRole("table", { name: "Keys" });
}

function copies(page: Page): Locator {
  return page.getByRole("group", { name: "Replicas" });
}

async function openKey(page: Page, name: string): Promise<Locator> {
  if (await page.getByRole("dialog").isVisible()) await click(page, "Close");
  await table(page).getByRole("link", { name, exact: true }).click();
  return panel(page, name);
}

async function createKey(page: Page, name: string, value: string): Promise<void> {
  await click(page, "New key");
  await page.getByRole("textbox", { name: "Key", exact: true }).fill(name);
  await save(page, value);
}

async function search(page: Page, prefix: string): Promise<void> {
  await page.getByRole("textbox", { name: "Prefix" }).fill(prefix);
  await click(page, "Search");
}

/** Waits until the rows of the table have these cells, which are separated by spaces. */
function untilRows(page: Page, expected: readonly string[]): Promise<void> {
  return eventually("the table has the rows", async () => {
    const rows = await table(page).locator("tbody tr").allInnerTexts();
    assert.deepEqual(
      rows.map((row) => row.replace(/\s+/g, " ").trim()),
      expected,
    );
  });
}

async function save(page: Page, value: string): Promise<void> {
  await page.getByRole("textbox", { name: /^Value/ }).fill(value);
  await click(page, "Save");
}

browserTest("data: an edit keeps the TTL and a concurrent write", async (page) => {
  await configure("carts", { kind: "dynamo" });
  await page.goto(`${base}/#/data`);
  await page.getByRole("searchbox").fill("carts");
  await page.keyboard.press("Enter");
  await page.getByText("Dynamo", { exact: true }).waitFor();
  await click(page, "New key");
  await page.getByRole("textbox", { name: "Key", exact: true }).fill("ada");
  await page.getByLabel("TTL in seconds").fill("3600");
  await save(page, "[book]");
  await page.getByRole("alert").getByText("The value is not JSON").waitFor();
  await assertAccessible(page);
  await save(page, '[ "book" ]');
  await panel(page, "ada").getByText("This value expires in").waitFor();
  assert.deepEqual(await valuesOf("carts/ada"), ['["book"]']);
  await put("carts/ada?ttlMs=60000&w=all", '["book","ink"]');
  await save(page, '["book","pen"]');
  await page.getByText("2 siblings").waitFor();
  assert.deepEqual(await page.locator("mark").allTextContents(), ['  "pen"\n', '  "ink"\n']);
  await assertAccessible(page);
  await click(page, "Merge");
  await page.getByText("Saving replaces all 2 siblings.").waitFor();
  await click(page, "Save");
  await click(page.getByRole("dialog", { name: "Replace all 2 siblings?" }), "Cancel");
  assert.equal((await valuesOf("carts/ada")).length, 2);
  await save(page, '["book","ink","pen"]');
  await click(page, "Replace siblings");
  await page.getByRole("list", { name: "Siblings" }).waitFor({ state: "detached" });
  assert.deepEqual(await valuesOf("carts/ada"), ['["book","ink","pen"]']);
  const { ttlMs } = await inspect("carts/ada");
  assert.ok(ttlMs! > 3_000_000 && ttlMs! < 3_600_000, `${ttlMs}`);

  await configure("carts", { conflicts: "siblings" });
  await put("carts/ada?w=all", "tea");
  await click(page, "Refresh");
  await click(page.getByRole("listitem").filter({ hasText: "Newest" }), "Keep this value");
  await click(page, "Resolve siblings");
  await page.getByText("Saved", { exact: true }).waitFor();
  assert.deepEqual(await valuesOf("carts/ada"), ["tea"]);
  await click(page, "Delete");
  await click(page, "Delete key");
  await page.getByText("This key does not exist").waitFor();
  await copies(page).getByText("tombstone").first().waitFor({ state: "attached" });
  await page.keyboard.press("Escape");
  await page.getByText("No keys").waitFor();
});

browserTest("data: keys and values are bytes, and never markup", async (page) => {
  const markup = "<img src=x onerror=alert(1)>";
  const large = "0123456789".repeat(90_000);
  await put(`odd/${encodeURIComponent(markup)}`, `<script>alert(1)</script>${markup}`);
  await put("odd/%ff%00%5Cx41", Uint8Array.of(0, 255));
  await put("odd/large", large);
  for (const key of ["Lg", "Li4"]) await put(`b2Rk/${key}?path=base64url`, "a\r\n");
  await page.goto(`${base}/#/data`);
  await page.getByRole("link", { name: /^odd/ }).click();
  await table(page).getByText("<script>").waitFor();
  const text = await (await openKey(page, markup)).getByRole("textbox").inputValue();
  assert.equal(text, `<script>alert(1)</script>${markup}`);
  assert.equal(await page.locator("main img, main script").count(), 0);
  for (const [name, path, hex, changed] of [
    [String.raw`\xff\x00\x5cx41`, "odd/%ff%00%5Cx41", "00 ff", "00"],
    [".", "b2Rk/Lg?path=base64url", "61 0d 0a", "01"],
    ["..", "b2Rk/Li4?path=base64url", "61 0d 0a", "02"],
  ] as const) {
    const key = await openKey(page, name);
    assert.equal(await key.getByRole("textbox").inputValue(), hex);
    await save(page, changed);
    await key.getByText("Saved", { exact: true }).waitFor();
    assert.deepEqual(await valuesOf(path), [String.fromCharCode(Number(changed))]);
  }
  const key = await openKey(page, "large");
  await key.getByText("too large to edit").waitFor();
  const [download] = await Promise.all([page.waitForEvent("download"), click(key, "Download")]);
  assert.ok((await readFile(await download.path(), "utf8")) === large);
  await page.setViewportSize({ width: 380, height: 700 });
  assert.ok(await page.evaluate("document.documentElement.scrollWidth <= 380"));
});

browserTest("data: keys are paged and filtered, and collections are edited", async (page) => {
  await using db = await connect(dev.addresses);
  for (let n = 0; n < 54; n++) await put(`many/user:${n}`, "");
  await db.bucket("many").sortedSet("top").set("ada", 7, { timeoutMs: 10_000 });
  await page.goto(`${base}/#/data?bucket=many`);
  const links = table(page).getByRole("link");
  await links.nth(49).waitFor();
  const names = await links.allTextContents();
  await click(page, "Next");
  await page.getByText("Page 2").waitFor();
  await links.nth(4).waitFor();
  assert.equal(new Set([...names, ...(await links.allTextContents())]).size, 55);
  await click(page, "Count all");
  await page.getByText("Counted 55 keys").waitFor();
  await search(page, "to");
  const key = await openKey(page, "top");
  await click(key.getByRole("row", { name: "ada 7" }), "Change");
  await assertAccessible(page);
  await key.getByLabel("Score").fill("8");
  await click(key, "Add or change");
  await key.getByRole("row", { name: "ada 8" }).waitFor();
  const members = Array.from({ length: 101 }, (_, n) => `m${100 + n}`);
  await db.bucket("many").memberSet("tons").add(members, { timeoutMs: 10_000 });
  const large = await openKey(page, "tons");
  await large.getByText("Showing 100 of 101").waitFor();
  await click(page, "Next members");
  await click(large.getByRole("row", { name: "m200" }), "Remove");
  await click(page, "Remove member");
  await large.getByText("Showing 100 of 100").waitFor();
  await copies(page)
    .getByText(/of \d+ chunks up to date/)
    .nth(2)
    .waitFor({ state: "attached" });

  const todo = db.bucket("many").valueList("todo");
  await todo.pushAll(["wash", "cook"], { timeoutMs: 10_000 });
  const list = await openKey(page, "todo");
  await list.getByLabel("Value", { exact: true }).fill("rest");
  await click(list, "Append");
  await list.getByRole("row", { name: "rest" }).waitFor();
  for (const [button, name] of [
    ["Remove first", "wash"],
    ["Remove last", "rest"],
  ] as const) {
    await click(list, button);
    await click(page, "Remove member");
    await list.getByRole("row", { name }).waitFor({ state: "detached" });
  }
  assert.deepEqual(await todo.values({}, { timeoutMs: 10_000 }), ["cook"]);
});

browserTest(
  "data: an edit of a linearizable key fails if the key has changed",
  async (page) => {
    await page.goto(`${base}/#/data?bucket=stock`);
    await page.getByText("linearizable", { exact: true }).waitFor();
    await createKey(page, "tea", "7");
    await panel(page, "tea").getByRole("textbox").waitFor();
    await put("stock/tea", "6");
    await save(page, "70");
    await page.getByRole("alert").getByText("expected version").waitFor();
    assert.deepEqual(await valuesOf("stock/tea"), ["6"]);
    await click(page, "Close");
    await createKey(page, "tea", "8");
    await page.getByRole("alert").getByText("exists already").waitFor();
  },
  { expectedFailures: /^412 / },
);

// A move needs every member, and the next test kills one.
browserTest("data: a move and a change of kind need a confirmation", async (page) => {
  await page.goto(`${base}/#/data?bucket=moved`);
  await click(page, "Settings");
  await page.getByLabel("Group").fill("main");
  await click(page, "Save settings");
  await click(page, "Move keys");
  await page.getByText("The settings are saved.").waitFor();
  await page.getByLabel("Kind").selectOption("dynamo");
  await page.getByLabel("Conflict rule").selectOption("siblings");
  await click(page, "Save settings");
  await click(page, "Change the kind");
  await page.getByText("keeps siblings").waitFor();
  await page.getByLabel("Kind").selectOption("linearizable");
  await click(page, "Save settings");
  await click(page, "Change the kind");
  await page.getByText("keeps siblings").waitFor({ state: "detached" });
});

browserTest(
  "data: the replicas show which copies are behind or unavailable",
  async (page) => {
    await put("carts/bob?w=all", "old");
    await put("carts/eve?w=all", "new");
    await dev.killNode("n2");
    // A live cluster repairs a difference within moments, so n1 reports the copy of another key.
    await page.route("**/v1/replicas/**", async (route) => {
      const read = async (key: string) => {
        const response = await fetch(`${base}/v1/replicas/carts/${key}`);
        return ((await response.json()) as { replicas: { node: string }[] }).replicas;
      };
      const stale = { ...(await read("bob")).find(({ node }) => node === "n1"), isCurrent: false };
      const replicas = (await read("eve")).map((copy) => (copy.node === "n1" ? stale : copy));
      await route.fulfill({ json: { replicas } });
    });
    await page.goto(`${base}/#/data?bucket=carts&key=eve`);
    const copy = (node: string): Locator =>
      copies(page)
        .getByRole("listitem")
        .filter({ has: page.getByText(node, { exact: true }) });
    assert.match(await copy("n0").innerText(), /up to date\s+new.*not on n1/s);
    assert.match(await copy("n1").innerText(), /behind\s+old.*not on n0/s);
    assert.match(await copy("n2").innerText(), /unavailable/);
    await assertAccessible(page);
  },
  { colorScheme: "dark" },
);

browserTest(
  "data: key parts and JSON fields are columns, and a range is in order",
  async (page) => {
    await put('orders/["ada",2]?tuple=true', '{"item":"tea","id":9007199254740993}');
    await put('orders/["ada",10]?tuple=true', '{"item":"ink","isGift":true}');
    await put('orders/["adam",1]?tuple=true', '{"item":"pen"}');
    await page.goto(`${base}/#/data?bucket=orders`);
    await page.getByRole("link", { name: /^orders ~?3$/ }).waitFor();
    await search(page, "ada");
    await page.getByRole("link", { name: '["ada"]' }).click();
    await untilRows(page, ["ada 2 tea 9007199254740993", "ada 10 ink true"]);
    const headers = await table(page).getByRole("columnheader").allInnerTexts();
    assert.deepEqual(headers, ["Key", "item", "id", "isGift"]);
    await click(page, "Descending");
    await untilRows(page, ["ada 10 ink true", "ada 2 tea 9007199254740993"]);
    await page.getByLabel("From").fill("ada, 3");
    await click(page, "Search");
    await untilRows(page, ["ada 10 ink true"]);
    await assertAccessible(page);
    await table(page).getByText("ink").click();
    await save(page, '{\n  "item": "red ink"\n}');
    await untilRows(page, ["ada 10 red ink"]);
    assert.deepEqual(await valuesOf('orders/["ada",10]?tuple=true'), ['{"item":"red ink"}']);
    await assertAccessible(page);
  },
  { expectedFailures: /^400 .*&prefix=ada&/ },
);

browserTest("data: the table follows the changes of other clients", async (page) => {
  await put("live/a", "1");
  await page.goto(`${base}/#/data?bucket=live`);
  await untilRows(page, ["a 1"]);
  await put("live/b", "2");
  await untilRows(page, ["a 1", "b 2"]);
  await fetch(`${base}/v1/kv/live/a`, { method: "DELETE" });
  await untilRows(page, ["b 2"]);
  await page.getByRole("link", { name: /^live ~?1$/ }).waitFor();
  await page.getByLabel("Live updates").uncheck();
  await put("live/b", "3");
  await page.getByLabel("Live updates").check();
  await untilRows(page, ["b 3"]);
});

browserTest(
  "data: an index is added, queried and removed",
  async (page) => {
    for (const [key, status, total] of [
      ["a", "open", 30],
      ["b", "paid", 20],
      ["c", "open", 10],
    ]) {
      await put(`indexed/${key}`, JSON.stringify({ status, total }));
    }
    // A small index is built at once, so the test reports the progress until it has been seen.
    const isStatus = (url: URL): boolean => /^\/v1\/indexes\/[^/]+\/[^/]+$/.test(url.pathname);
    await page.route(isStatus, (route) =>
      route.fulfill({ json: { isReady: false, progress: 0.4 } }),
    );
    await page.goto(`${base}/#/data?bucket=indexed&panel=settings`);
    await page.getByLabel("Index name").fill("byStatus");
    await page.getByLabel("Fields").fill("status, total");
    await click(page, "Add index");
    await page.getByRole("group", { name: "byStatus" }).getByText("40%").waitFor();
    await assertAccessible(page);
    await click(page, "Close");
    await page.getByLabel("Query by").selectOption("byStatus");
    await page.getByText("The index byStatus is being built").waitFor();
    await page.unroute(isStatus);
    await untilRows(page, ["c open 10", "a open 30", "b paid 20"]);
    await search(page, "open");
    await untilRows(page, ["c open 10", "a open 30"]);
    await put("indexed/b", '{"status":"open","total":20}');
    await untilRows(page, ["c open 10", "b open 20", "a open 30"]);
    await page.getByLabel("Before").fill("open, 30");
    await click(page, "Search");
    await untilRows(page, ["c open 10", "b open 20"]);
    await click(page, "Descending");
    await untilRows(page, ["b open 20", "c open 10"]);
    await click(page, "Settings");
    await click(page, "Remove");
    await click(page, "Remove index");
    await page.getByText("This bucket has no indexes.").waitFor();
    await click(page, "Close");
    await page.getByText("This bucket has no index byStatus").waitFor();
  },
  { expectedFailures: /^40[04] .*\/v1\/indexes\// },
);

browserTest("data: bucket settings are shown and changed", async (page) => {
  await page.goto(`${base}/#/data?bucket=declared`);
  await click(page, "Settings");
  await page.getByLabel("Default TTL").fill("90");
  await page.getByLabel("Key limit").fill("100");
  await page.getByLabel("At the limit").selectOption("lru");
  await page.getByLabel("Journal retention").fill("2");
  await assertAccessible(page);
  await click(page, "Save settings");
  await click(page, "Evict keys");
  await page.getByText("TTL 90 s").waitFor();
  await panel(page, "Settings").getByText("0 of 100 keys used").waitFor();
  const saved: unknown = await (await fetch(`${base}/v1/buckets/declared/settings`)).json();
  const journal = { retentionMs: 7_200_000 };
  assert.deepEqual(saved, {
    kind: "linearizable",
    ttlMs: 90_000,
    maxKeys: 100,
    policy: "lru",
    journal,
  });
});

browserTest("overview: shows the journals and the age of the backup", async (page) => {
  await reportLags(dev.addresses);
  await page.goto(base);
  const journals = page.getByRole("table", { name: "All journals" });
  await journals.getByRole("row", { name: /^lagging .* indexer is \d+ min behind$/ }).waitFor();
  await page.getByText("Of the newest recoverable moment").waitFor();
  await assertAccessible(page);
});

browserTest("data: a bucket is dropped", async (page) => {
  for (const key of ["a", "b"]) {
    await fetch(`${base}/v1/kv/old/${key}`, { method: "PUT", body: "1" });
  }
  await page.goto(`${base}/#/data?bucket=old`);
  await page.getByRole("link", { name: /^old ~?2$/ }).waitFor();
  await click(page, "Settings");
  await click(page, "Drop bucket");
  await assertAccessible(page);
  await click(page, "Delete all keys");
  await page.getByRole("link", { name: /^old/ }).waitFor({ state: "detached" });
  assert.deepEqual(await (await fetch(`${base}/v1/buckets/old/count`)).json(), { count: 0 });
});

browserTest(
  "data: the Overview leads to the jobs of a queue, which are replayed and canceled",
  async (page) => {
    await using db = await connect(dev.addresses);
    const queue = await fillQueue(db, "mails");
    await page.goto(base);
    const counts = page
      .getByRole("table", { name: "Jobs by state" })
      .getByRole("row", { name: "mails" })
      .getByRole("cell");
    const untilCounts = (expected: RegExp): Promise<void> =>
      eventually("the counts", async () => {
        assert.match((await counts.allInnerTexts()).join(), expected);
      });
    await untilCounts(/^mails,1,3,1,1,0,1,1,\d/);
    await assertAccessible(page);
    await counts.nth(6).getByRole("link").click();
    const jobs = page.getByRole("table", { name: "Jobs", exact: true });
    const letter = jobs.getByRole("row", { name: "no such mailbox" });
    assert.match(
      await letter.innerText(),
      /^\["dead",1]\s+20[^a-z]+\s1\s+no such mailbox.*"dead"/s,
    );
    await assertAccessible(page);
    const none = page.getByText("No jobs are in this state");
    await click(page, 'Replay ["dead",1]');
    await none.waitFor();
    assert.notEqual((await queue.get(["dead", 1]))!.state, "dead");

    await page.getByLabel("State", { exact: true }).selectOption("running");
    await click(page, 'Cancel ["running",1]');
    await assertAccessible(page);
    await click(page, "Remove job");
    await none.waitFor();
    await untilCounts(/^mails,1,\d,\d,0,1,0,1,/);
    await counts.nth(5).getByRole("link").click();
    await jobs.getByRole("row", { name: '["running",1]' }).waitFor();
    assert.equal(await jobs.getByRole("button").count(), 0);

    await page.getByLabel("State", { exact: true }).selectOption("delayed");
    await click(page, 'Cancel ["delayed",1]');
    await queue.cancel(["delayed", 1]);
    await click(page, "Remove job");
    await page.getByRole("alert").getByText("no job in the state delayed").waitFor();

    await page.getByLabel("State", { exact: true }).selectOption("scheduled");
    await jobs.getByRole("row", { name: "0 0 1 1 * (UTC)" }).waitFor();
    assert.equal(await jobs.getByRole("button").count(), 0);
  },
  { expectedFailures: /^404 .*\/jobs\/.*state=delayed/ },
);
