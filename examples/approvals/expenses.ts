/** An expense reserves its amount, gets a ticket in another service, and waits for a decision. */
import { randomUUID } from "node:crypto";
import { json, type Store } from "gramme/client";
import { workflow, type WorkflowKey } from "./workflow.ts";

export type Decision = "approved" | "rejected";

export interface Claim {
  readonly title: string;
  readonly cents: number;
  readonly timeoutMs: number;
}

export interface Expense extends Claim {
  readonly status: "submitted" | "waiting" | Decision | "expired";
  readonly ticket?: string;
}

/** A real service would get the ID as its idempotency key. */
async function openTicket(id: string): Promise<string> {
  const ticket = randomUUID().slice(0, 8);
  console.log(`Opened ticket ${ticket} for ${id}`);
  return ticket;
}

export function openExpenses(db: Store) {
  const expenses = db.bucket("expenses", json<Expense>()).withKeys<WorkflowKey>();
  const totals = db.bucket("totals").withKeys<[team: string, name: string]>();

  const approval = workflow<Claim, Decision>(db, "approvals", async (steps, claim, key) => {
    const [team] = key;
    await steps.transaction("reserve", (tx) => {
      tx.in(totals).counter([team, "reserved"]).add(claim.cents);
    });
    const ticket = await steps.run("open ticket", openTicket);
    await steps.transaction("ask", (tx) => {
      tx.in(expenses).put(key, { ...claim, ticket, status: "waiting" });
    });
    const status = (await steps.waitFor("decision", claim.timeoutMs)) ?? "expired";
    await steps.transaction("settle", (tx) => {
      tx.in(totals).counter([team, "reserved"]).add(-claim.cents);
      tx.in(totals).counter([team, status]).add(claim.cents);
      tx.in(expenses).put(key, { ...claim, ticket, status });
    });
  });

  return {
    submit: (key: WorkflowKey, claim: Claim) =>
      db.transaction(async (tx) => {
        const isNew = await approval.start(tx, key, claim);
        if (isNew) tx.in(expenses).put(key, { ...claim, status: "submitted" });
      }),
    decide: (key: WorkflowKey, decision: Decision) => approval.send(key, "decision", decision),
    work: () => approval.work({ leaseMs: 5_000 }),

    /** Yields the latest expenses of a team, and again after each change. */
    async *live(team: string, signal: AbortSignal) {
      const read = () => expenses.range({ prefix: [team], reverse: true, limit: 50 }).toArray();
      // The watch starts before the first read, so that no change falls between them.
      using feed = await expenses.watch({ prefix: [team], signal });
      yield await read();
      for await (const { changes } of feed.batches()) if (changes.length > 0) yield await read();
    },
  };
}
