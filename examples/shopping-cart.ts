/**
 * The shopping cart from the Dynamo paper, in which "add to cart" is never lost.
 *
 * Two devices read the same cart and add to it concurrently. Gramme keeps both values as siblings,
 * and the bucket's resolver merges them into one cart on every read. As in the paper, an item that
 * one device removes meanwhile comes back. docs/tutorial/shopping-cart.md avoids that with a map.
 */
import { json, open, resolver } from "gramme";

/** The quantity of each item. */
type Cart = Readonly<Record<string, number>>;

// Take the larger quantity of each item. Order and duplicates do not matter, so all readers agree.
const union = resolver<Cart>("cart-union", (carts) => {
  const merged: Record<string, number> = {};
  for (const cart of carts) {
    for (const [item, count] of Object.entries(cart)) {
      merged[item] = Math.max(merged[item] ?? 0, count);
    }
  }
  return merged;
});

await using db = await open({ memory: true });
const carts = db.bucket("carts", json<Cart>(), { merge: union });

await carts.update("ada", () => ({ book: 1 }));

// The phone and the laptop read the same cart, so they write with the same context.
const { values, context } = await carts.getSiblings("ada");
const [seen] = values;
await carts.put("ada", { ...seen, lamp: 1 }, { context });
await carts.put("ada", { ...seen, chair: 4 }, { context });

// Both writes are kept as siblings, and get() returns the merged cart.
const siblings = await carts.getSiblings("ada");
console.log(siblings.values.length, "siblings");
console.log(await carts.get("ada"));

// The next update starts from the merged cart and replaces both siblings.
await carts.update("ada", (cart) => ({ ...cart, book: 2 }));
const after = await carts.getSiblings("ada");
console.log(after.values.length, "sibling");
console.log(after.values[0]);

// A context serializes to a string, so you can store it in a form, a cookie or a message.
console.log(typeof JSON.parse(JSON.stringify(after.context)));
