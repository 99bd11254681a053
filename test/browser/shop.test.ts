/**
 * Tests examples/shop with two of its processes and a cluster of three nodes. The tests build on
 * each other.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { connect, json, text } from "gramme/client";
import type { Page } from "playwright-core";
import { readSource } from "../../scripts/tidy/source-text.ts";
import { Dev, RunningProcess } from "../support/cli.ts";
import { eventually } from "../support/eventually.ts";
import { at, freePorts } from "../support/ports.ts";
import { assertAccessible, browserTest } from "./browser.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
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
const orders = db.bucket("orders", json<{ status: string }>()).withKeys<[string, string]>();
const PAID = { item: "Teapot", cents: 3_400, status: "paid", createdAt: 0 };

// The worker's cursor is older than an order that no journal has, so its feed begins with a gap.
await orders.configure({ mode: "linearizable", journal: { retentionMs: 60_000 } });
await orders.changes({ consumer: "points" }).start();
await orders.configure({ journal: null });
await orders.put(["early", "order"], PAID);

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
      const rows = await page.locator(`#${table} tr`).allInnerTexts();
      assert.deepEqual(
        rows.map((row) => row.trim().replaceAll(/\s+/g, " ")),
        expected,
      );
    },
    WITHIN_MS,
  );
}

/** The records of the awards show that the worker is done, so the total can no longer grow. */
async function assertPoints(userId: string, awards: number, total: number): Promise<void> {
  const points = db.bucket("points");
  await eventually(
    "the awards",
    async () => {
      const entries = await points.range({ prefix: [userId] }).toArray();
      assert.equal(entries.filter(({ key }) => key.length === 2).length, awards);
    },
    WITHIN_MS,
  );
  assert.equal(await points.counter([userId]).value(), total);
}

async function idOf(email: string): Promise<string> {
  return (await users.index("byEmail").find([email]))!.key;
}

/** Returns the process of the node that orders the writes to a user's orders. */
async function leaderPidOf(userId: string): Promise<number> {
  return (await dev.pids()).get(orders.ownersOf([userId, "any"])[0]!)!;
}

test("shop: it has no casts, and its data layer has at most 150 lines and five buckets", () => {
  for (const name of readdirSync(SOURCES).filter((each) => each.endsWith(".ts"))) {
    const { code, comments } = readSource(name, readFileSync(SOURCES + name, "utf8"));
    const statements = code.replaceAll(/^import [^;]*;/gm, "");
    assert.equal(/.*(\bas\b|\bany\b|[\w)\]]!).*/.exec(statements)?.[0], undefined, name);
    assert.doesNotMatch(comments, /@ts-|lint-disable/, name);
    if (name !== "data.ts") assert.doesNotMatch(code, /\.bucket\b/, name);
    else assert.ok(code.trimEnd().split("\n").length <= 150);
  }
  // An index, a lock or an outbox would need another bucket, or more keys than later tests count.
  const data = readFileSync(`${SOURCES}data.ts`, "utf8");
  const buckets = [...data.matchAll(/\bdb\.\w+\(("\w+")?/g)].map(([, name]) => name).join();
  assert.equal(buckets, '"users","orders","products","points","sessions"');
});

test("shop: the code samples of its guide are part of its data layer", () => {
  const squeezed = (code: string): string => code.replaceAll(/\s+/g, " ");
  const data = squeezed(readFileSync(`${SOURCES}data.ts`, "utf8"));
  const guide = readFileSync(`${ROOT}docs/how-to/model-your-data.md`, "utf8");
  const samples = [...guide.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => squeezed(code!));
  assert.ok(samples.length > 0);
  assert.deepEqual(
    samples.filter((sample) => !data.includes(sample)),
    [],
  );
});

