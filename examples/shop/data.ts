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
const Reservation = v.object({ item: Name, cents: Count, until: Count });
const Order = v.object({ item: Name, cents: Count, status: Status, createdAt: Count });

type User = v.InferOutput<typeof User>;
type Order = v.InferOutput<typeof Order>;
type Status = v.InferOutput<typeof Status>;
type OrderKey = [userId: string, orderId: string];
type CartKey = [userId: string, sku: string];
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
  const taken = shop.bucket("taken").withKeys<string>();
  const reservations = shop.bucket("reservations", json(Reservation)).withKeys<CartKey>();
  const expiries = shop.queue("expiries", json<null>()).withKeys<CartKey>();
  const mails = shop.queue("mails", text, { ordered: true }).withKeys<[string, string]>();
  const messages = shop.bucket("messages", text).withKeys<string>();
  const orders = shop.bucket("orders", json(Order)).withKeys<OrderKey>();
  const { byStatus, byUser } = await orders.configureIndexes({
    byStatus: { paths: ["status", "createdAt"] },
    byUser: { paths: ["@partitionKey", "createdAt"] },
  });

  async function release(tx: StoreTransaction, key: CartKey) {
    if (await tx.in(reservations).has(key)) tx.in(taken).counter(key[1]).add(-1);
    tx.in(reservations).delete(key);
    tx.in(expiries).cancel(key);
  }

  function saveOrder(tx: StoreTransaction, key: OrderKey, order: Order) {
    tx.in(orders).put(key, order);
    tx.in(mails).enqueue([key[0], randomUUID()], `Your order of ${order.item} is ${order.status}.`);
  }

  return {
    ...(await openAccounts(db)),
    productsIn: (category: string) => byCategory.range({ prefix: [category] }).toArray(),
    ordersOf: (userId: string) => byUser.range({ prefix: [userId], ...NEWEST }).toArray(),
    ordersIn: (status: Status) => byStatus.range({ prefix: [status], ...NEWEST }).toArray(),
    cartOf: (userId: string) => reservations.range({ prefix: [userId] }).toArray(),
    messagesOf: (userId: string) => messages.valueList(userId).values(NEWEST),
    stockOf: async (sku: string, supply: number) => supply - (await taken.counter(sku).value()),

    /** Holds one item for the user. Returns false if none is available. */
    async reserve(userId: string, sku: string) {
      const product = await products.get(sku);
      if (product === undefined) return false;
      const { name: item, cents, supply } = product;
      return db.transaction(async (tx) => {
        if (await tx.in(reservations).has([userId, sku])) return true;
        if ((await tx.in(taken).counter(sku).value()) >= supply) return false;
        const until = Date.now() + RESERVATION_MS;
        tx.in(taken).counter(sku).add(1);
        tx.in(reservations).put([userId, sku], { item, cents, until });
        tx.in(expiries).enqueue([userId, sku], null, { at: until });
        return true;
      });
    },
    release: (userId: string, sku: string) => db.transaction((tx) => release(tx, [userId, sku])),

    /** Turns a reservation into an order. Returns its ID, or undefined without a reservation. */
    pay: (userId: string, sku: string) =>
      db.transaction(async (tx) => {
        const reservation = await tx.in(reservations).get([userId, sku]);
        if (reservation === undefined) return undefined;
        const [{ item, cents }, orderId] = [reservation, randomUUID()];
        tx.in(reservations).delete([userId, sku]);
        tx.in(expiries).cancel([userId, sku]);
        saveOrder(tx, [userId, orderId], { item, cents, status: "paid", createdAt: Date.now() });
        return orderId;
      }),

    /** Returns false if there is no such order. */
    ship: (key: OrderKey) =>
      orders.transaction(async (tx) => {
        const order = await tx.get(key);
        if (order?.status === "paid") saveOrder(tx, key, { ...order, status: "shipped" });
        return order !== undefined;
      }),

    runWorkers: () => [
      expiries.work((job) => job.complete((tx) => release(tx, job.key))),
      mails.work((job) =>
        job.complete((tx) => tx.in(messages).valueList(job.key[0]).push(job.value)),
      ),
    ],
    watch: () => Promise.all([reservations.watch(), orders.watch(), messages.watch()]),
  };
}

/** Keys appear in the console and in backups, so the bucket must not contain usable tokens. */
function hash(token: string): string {
  return createHash("sha256").update(token).digest("base64url");
}
