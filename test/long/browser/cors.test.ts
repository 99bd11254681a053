/** Tests CORS with pages of two origins that are on another site than the gateway. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { open } from "gramme";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { at, freePorts } from "../../support/ports.ts";
import { CHROMIUM, launchChromium } from "./chromium.ts";

/** Runs in the page. The second put needs a preflight request and an exposed header. */
async function write(url: string): Promise<unknown> {
  try {
    const first = await fetch(url, { method: "PUT", body: "1" });
    const headers = { "if-match": first.headers.get("etag")!, authorization: "Bearer any" };
    const second = await fetch(url, { method: "PUT", body: "2", headers });
    const late = await fetch(url, { method: "PUT", body: "3", headers });
    return [second.status, late.status];
  } catch {
    return "blocked";
  }
}

function read(url: string): Promise<string> {
  return fetch(url).then(
    (response) => response.text(),
    () => "blocked",
  );
}

test("cors: only the pages of listed origins can call the gateway", CHROMIUM, async (t) => {
  const [listen, http, ...sites] = await freePorts(4);
  for (const port of sites) {
    const server = createServer((_request, response) => response.end()).listen(port, "127.0.0.1");
    t.after(() => void server.close());
    await once(server, "listening");
  }
  const [listed, other] = sites.map((port) => `http://localhost:${port}`) as [string, string];
  const flags = ["--listen", at(listen!), "--http", at(http!), "--http-cors-origins", listed];
  const node = await RunningProcess.start(["start", "--id", "n0", ...SMALL_RING, ...flags]);
  t.after(() => node.stop());
  await using browser = await launchChromium();
  const page = await browser.newPage();
  const url = `http://${at(http!)}/v1/kv/stock/key`;
  const callFrom = async (origin: string): Promise<unknown[]> => {
    await page.goto(origin);
    return [await page.evaluate(write, url), await page.evaluate(read, url)];
  };
  assert.deepEqual(await callFrom(other), ["blocked", "blocked"]);
  assert.equal((await fetch(url)).status, 404);
  assert.deepEqual(await callFrom(listed), [[204, 412], "2"]);
});

test("cors: an origin that no browser sends is rejected", async () => {
  for (const [origin, message] of [
    ["*", /is not the origin of one site/],
    ["https://Shop.example/", /a browser sends this origin as https:\/\/shop\.example/],
  ] as const) {
    const flags = ["--http", "127.0.0.1:0", "--http-cors-origins", origin];
    assert.match((await gramme(["start", "--id", "n0", ...flags])).stderr, message);
    const node = { id: "n0", listen: "127.0.0.1:0" };
    const http = { listen: "127.0.0.1:0", corsOrigins: [origin] };
    await assert.rejects(open({ node, http }), message);
  }
});
