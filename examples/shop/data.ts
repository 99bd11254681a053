/** The data layer of the shop. docs/how-to/model-your-data.md explains its design. */
import { createHash, randomUUID } from "node:crypto";
import { json, type Store, type StoreTransaction, text } from "gramme/client";
import * as v from "valibot";

export const Email = v.pipe(v.string(), v.trim(), v.toLowerCase(), v.email(), v.maxLength(254));
export const Name = v.pipe(v.string(), v.trim(), v.nonEmpty(), v.maxLength(100));
export const Status = v.picklist(["paid", "shipped"]);
const Count = v.pipe(v.number(), v.integer(), v.minValue(0));
const User = v.object({ name: Name, email: Email });
const Product = v.object({ name: Name, note: Name, category: Name, cents: Count, supply: Count });
const Reservation = v.object({ userId: v.string(), item: Name, cents: Count, until: Count });
const Order = v.object({ item: Name, cents: Count, status: Status, createdAt: Count });

type User = v.InferOutput<typeof User>;
type Status = v.InferOutput<typeof Status>;
type OrderKey = [userId: string, orderId: string];
type ReservationKey = [sku: string, userId: string];
export type Shop = Awaited<ReturnType<typeof openShop>>;

const RESERVATION_MS = 2 * 60_000;
const NEWEST = { reverse: true, limit: 20 };

async function openAccounts(db: Store) {
  const users = db.group("users").bucket("users", json(User)).withKeys<string>();
  const { byEmail } = await users.configureIndexes({ byEmail: { paths: ["email"], unique: true } });

  const sessions = db.bucket("sessions", text).withKeys<string>();
  await sessions.configure({ ttlMs: 30 * 60_000 });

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
  };
}

export async function openShop(db: Store) {
  const products = db.bucket("products", json(Product)).withKeys<string>();
  const { byCategory } = await products.configureIndexes({
    byCategory: { paths: ["category", "cents"] },
  });

  const shop = db.group("shop");
  const sold = shop.bucket("sold").withKeys<string>();

  const reservations = shop.bucket("reservations", json(Reservation)).withKeys<ReservationKey>();
  await reservations.configure({ ttlMs: RESERVATION_MS });
  const { byHolder } = await reservations.configureIndexes({ byHolder: { paths: ["userId"] } });

  const orders = shop.bucket("orders", json(Order)).withKeys<OrderKey>();
  await orders.configure({ journal: { retentionMs: 7 * 86_400_000 } });
  const { byStatus, byUser } = await orders.configureIndexes({
    byStatus: { paths: ["status", "createdAt"] },
    byUser: { paths: ["@partitionKey", "createdAt"] },
  });

  const messages = db.bucket("messages", text).withKeys<string>();

  /** An expired reservation is not in the range, so its item is available again. */
  async function stockOf(tx: StoreTransaction, sku: string, supply: number) {
    const held = await tx
      .in(reservations)
      .range({ prefix: [sku] })
      .toArray();
    return supply - held.length - (await tx.in(sold).counter(sku).value());
  }

  return {
    ...(await openAccounts(db)),
    productsIn: (category: string) => byCategory.range({ prefix: [category] }).toArray(),
    ordersOf: (userId: string) => byUser.range({ prefix: [userId], ...NEWEST }).toArray(),
    ordersIn: (status: Status) => byStatus.range({ prefix: [status], ...NEWEST }).toArray(),
    cartOf: (userId: string) => byHolder.range({ prefix: [userId] }).toArray(),
    messagesOf: (userId: string) => messages.valueList(userId).values(NEWEST),
    stockOf: (sku: string, supply: number) => db.transaction((tx) => stockOf(tx, sku, supply)),

    /** Holds one item for the user. Returns false if none is available. */
    async reserve(userId: string, sku: string) {
      const product = await products.get(sku);
      if (product === undefined) return false;
      const { name: item, cents, supply } = product;
      return db.transaction(async (tx) => {
        if (await tx.in(reservations).has([sku, userId])) return true;
        if ((await stockOf(tx, sku, supply)) <= 0) return false;
        const until = Date.now() + RESERVATION_MS;
        tx.in(reservations).put([sku, userId], { userId, item, cents, until });
        return true;
      });
    },
    release: (userId: string, sku: string) => reservations.delete([sku, userId]),

    /** Turns a reservation into an order. Returns its ID, or undefined without a reservation. */
    pay: (userId: string, sku: string) =>
      db.transaction(async (tx) => {
        const reservation = await tx.in(reservations).get([sku, userId]);
        if (reservation === undefined) return undefined;
        const { item, cents } = reservation;
        const key: OrderKey = [userId, randomUUID()];
        tx.in(reservations).delete([sku, userId]);
        tx.in(sold).counter(sku).add(1);
        tx.in(orders).put(key, { item, cents, status: "paid", createdAt: Date.now() });
        return key[1];
      }),

    /** Returns false if there is no such order. */
    ship: (key: OrderKey) =>
      orders.transaction(async (tx) => {
        const order = await tx.get(key);
        if (order?.status === "paid") tx.put(key, { ...order, status: "shipped" });
        return order !== undefined;
      }),

    /** Tells customers about their orders. Of all processes that call this, one does the work. */
    runWorker: () =>
      orders.consume(
        "messages",
        ({ key: [userId], value: order }, tx) => {
          const inbox = tx.in(messages).valueList(userId);
          if (order !== undefined) inbox.push(`Your order of ${order.item} is ${order.status}.`);
        },
        { snapshot: true },
      ),
    watch: () => Promise.all([reservations.watch(), orders.watch(), messages.watch()]),
  };
}

/** Keys appear in the console and in backups, so the bucket must not contain usable tokens. */
function hash(token: string): string {
  return createHash("sha256").update(token).digest("base64url");
}
