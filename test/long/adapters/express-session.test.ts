/** Tests the session store with two real Express servers that share a cluster of three nodes. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import express from "express";
import session, { type SessionData } from "express-session";
import { json, type LinearizableBucket, open, type Store } from "gramme";
import { connect } from "gramme/client";
import { createSessionStore } from "gramme/express-session";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

declare module "express-session" {
  interface SessionData {
    user?: string;
    visits?: number;
  }
}

const HOUR_MS = 3_600_000;
const cluster = await LocalCluster.start();
const clients = [await connect(cluster.addresses), await connect(cluster.addresses)] as const;
after(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await cluster.stop();
});

interface Server {
  /** Returns the body of the response and the session cookie. */
  request(path: string, cookie?: string): Promise<{ body: string; cookie: string }>;
  /** Starts a request and waits until it has its session. The result lets it finish. */
  pause(path: string, cookie: string): Promise<() => Promise<unknown>>;
}

async function startServer(
  t: TestContext,
  target: Store | LinearizableBucket<unknown>,
): Promise<Server> {
  const paused = new EventEmitter();
  const app = express();
  const errors: unknown[] = [];
  const store = createSessionStore(session, target);
  const cookie = { maxAge: HOUR_MS };
  app.use(session({ store, secret: "test", resave: false, saveUninitialized: false, cookie }));
  app.use((request, _response, next) => {
    if ("pause" in request.query) paused.emit("request", next);
    else next();
  });
  app.get("/login", (request, response) => response.send((request.session.user = "ada")));
  app.get("/user", (request, response) => response.send(request.session.user ?? "anonymous"));
  app.get("/visit", (request, response) => {
    request.session.visits = (request.session.visits ?? 0) + 1;
    response.send(String(request.session.visits));
  });
  app.get("/remember", (request, response) => {
    request.session.cookie.maxAge = Number(request.query["hours"]) * HOUR_MS;
    if ("save" in request.query) request.session.visits = 1;
    response.end();
  });
  app.get("/logout", (request, response) => request.session.destroy(() => response.end()));
  app.get("/regenerate", (request, response) => request.session.regenerate(() => response.end()));
  app.use(((error, _request, _response, next) => {
    errors.push(error);
    next(error);
  }) satisfies express.ErrorRequestHandler);
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close().closeAllConnections();
    assert.deepEqual(errors, []);
  });
  const { port } = server.address() as AddressInfo;
  const request: Server["request"] = async (path, sent = "") => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers: { cookie: sent } });
    const received = response.headers.get("set-cookie")?.split(";")[0];
    return { body: await response.text(), cookie: received ?? sent };
  };
  const pause: Server["pause"] = async (path, sent) => {
    const response = request(`${path}?pause`, sent);
    const [resume] = (await once(paused, "request")) as [() => void];
    return () => {
      resume();
      return response;
    };
  };
  return { request, pause };
}

const TARGETS: Record<string, (db: Store) => Store | LinearizableBucket<unknown>> = {
  "the default bucket": (db) => db,
  "a bucket in a group": (db) => db.group("web").bucket("web-sessions"),
};

for (const [name, targetOf] of Object.entries(TARGETS)) {
  const startBoth = (t: TestContext): Promise<[Server, Server]> =>
    Promise.all([startServer(t, targetOf(clients[0])), startServer(t, targetOf(clients[1]))]);

  test(`${name}: servers share a session, and a touch does not undo a save`, async (t) => {
    const [one, other] = await startBoth(t);
    const { cookie } = await one.request("/login");
    assert.equal((await other.request("/user", cookie)).body, "ada");
    const finishTouch = await one.pause("/user", cookie);
    assert.equal((await other.request("/visit", cookie)).body, "1");
    await finishTouch();
    assert.equal((await one.request("/visit", cookie)).body, "2");
  });

  test(`${name}: a save or touch that ends after a logout does not undo it`, async (t) => {
    const [one, other] = await startBoth(t);
    for (const logout of ["/logout", "/regenerate"]) {
      for (const path of ["/visit", "/user"]) {
        const { cookie } = await one.request("/login");
        const finish = await one.pause(path, cookie);
        await other.request(logout, cookie);
        await finish();
        assert.equal((await one.request("/user", cookie)).body, "anonymous", `${logout} ${path}`);
      }
    }
  });

  test(`${name}: saves and touches at the same time as a logout do not undo it`, async (t) => {
    const [one, other] = await startBoth(t);
    for (let round = 0; round < 10; round++) {
      const { cookie } = await one.request("/login");
      const finishes = [
        await one.pause("/visit", cookie),
        await one.pause("/user", cookie),
        await other.pause("/logout", cookie),
      ];
      await Promise.all(finishes.map((_finish, index) => finishes[(index + round) % 3]!()));
      assert.equal((await one.request("/user", cookie)).body, "anonymous");
    }
  });
}

