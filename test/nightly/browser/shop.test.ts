/**
 * Tests examples/shop with two of its processes and a cluster of three nodes. The tests build on
 * each other.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect, json, text } from "gramme/client";
import type { Locator, Page, Route } from "playwright-core";
import { Dev, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { assertAccessible, browserTest } from "../../long/browser/browser.ts";

const ROOT = fileURLToPath(new URL("../../../../", import.meta.url));
const SOURCES = `${ROOT}examples/shop/`;
const WITHIN_MS = 60_000;

const dev = await Dev.start();
const db = await connect(dev.addresses, { requestTimeoutMs: 10_000 });
const children: ChildProcess[] = [];
let restarted: RunningProcess | undefined;
after(async () => {
  await stopShops();
  await db.close();
  restarted?.process.kill("SIGKILL");
  await dev.stop();
});

const users = db.bucket("users").withKeys<string>();
const orders = db.bucket("orders", json<typeof PAID>()).withKeys<[string, string]>();
const [expiries, mails] = [db.queue("expiries"), db.queue("mails", text, { ordered: true })];
const PAID = { item: "Teapot", cents: 3_400, status: "paid", createdAt: 0 };

const shops = [await startShop(), await startShop()] as const;

/** Runs the script of `npm run shop`, and returns the URL of the shop. */
async function startShop(): Promise<string> {
  const [port] = await freePorts(1);
  const child = spawn("sh", [`${SOURCES}start.sh`], {
    cwd: ROOT,
    env: { ...process.env, PORT: `${port}`, GRAMME_NODE: dev.addresses.join() },
    stdio: ["ignore", "pipe", "inherit"],
  });
  children.push(child);
  for await (const line of createInterface({ input: child.stdout })) {
    if (line.startsWith("Open the shop")) return `http://${at(port!)}`;
  }
  await dev.stop();
  await stopShops();
  throw new Error("the shop did not start");
}

async function stopShops(): Promise<void> {
  for (const child of children.splice(0)) if (child.kill("SIGKILL")) await once(child, "exit");
}

function send(url: string, method: string, body: object, cookie = ""): Promise<Response> {
  const headers = { "content-type": "application/json", cookie };
  return fetch(url, { method, headers, body: JSON.stringify(body) });
}

async function submit(page: Page, action: string, email: string, name = ""): Promise<void> {
  await page.getByLabel("Email").fill(email);
  await page.getByLabel("Name").fill(name);
  await page.getByRole("button", { name: action }).click();
}

function untilRows(page: Page, table: string, expected: readonly string[]): Promise<void> {
  return eventually(
    `the rows of ${table}`,
    async () => {
      const rows = await page.locator(`#${table} li`).allInnerTexts();
      assert.deepEqual(
        rows.map((row) => row.trim().replaceAll(/\s+/g, " ")),
        expected,
      );
    },
    WITHIN_MS,
  );
}

function messagesOf(userId: string): Promise<string[]> {
  return db.bucket("messages", text).valueList(userId).values();
}

/** Returns the user's messages once the workers have sent all earlier ones. */
async function finalMessagesOf(userId: string): Promise<string[]> {
  const isEmpty = async (): Promise<void> => {
    for await (const key of db.bucket("mails").keys()) assert.fail(JSON.stringify(key));
  };
  await eventually("the workers", isEmpty, WITHIN_MS);
  return messagesOf(userId);
}

async function signUp(page: Page, shop: string, name: string): Promise<void> {
  await page.goto(shop);
  await submit(page, "Sign up", `${name}@example.com`, name);
  await page.getByText(`Hello, ${name}`).waitFor();
}

function productOf(page: Page, name: string): Locator {
  return page.locator("#products li", { hasText: name });
}

async function idOf(email: string): Promise<string> {
  return (await users.index("byEmail").find([email]))!.key;
}

/** Returns the process of the node that orders the writes to stock, reservations and orders. */
async function leaderPid(): Promise<number> {
  return (await dev.pids()).get(orders.ownersOf(["any", "any"])[0]!)!;
}

