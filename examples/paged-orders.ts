/**
 * A customer's orders, newest first and one page at a time, with an index by status.
 *
 *     ["ada", "order", 17]             the order
 *     ["ada", "status", "open", 17]    its index entry, which holds a copy
 *
 * Both keys start with the customer, so their transaction needs only one commit.
 */
import { json, open } from "gramme";

interface Order {
  readonly id: number;
  readonly item: string;
  readonly status: "open" | "shipped";
}

await using db = await open({ memory: true });
const orders = db.bucket("orders", json<Order>());

async function place(customer: string, id: number, item: string): Promise<void> {
  const order: Order = { id, item, status: "open" };
  await orders.transaction((tx) => {
    tx.put([customer, "order", id], order);
    tx.put([customer, "status", "open", id], order);
  });
}

async function ship(customer: string, id: number): Promise<void> {
  await orders.transaction(async (tx) => {
    const before = await tx.get([customer, "order", id]);
    if (before?.status !== "open") throw new Error(`${customer} has no open order ${id}`);
    const order: Order = { ...before, status: "shipped" };
    tx.put([customer, "order", id], order);
    tx.delete([customer, "status", "open", id]);
    tx.put([customer, "status", "shipped", id], order);
  });
}

for (let id = 1; id <= 45; id++) await place("ada", id, `item ${id}`);
await place("bob", 46, "lamp");
for (const id of [7, 30]) await ship("ada", id);

// A web application would send the cursor to the browser, and receive it with the next request.
let cursor: string | undefined;
do {
  const page = orders.range({ prefix: ["ada", "order"], reverse: true, limit: 20, cursor });
  const ids = (await page.toArray()).map(({ value }) => value.id);
  console.log(`${ids.length} orders, from ${ids[0]} to ${ids.at(-1)}`);
  cursor = page.cursor;
} while (cursor !== undefined);

for await (const { value } of orders.range({ prefix: ["ada", "status", "shipped"] })) {
  console.log("shipped:", value.item);
}
