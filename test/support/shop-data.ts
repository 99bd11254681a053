/** The data of a small stationery shop, for pictures of the console. It is the same on each run. */
import { createHash } from "node:crypto";
import type { Store } from "#src/index.ts";

const HOUR_MS = 3_600_000;
const NOW_MS = Date.UTC(2026, 4, 14, 16);
const FIRST_NAMES = "Ada Bob Carla Dev Elena Farid Grace Hugo Ines Jonas Keiko Liam".split(" ");
const LAST_NAMES = "Berg Costa Diaz Evans Fischer Haddad Ito Khan Moreau Novak".split(" ");
const COUNTRIES = ["DE", "FR", "GB", "JP", "NL", "US"];
const STATUSES = ["open", "paid", "shipped", "shipped", "delivered", "delivered", "canceled"];
const ARTICLES = { Notebook: 12.5, Pen: 34, Ink: 8.75, Pencil: 2.25, Planner: 24, Folder: 4.5 };
const COLORS = ["black", "blue", "green", "red", "sand", "teal"];

/** Returns the key of an order that has several items. */
export async function storeShopData(db: Store): Promise<readonly string[]> {
  const [users, orders] = [db.bucket("users"), db.bucket("orders")];
  const sessions = db.bucket("sessions");
  await users.configure({ group: "users" });
  await users.configure({ indexes: { byEmail: { paths: ["email"], unique: true } } });
  const indexes = { byStatus: { paths: ["status", "createdAt"] }, byTotal: { paths: ["total"] } };
  await orders.configure({ journal: { retentionMs: 24 * HOUR_MS }, indexes });
  await sessions.configure({ ttlMs: 12 * HOUR_MS });
  const products = Object.entries(ARTICLES).flatMap(([article, price]) =>
    COLORS.map((color) => ({ sku: `${article.toLowerCase()}-${color}`, article, color, price })),
  );
  for (const { sku, article, color, price } of products) {
    const stock = Math.max(0, draw(sku, 240) - 40);
    const product = { name: `${article}, ${color}`, price, stock, isAvailable: stock > 0 };
    await db.bucket("products").put(sku, { ...product, tags: [article.toLowerCase(), color] });
  }
  for (const name of FIRST_NAMES.flatMap((first) => LAST_NAMES.map((last) => `${first} ${last}`))) {
    const userId = `usr_${hexOf(name, 6)}`;
    const email = `${name.toLowerCase().replace(" ", ".")}@example.com`;
    const country = COUNTRIES[draw(email, COUNTRIES.length)];
    await users.put(userId, { email, name, country, createdAt: timeOf(name, 9_000) });
    const session = { userId, country, lastSeenAt: timeOf(userId, 12) };
    if (draw(userId, 3) === 0) await sessions.put(hexOf(userId, 24), session);
    const storing = Array.from({ length: 4 + draw(name, 14) }, (_, at) => {
      const orderId = `ord_${hexOf(userId + at, 8)}`;
      const items = Array.from({ length: 1 + draw(orderId, 3) }, (_item, line) => {
        const { sku, price } = products[draw(orderId + line, products.length)]!;
        return { sku, quantity: 1 + draw(sku + orderId, 3), price };
      });
      const total = items.reduce((sum, { quantity, price }) => sum + quantity * price, 0);
      const status = STATUSES[draw(`status ${orderId}`, STATUSES.length)];
      const order = { status, total, items, createdAt: timeOf(orderId, 700) };
      return orders.put([userId, "order", orderId], order);
    });
    await Promise.all(storing);
  }
  const page = await orders.scan({ limit: 20 }).toArray();
  const shown = page.find(({ value }) => (value as { items: unknown[] }).items.length === 2)!;
  return shown.key as readonly string[];
}

function hexOf(seed: string, length: number): string {
  return createHash("sha256").update(seed).digest("hex").slice(-length);
}

/** Returns an integer below `end` that depends only on the arguments. */
function draw(seed: string, end: number): number {
  return Number.parseInt(hexOf(`${end} ${seed}`, 10), 16) % end;
}

function timeOf(seed: string, hoursAgoMax: number): number {
  return NOW_MS - draw(seed, hoursAgoMax * HOUR_MS);
}
