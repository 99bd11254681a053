/** Tests the S3 store against a server that stalls. `test/long/backup/` uses a real one. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { sign } from "./s3-request.ts";
import { S3Store } from "./s3-store.ts";

const SILENCE_MS = 200;

async function storeOf(t: TestContext, listener: RequestListener): Promise<S3Store> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const env = { AWS_ENDPOINT_URL: endpoint, AWS_ACCESS_KEY_ID: "a", AWS_SECRET_ACCESS_KEY: "b" };
  return new S3Store("s3://backups/a&b", env, SILENCE_MS);
}

test("S3: a request is retried if the connection falls silent at any stage", async (t) => {
  const stalled = new Set<string>();
  const store = await storeOf(t, (request, response) => {
    const { url = "" } = request;
    const isFirst = !stalled.has(url);
    stalled.add(url);
    const listing = "<ListBucketResult><Key>a&amp;b/&#x63;&#100;</Key></ListBucketResult>";
    if (!isFirst) request.resume().on("end", () => response.end(listing));
    else if (url.endsWith("/half")) response.writeHead(200, { "content-length": 9 }).write("a");
  });
  const results = await Promise.all([
    store.list(),
    store.get("half").then((bytes) => bytes!.length > 9),
    store.create("unread", new Uint8Array(16 * 1024 * 1024)),
    store.delete("unanswered"),
  ]);
  assert.deepEqual(results, [["cd"], true, true, undefined]);
});

test("S3: a slow transfer may take longer than the limit on silence", async (t) => {
  const store = await storeOf(t, (request, response) => {
    const transfer = async (): Promise<void> => {
      if (request.method === "PUT") for await (const _ of request) await sleep(10);
      for (let count = 0; count < 20 && request.method === "GET"; count++) {
        response.write("a");
        await sleep(SILENCE_MS / 10);
      }
      response.end();
    };
    transfer().catch(() => {});
  });
  const results = [store.create("up", new Uint8Array(2 * 1024 * 1024)), store.get("down")] as const;
  assert.deepEqual([await results[0], (await results[1])!.length], [true, 20]);
});

test("S3: the signature is that of the example in the reference of the API", (t) => {
  t.mock.timers.enable({ apis: ["Date"], now: Date.UTC(2013, 4, 24) });
  const credentials = {
    accessKeyId: "AKIAIOSFODNN7EXAMPLE",
    secretAccessKey: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
  };
  const endpoint = new URL("https://examplebucket.s3.amazonaws.com");
  const request = { method: "GET", path: "", query: { prefix: "J", "max-keys": "2" } } as const;
  const { path, headers } = sign({ endpoint, region: "us-east-1", credentials }, request);
  assert.equal(path, "/?max-keys=2&prefix=J");
  assert.equal(
    headers["authorization"]!.slice(-64),
    "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
  );
});