test("shop: concurrent requests make each change once, while a node is killed", async () => {
  const signUps = await Promise.all(
    [...shops, ...shops, ...shops].map((shop) => {
      return send(`${shop}/users`, "POST", { name: "Eve", email: "eve@example.com" });
    }),
  );
  assert.deepEqual(
    signUps.map(({ status }) => status).sort((a, b) => a - b),
    [204, 409, 409, 409, 409, 409],
  );
  const cookie = signUps.find(({ ok }) => ok)!.headers.get("set-cookie")!;
  const eve = await idOf("eve@example.com");
  const victim = await leaderPid();

  const skus = ["assam", "sencha", "espresso", "mocha"];
  const rounds = 5;
  let placed = 0;
  async function buy(sku: string): Promise<void> {
    const sendToAll = (path: string, method: string): Promise<Response[]> => {
      return Promise.all(shops.map((shop) => send(shop + path, method, { sku }, cookie)));
    };
    for (const { status } of await sendToAll(`/cart/${sku}`, "PUT")) assert.equal(status, 204);
    const payments = await sendToAll("/orders", "POST");
    assert.deepEqual(new Set(payments.map(({ status }) => status)), new Set([201, 409]));
    const { orderId } = (await payments.find(({ ok }) => ok)!.json()) as { orderId: string };
    if (++placed === skus.length + 1) process.kill(victim, "SIGKILL");
    const shipments = await sendToAll(`/orders/${eve}/${orderId}/shipment`, "PUT");
    for (const { status } of shipments) assert.equal(status, 204);
  }
  await Promise.all(
    skus.map(async (sku) => {
      for (let round = 0; round < rounds; round++) await buy(sku);
      assert.equal(await db.bucket("taken").counter(sku).value(), rounds);
    }),
  );

  const messages = await finalMessagesOf(eve);
  assert.equal(messages.length, 2 * placed);
  assert.equal(
    messages.filter((message) => message.includes("Assam")).join(""),
    "Your order of Assam is paid.Your order of Assam is shipped.".repeat(rounds),
  );
  assert.deepEqual([await users.count(), await orders.count()], [1, placed]);

  const command = /^ +node .* (start --id .*)$/m.exec(dev.running.stderr)![1]!;
  restarted = await RunningProcess.start(command.split(" "));
  await eventually("a healthy cluster", () => dev.json(["safe-to-stop", "n1"]), WITHIN_MS);
});

browserTest(
  "shop: a customer reserves and pays, and a second page follows",
  async (ada) => {
    const name = "<img src=x> Ada";
    await ada.goto(shops[0]);
    await submit(ada, "Sign up", "ada@example.com", name);
    await ada.getByText(`Hello, ${name}`).waitFor();

    // The cookies of another host name are separate.
    const bob = await ada.context().newPage();
    await bob.goto(shops[1].replace("127.0.0.1", "localhost"));
    await submit(bob, "Sign up", "ADA@example.com", "Bob");
    await bob.getByText("This email is already in use.").waitFor();
    await submit(bob, "Sign up", "bob@example.com", "Bob");
    await bob.getByText("Hello, Bob").waitFor();

    assert.deepEqual(await ada.locator("#products h3").allInnerTexts(), [
      "Assam",
      "Earl Grey",
      "Sencha",
    ]);
    const adaId = await idOf("ada@example.com");
    const add = productOf(ada, "Earl Grey").getByRole("button", { name: "Add to cart" });
    const untilStock = (count: number): Promise<void> =>
      productOf(bob, "Earl Grey").getByText(`${count} left`).waitFor();
    await add.click();
    await untilStock(2);
    await ada.getByRole("button", { name: "Remove" }).click();
    await untilStock(3);

    await add.click();
    await untilStock(2);
    assert.ok((await expiries.get([adaId, "earl-grey"]))!.at <= Date.now() + 2 * 60_000);
    await db.transaction((tx) => {
      tx.in(expiries).cancel([adaId, "earl-grey"]);
      tx.in(expiries).enqueue([adaId, "earl-grey"], null);
    });
    await untilStock(3);
    await untilRows(ada, "cart", []);
    const late = await ada.request.post(`${shops[0]}/orders`, { data: { sku: "earl-grey" } });
    assert.equal(late.status(), 409);

    await add.click();
    await ada.getByRole("button", { name: "Pay $7.90" }).click();
    await untilRows(ada, "messages", ["Your order of Earl Grey is paid."]);
    await untilStock(2);
    await bob.getByRole("button", { name: "Ship" }).click();
    await untilRows(ada, "mine", ["Earl Grey $7.90 shipped"]);
    await untilRows(bob, "mine", []);
    await assertAccessible(ada);

    await ada.getByRole("button", { name: "Sign out" }).click();
    await submit(ada, "Sign in", "ada@example.com");
    await ada.getByText(`Hello, ${name}`).waitFor();

    const sessions = db.bucket("sessions", text);
    const own = (await sessions.scan().toArray()).filter(({ value }) => value === adaId);
    assert.equal(own.length, 1);
    assert.ok((await sessions.ttl(own[0]!.key))! <= 30 * 60_000);
    await sessions.touch(own[0]!.key, 1);
    await eventually("the expiry", async () => assert.ok(!(await sessions.has(own[0]!.key))));
    await ada.reload();
    await ada.getByRole("button", { name: "Sign in" }).waitFor();
  },
  { expectedFailures: /^401 .*\/view\?|^409 .*\/users$/ },
);

