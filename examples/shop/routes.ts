/** The HTTP routes of the shop. It has no passwords and no roles: every user can ship any order. */
import { fileURLToPath } from "node:url";
import express, { type Express, type NextFunction, type Request, type Response } from "express";
import { GrammeError } from "gramme/client";
import * as v from "valibot";
import { Email, Name, type Shop, Status } from "./data.ts";

/** The compiled module is in dist/examples/shop. */
const PUBLIC = fileURLToPath(new URL("../../../examples/shop/public", import.meta.url));

class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** `listeners` receives the responses that are open for server-sent events. */
export function createApp(shop: Shop, listeners: Set<Response>): Express {
  const app = express().use(express.json(), express.static(PUBLIC));

  async function signIn(response: Response, userId: string) {
    const token = await shop.startSession(userId);
    response.cookie("session", token, { httpOnly: true, sameSite: "strict" }).status(204).end();
  }

  async function authenticate(request: Request) {
    return (await shop.userIdOf(tokenOf(request))) ?? fail(401, "Sign in to continue.");
  }

  async function productsWithStock(category: string) {
    const products = (await shop.productsIn(category)).map(async ({ key: sku, value }) => {
      return { ...value, sku, stock: await shop.stockOf(sku, value.supply) };
    });
    return Promise.all(products);
  }

  app.post("/users", async (request, response) => {
    const user = v.parse(v.object({ name: Name, email: Email }), request.body);
    await signIn(response, await shop.signUp(user));
  });

  app.post("/session", async (request, response) => {
    const { email } = v.parse(v.object({ email: Email }), request.body);
    await signIn(response, (await shop.findUserId(email)) ?? fail(404, "No user has this email."));
  });

  app.delete("/session", async (request, response) => {
    await shop.endSession(tokenOf(request));
    response.clearCookie("session").status(204).end();
  });

  app.get("/view", async (request, response) => {
    const userId = await authenticate(request);
    const { category, status } = v.parse(
      v.object({ category: Name, status: Status }),
      request.query,
    );
    const [user, products, cart, messages, mine, warehouse] = await Promise.all([
      shop.user(userId),
      productsWithStock(category),
      shop.cartOf(userId),
      shop.messagesOf(userId),
      shop.ordersOf(userId).then(withoutInvalidValues),
      shop.ordersIn(status).then(withoutInvalidValues),
    ]);
    response.json({ user, products, cart, messages, mine, warehouse });
  });

  app.put("/cart/:sku", async (request, response) => {
    const isReserved = await shop.reserve(
      await authenticate(request),
      v.parse(Name, request.params.sku),
    );
    if (!isReserved) fail(409, "Sorry, this item is no longer available.");
    response.status(204).end();
  });

  app.delete("/cart/:sku", async (request, response) => {
    await shop.release(await authenticate(request), v.parse(Name, request.params.sku));
    response.status(204).end();
  });

  app.post("/orders", async (request, response) => {
    const { sku } = v.parse(v.object({ sku: Name }), request.body);
    const orderId = await shop.pay(await authenticate(request), sku);
    response.status(201).json({ orderId: orderId ?? fail(409, "Your reservation has ended.") });
  });

  app.put("/orders/:userId/:orderId/shipment", async (request, response) => {
    await authenticate(request);
    const { userId, orderId } = request.params;
    if (!(await shop.ship([userId, orderId]))) fail(404, "There is no such order.");
    response.status(204).end();
  });

  app.get("/events", (_request, response) => {
    response.type("text/event-stream").flushHeaders();
    listeners.add(response.on("close", () => listeners.delete(response)));
  });

  return app.use(sendError);
}

/** Reading a value that fails its schema throws. Such an order is listed with only its key. */
function withoutInvalidValues(entries: readonly { key: unknown; value: unknown }[]) {
  return entries.map((entry) => {
    try {
      return { key: entry.key, value: entry.value };
    } catch (error) {
      if (!GrammeError.is(error, "CODEC_FAILED")) throw error;
      return { key: entry.key };
    }
  });
}

function tokenOf(request: Request): string {
  return /(?:^|; )session=([\w-]+)/.exec(request.headers.cookie ?? "")?.[1] ?? "";
}

function fail(status: number, message: string): never {
  throw new HttpError(status, message);
}

function sendError(error: unknown, _request: Request, response: Response, next: NextFunction) {
  const send = (status: number, message: string) => void response.status(status).json({ message });
  if (error instanceof HttpError) send(error.status, error.message);
  else if (v.isValiError(error)) send(400, error.message);
  else if (GrammeError.is(error, "UNIQUE_VIOLATION")) send(409, "This email is already in use.");
  else next(error);
}
