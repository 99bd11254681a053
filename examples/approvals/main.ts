/**
 * Runs the web server and a worker. To run several of these processes, give each its own PORT.
 * It has no login, so it listens only on this machine. See docs/tutorial/approvals.md.
 */
import { once } from "node:events";
import { pipeline } from "node:stream/promises";
import express from "express";
import { connect } from "gramme/client";
import * as v from "valibot";
import { openExpenses } from "./expenses.ts";

const { PORT = "3000", GRAMME_NODE = "127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402" } = process.env;

const Amount = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(1e9));
const Title = v.pipe(v.string(), v.maxLength(100));
const Claim = v.object({ title: Title, cents: Amount, timeoutMs: v.optional(Amount, 60_000) });
const Verdict = v.object({ decision: v.picklist(["approved", "rejected"]) });

const expenses = openExpenses(await connect(GRAMME_NODE.split(",")));
const app = express().use(express.json(), express.static(`${import.meta.dirname}/public`));

// The caller chooses the ID, so it can repeat both PUT requests after a failure.
app.put("/expenses/:team/:id", async ({ params: { team, id }, body }, response) => {
  if (!v.is(Claim, body)) return void response.sendStatus(400);
  await expenses.submit([team, id], v.parse(Claim, body));
  response.sendStatus(202);
});

app.put("/expenses/:team/:id/decision", async ({ params: { team, id }, body }, response) => {
  if (!v.is(Verdict, body)) return void response.sendStatus(400);
  const decision = await expenses.decide([team, id], body.decision);
  if (decision === undefined) response.sendStatus(404);
  else response.json({ decision: decision ?? "expired" });
});

app.get("/expenses/:team", async ({ params: { team } }, response) => {
  const closed = new AbortController();
  response.type("text/event-stream").on("close", () => closed.abort());
  async function* events() {
    for await (const list of expenses.live(team, closed.signal)) {
      yield `data: ${JSON.stringify(list)}\n\n`;
    }
  }
  // An error closes the connection. The browser then connects again, and gets the whole list.
  await pipeline(events, response).catch((error) => closed.signal.aborted || console.error(error));
});

await once(app.listen(Number(PORT), "127.0.0.1"), "listening");
console.log(`Open the expenses: http://127.0.0.1:${PORT}/`);
await expenses.work();