test("shop: after a gap in its feed, the worker awards the orders that it has missed", async () => {
  await assertPoints("early", 1, 34);
  await orders.delete(["early", "order"]);
});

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
  const victim = await leaderPidOf(eve);
  using feed = await orders.watch();

  const [clients, rounds] = [4, 5];
  let placed = 0;
  async function buy(): Promise<void> {
    const created = await send(`${shops[0]}/orders`, "POST", { sku: "sencha" }, cookie);
    assert.equal(created.status, 201);
    const { orderId } = (await created.json()) as { orderId: string };
    const move = async (shop: string, status: string): Promise<number> => {
      const url = `${shop}/orders/${eve}/${orderId}/status`;
      return (await send(url, "PUT", { status }, cookie)).status;
    };
    assert.equal(await move(shops[1], "shipped"), 409);
    const walks = shops.map(async (shop) => {
      // The other process may have shipped the order already.
      assert.ok([204, 409].includes(await move(shop, "paid")));
      assert.equal(await move(shop, "shipped"), 204);
    });
    await Promise.race(walks);
    if (++placed === clients + 1) process.kill(victim, "SIGKILL");
    await Promise.all(walks);
    assert.equal(await move(shops[0], "paid"), 409);
  }
  await Promise.all(
    Array.from({ length: clients }, async () => {
      for (let round = 0; round < rounds; round++) await buy();
    }),
  );

  // A change may arrive twice, but then with the same ID.
  const writes = new Map<string, Map<string, string>>();
  for await (const change of feed) {
    assert.ok(change.type === "put");
    const [, orderId] = change.key;
    writes.set(orderId, (writes.get(orderId) ?? new Map()).set(change.id, change.value.status));
    const shipped = [...writes.values()].filter((each) => [...each.values()].includes("shipped"));
    if (shipped.length === placed) break;
  }
  for (const each of writes.values()) assert.equal([...each.values()].join(), "open,paid,shipped");
  await assertPoints(eve, placed, placed * 12);
  assert.deepEqual([await users.count(), await orders.count()], [1, placed]);

  const command = /^ +node .* (start --id .*)$/m.exec(dev.running.stderr)![1]!;
  restarted = await RunningProcess.start(command.split(" "));
  await eventually("a healthy cluster", () => dev.json(["safe-to-stop", "n1"]), WITHIN_MS);
});

browserTest(
  "shop: a customer orders and pays, and a second page follows, while a node is killed",
  async (ada) => {
    const name = "<img src=x> Ada";
    await ada.goto(shops[0]);
    await submit(ada, "Sign up", "ada@example.com", name);
    await ada.getByText(`${name} has 0 points.`).waitFor();

    // The cookies of another host name are separate.
    const bob = await ada.context().newPage();
    await bob.goto(shops[1].replace("127.0.0.1", "localhost"));
    await submit(bob, "Sign up", "ADA@example.com", "Bob");
    await bob.getByText("This email is already in use.").waitFor();
    await submit(bob, "Sign up", "bob@example.com", "Bob");
    await bob.getByText("Bob has 0 points.").waitFor();

    await untilRows(ada, "products", [
      "Assam $6.50 Order",
      "Earl Grey $7.90 Order",
      "Sencha $12.00 Order",
    ]);
    await ada.getByLabel("Category").selectOption("coffee");
    await untilRows(ada, "products", [
      "Espresso blend $11.00 Order",
      "Mocha, whole beans $14.50 Order",
    ]);

    const mocha = "Mocha, whole beans $14.50";
    await bob.getByLabel("Status").selectOption("open");
    await ada.getByRole("button", { name: "Order" }).last().click();
    await untilRows(bob, "warehouse", [`${mocha} open`]);
    const adaId = await idOf("ada@example.com");
    const victim = await leaderPidOf(adaId);
    const paying = ada.waitForRequest(/status$/).then(() => process.kill(victim, "SIGKILL"));
    await ada.getByRole("button", { name: "Pay" }).click();
    await paying;
    await untilRows(bob, "warehouse", []);
    await ada.getByText(`${name} has 14 points.`).waitFor();
    await bob.getByLabel("Status").selectOption("paid");
    await bob.getByRole("button", { name: "Ship" }).click();
    await untilRows(ada, "mine", [`${mocha} shipped`]);
    await untilRows(bob, "mine", []);
    await assertAccessible(ada);

    await ada.getByRole("button", { name: "Sign out" }).click();
    await submit(ada, "Sign in", "ada@example.com");
    await ada.getByText(`${name} has 14 points.`).waitFor();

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

test("shop: after a crash, the worker resumes from its cursor", async () => {
  await stopShops();
  const eve = await idOf("eve@example.com");
  const awards = await orders.count({ prefix: [eve] });
  await orders.put([eve, "late"], PAID);
  await startShop();
  await assertPoints(eve, awards + 1, awards * 12 + 34);
});
