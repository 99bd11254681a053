/** The HTTP routes of the shop. It has no passwords and no roles: every user can ship any order. */
import { fileURLToPath } from "node:url";
import express, { type Express, type NextFunction, type Request, type Response } from "express";
import { GrammeError } from "gramme/client";
import * as v from "valibot";
import { Email, Name, type Shop, Status } from "./data.ts";

/** The compiled module is in dist/examples/shop. */
const PAGE = fileURLToPath(new URL("../../../examples/shop/index.html", import.meta.url));

class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** `listeners` receives the responses that are open for server-sent events. */
export function createApp(shop: Shop, listeners: Set<Response>): Express {
  const app = express().use(express.json());

  async function signIn(response: Response, userId: string) {
    const token = await shop.startSession(userId);
    response.cookie("session", token, { httpOnly: true, sameSite: "strict" }).status(204).end();
  }

  async function authenticate(request: Request) {
    return (await shop.userIdOf(tokenOf(request))) ?? fail(401, "Sign in to continue.");
  }

  app.get("/", (_request, response) => response.sendFile(PAGE, { dotfiles: "allow" }));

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
    const [user, points, products, mine, warehouse] = await Promise.all([
      shop.user(userId),
      shop.pointsOf(userId),
      shop.productsIn(category),
      shop.ordersOf(userId),
      shop.ordersIn(status),
    ]);
    response.json({ user, points, products, mine, warehouse });
  });

  app.post("/orders", async (request, response) => {
    const { sku } = v.parse(v.object({ sku: Name }), request.body);
    const orderId = await shop.placeOrder(await authenticate(request), sku);
    response.status(201).json({ orderId: orderId ?? fail(404, "There is no such product.") });
  });

  app.put("/orders/:userId/:orderId/status", async (request, response) => {
    const { userId, orderId } = request.params;
    const { status } = v.parse(v.object({ status: v.picklist(["paid", "shipped"]) }), request.body);
    const isOwner = (await authenticate(request)) === userId;
    if (status === "paid" && !isOwner) fail(403, "Only its customer can pay for an order.");
    const now = (await shop.advance([userId, orderId], status)) ?? fail(404, "No such order.");
    if (now !== status) fail(409, `The order is ${now}.`);
    response.status(204).end();
  });

  app.get("/events", (_request, response) => {
    response.type("text/event-stream").flushHeaders();
    listeners.add(response.on("close", () => listeners.delete(response)));
  });

  return app.use(sendError);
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