for (const [problem, count] of [
  ["has never started", 2],
  ["has stopped", 3],
] as const) {
  test(`a new cluster serves sessions although one of three nodes ${problem}`, async (t) => {
    const ports = await freePorts(3);
    const peers = ports.map((port, index) => ({ id: `n${index + 1}`, address: at(port) }));
    const stores = await Promise.all(
      peers
        .slice(0, count)
        .map(({ id, address: listen }) =>
          open({ node: { id, listen, peers }, connectTimeoutMs: 20_000 }),
        ),
    );
    t.after(() => Promise.all(stores.map((store) => store.close())));
    await stores[2]?.close();
    const [one, other] = [await startServer(t, stores[0]!), await startServer(t, stores[1]!)];
    for (let round = 0; round < 10; round++) {
      const { cookie } = await one.request("/login");
      assert.equal((await other.request("/visit", cookie)).body, "1");
      assert.equal((await one.request("/user", cookie)).body, "ada");
    }
  });
}

test("a touch does not undo another request's change of the cookie's lifetime", async (t) => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("sessions", json<SessionData>());
  const server = await startServer(t, db);
  for (const hours of [720, 0.25]) {
    // A request that changes only its cookie ends in a touch instead of a save.
    for (const suffix of ["&save", ""]) {
      const { cookie } = await server.request("/login");
      const id = /=s%3A([^.]+)/.exec(cookie)![1]!;
      const finishTouch = await server.pause("/user", cookie);
      await server.request(`/remember?hours=${hours}${suffix}`, cookie);
      await finishTouch();
      const lifetimesMs = [await bucket.ttl(id), (await bucket.get(id))!.cookie.originalMaxAge];
      for (const ms of lifetimesMs) assert.equal(Math.round((4 * ms!) / HOUR_MS) / 4, hours);
    }
  }
});

test("a cookie can expire in more than 100 years", async () => {
  await using db = await open({ memory: true });
  const store = withPromises(createSessionStore(session, db));
  const data = dataOf(Date.UTC(9999, 0) - Date.now());
  await store.set("a", data);
  await store.touch("a", data);
  assert.equal((await store.get("a"))!.user, "ada");
});

function dataOf(expiresInMs?: number): SessionData {
  const expires = expiresInMs === undefined ? null : new Date(Date.now() + expiresInMs);
  return { cookie: { originalMaxAge: expiresInMs ?? null, expires }, user: "ada" };
}

function withPromises(store: ReturnType<typeof createSessionStore<session.Store>>) {
  return {
    get: promisify(store.get.bind(store)),
    set: promisify(store.set.bind(store)),
    touch: promisify(store.touch.bind(store)),
    destroy: promisify(store.destroy.bind(store)),
    all: promisify(store.all.bind(store)),
    length: promisify(store.length.bind(store)),
    clear: promisify(store.clear.bind(store)),
  };
}

test("rejects a Dynamo bucket, in which a save could undo a logout", async () => {
  await using db = await open({ memory: true });
  const bucket = db.bucket("sessions", json(), { conflicts: "newest" });
  assert.throws(() => createSessionStore(session, bucket as never), { code: "KIND_MISMATCH" });
});

test("a session expires with its cookie, or else after ttlMs", async () => {
  await using db = await open({ memory: true });
  const store = withPromises(createSessionStore(session, db, { ttlMs: 5 * HOUR_MS }));
  const bucket = db.bucket("sessions", json());
  const hoursLeft = async (): Promise<number> => Math.round((await bucket.ttl("a"))! / HOUR_MS);
  await store.set("a", dataOf());
  assert.equal(await hoursLeft(), 5);
  await store.set("a", dataOf(HOUR_MS));
  assert.equal(await hoursLeft(), 1);
  const touched = dataOf(2 * HOUR_MS);
  await store.touch("a", touched);
  assert.equal(await hoursLeft(), 2);
  assert.equal((await store.get("a"))!.cookie.expires, touched.cookie.expires!.toISOString());
  await store.touch("a", dataOf(-1));
  assert.equal(await store.get("a"), undefined);
});

test("writes apply in call order, and a second save does not undo a logout", async () => {
  const store = withPromises(createSessionStore(session, clients[0]));
  const data = dataOf();
  await Promise.all([store.set("a", data), store.destroy("a"), store.set("a", data)]);
  assert.equal(await store.get("a"), undefined);
  await Promise.all([store.set("b", data), store.set("b", Object.assign(data, { visits: 1 }))]);
  assert.equal((await store.get("b"))!.visits, 1);
});

test("lists, counts and clears sessions", async () => {
  await using db = await open({ memory: true });
  const store = withPromises(createSessionStore(session, db));
  for (const id of ["a", "b", "c"]) await store.set(id, dataOf());
  await store.destroy("c");
  const all = (await store.all()) as Record<string, SessionData>;
  assert.deepEqual({ ...all }, { a: dataOf(), b: dataOf() });
  assert.equal(await store.length(), 2);
  await store.clear();
  await store.set("a", all["a"]!);
  assert.equal(await store.length(), 0);
});

test("reports failures and rejects invalid arguments", async () => {
  await using db = await open({ memory: true });
  const store = createSessionStore(session, db);
  assert.throws(() => createSessionStore(db as never, db), /no Store class/);
  assert.throws(() => createSessionStore(session, db, { ttl: 1 } as never), /unknown option ttl/);
  assert.throws(() => createSessionStore(session, db, { ttlMs: 0 }), /ttlMs must be/);
  await db.close();
  await assert.rejects(withPromises(store).get("a"), { code: "CLOSED" });
  store.destroy("a");
  assert.match(String(await once(process, "warning")), /a session write failed: CLOSED/);
});
