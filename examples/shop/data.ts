/** The data layer of the shop. docs/how-to/model-your-data.md explains its design. */
import { createHash, randomUUID } from "node:crypto";
import { json, type Store, text } from "gramme/client";
import * as v from "valibot";

export const Email = v.pipe(v.string(), v.trim(), v.toLowerCase(), v.email(), v.maxLength(254));
export const Name = v.pipe(v.string(), v.trim(), v.nonEmpty(), v.maxLength(100));
export const Status = v.picklist(["open", "paid", "shipped"]);
const User = v.object({ name: Name, email: Email });
const Product = v.object({ name: Name, category: Name, cents: v.number() });
const Order = v.object({ item: Name, cents: v.number(), status: Status, createdAt: v.number() });

type User = v.InferOutput<typeof User>;
type Status = v.InferOutput<typeof Status>;
type Order = v.InferOutput<typeof Order>;
type OrderKey = [userId: string, orderId: string];
export type Shop = Awaited<ReturnType<typeof openShop>>;

const PREVIOUS = { paid: "open", shipped: "paid" } satisfies Record<string, Status>;
const NEWEST = { reverse: true, limit: 20 };

export async function openShop(db: Store) {
  const users = db.bucket("users", json(User)).withKeys<string>();
  await users.configure({ mode: "linearizable", sharded: false });
  const { byEmail } = await users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });

  const orders = db.bucket("orders", json(Order)).withKeys<OrderKey>();
  await orders.configure({ mode: "linearizable", journal: { retentionMs: 7 * 86_400_000 } });
  const { byStatus, byUser } = await orders.configureIndexes({
    byStatus: { paths: ["status", "createdAt"] },
    byUser: { paths: ["@partitionKey", "createdAt"] },
  });

  const products = db.bucket("products", json(Product)).withKeys<string>();
  const { byCategory } = await products.configureIndexes({
    byCategory: { paths: ["category", "cents"] },
  });

  const points = db.bucket("points", json<number>()).withKeys<[userId: string] | OrderKey>();
  await points.configure({ mode: "linearizable" });

  const sessions = db.bucket("sessions", text).withKeys<string>();
  await sessions.configure({ mode: "linearizable", ttlMs: 30 * 60_000 });

  /** Awards a point per dollar. The order's key records the award, so a repeat has no effect. */
  async function award(key: OrderKey, { status, cents }: Order) {
    if (status === "open") return;
    await points.transaction(async (tx) => {
      if (await tx.has(key)) return;
      const amount = Math.floor(cents / 100);
      tx.put(key, amount);
      tx.counter([key[0]]).add(amount);
    });
  }

  return {
    /** Fails with `UNIQUE_VIOLATION` if another user has the email address. */
    async signUp(user: User) {
      const userId = randomUUID();
      await users.put(userId, user);
      return userId;
    },
    findUserId: async (email: string) => (await byEmail.find([email]))?.key,
    user: (userId: string) => users.get(userId),

    async startSession(userId: string) {
      const token = randomUUID();
      await sessions.put(hash(token), userId);
      return token;
    },
    userIdOf: (token: string) => sessions.get(hash(token)),
    endSession: (token: string) => sessions.delete(hash(token)),

    productsIn: (category: string) => byCategory.range({ prefix: [category] }).toArray(),
    ordersOf: (userId: string) => byUser.range({ prefix: [userId], ...NEWEST }).toArray(),
    ordersIn: (status: Status) => byStatus.range({ prefix: [status], ...NEWEST }).toArray(),
    pointsOf: (userId: string) => points.counter([userId]).value(),

    /** Returns the ID of the new order, or undefined if there is no such product. */
    async placeOrder(userId: string, sku: string) {
      const product = await products.get(sku);
      if (product === undefined) return undefined;
      const key: OrderKey = [userId, randomUUID()];
      const order = { item: product.name, cents: product.cents, createdAt: Date.now() };
      await orders.put(key, { ...order, status: "open" });
      return key[1];
    },

    /** Moves an order to a status if it has the previous one. Returns the status it has then. */
    advance: (key: OrderKey, status: keyof typeof PREVIOUS) =>
      orders.transaction(async (tx) => {
        const order = await tx.get(key);
        if (order?.status !== PREVIOUS[status]) return order?.status;
        tx.put(key, { ...order, status });
        return status;
      }),

    /** Awards the points of paid orders. Of all processes that call this, one does the work. */
    async runWorker() {
      for await (const change of orders.changes({ consumer: "points", snapshot: true })) {
        if (change.type === "put") await award(change.key, change.value);
        if (change.type !== "gap") continue;
        for await (const { key, value } of orders.scan()) await award(key, value);
      }
    },
    watch: () => Promise.all([orders.watch(), points.watch()]),
  };
}

/** Keys appear in the console and in backups, so the bucket must not contain usable tokens. */
function hash(token: string): string {
  return createHash("sha256").update(token).digest("base64url");
}