browserTest(
  "shop: one of four sessions gets the last item, while a node is killed",
  async (first) => {
    const browser = first.context().browser()!;
    const others = await Promise.all([1, 2, 3].map(() => browser.newPage()));
    const pages = [first, ...others];
    const held: Route[] = [];
    for (const [index, page] of pages.entries()) {
      await signUp(page, shops[index % 2]!, `buyer${index}`);
      await page.getByLabel("Category").selectOption("equipment");
      await productOf(page, "Teapot").getByText("1 left").waitFor();
      await page.route("**/cart/teapot", (route) => void held.push(route));
      await productOf(page, "Teapot").getByRole("button").click();
    }
    await eventually("all requests", async () => assert.equal(held.length, pages.length));
    const victim = await leaderPid();
    const responses = pages.map((page) => page.waitForResponse("**/cart/teapot"));
    await Promise.all(held.map((route) => route.continue()));
    process.kill(victim, "SIGKILL");
    const statuses = (await Promise.all(responses)).map((response) => response.status());
    assert.deepEqual(
      statuses.toSorted((a, b) => a - b),
      [204, 409, 409, 409],
    );

    const winner = pages[statuses.indexOf(204)]!;
    await winner.getByRole("button", { name: "Pay" }).click();
    await untilRows(winner, "messages", ["Your order of Teapot is paid."]);
    for (const page of pages) {
      await untilRows(page, "warehouse", ["Teapot $34.00 paid Ship"]);
      await productOf(page, "Teapot").getByText("Sold out").waitFor();
      if (page !== winner) await page.getByText("no longer available").waitFor();
    }
    assert.equal(await db.bucket("taken").counter("teapot").value(), 1);
    for (const page of others) await page.close();
  },
  { expectedFailures: /^401 .*\/view\?|^409 .*\/cart\/teapot$/ },
);

test("shop: after a crash, the workers resume, and the pages list an order with an invalid status", async () => {
  const eve = await idOf("eve@example.com");
  const before = await finalMessagesOf(eve);
  await stopShops();
  await orders.put([eve, "edited"], { ...PAID, status: "payed", createdAt: Date.now() });
  await mails.enqueue([eve, "late"], "Your order of Teapot is paid.");
  const shop = await startShop();
  assert.deepEqual(await finalMessagesOf(eve), [...before, "Your order of Teapot is paid."]);

  const session = await send(`${shop}/session`, "POST", { email: "eve@example.com" });
  const headers = { cookie: session.headers.get("set-cookie")! };
  const view = await fetch(`${shop}/view?category=tea&status=paid`, { headers });
  const { mine } = (await view.json()) as { mine: unknown[] };
  assert.deepEqual(mine[0], { key: [eve, "edited"] });
});
