/**
 * Submits and decides expenses in the processes of examples/approvals while they and the nodes
 * fail. It then compares the stored expenses, the totals and the live lists with the responses.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, json, type Store } from "gramme/client";
import type { Expense } from "../../../examples/approvals/expenses.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const TEAMS = Array.from({ length: 8 }, (_, index) => `team-${index}`);
const WITHIN_MS = 120_000;
const REQUEST_TIMEOUT_MS = 5_000;
const LIST_LENGTH = 50;
const ENDS = ["approved", "rejected", "expired"] as const;

/** One process of the example. It runs from its sources, as in the tutorial. */
export class App {
  readonly url: string;
  /** Everything that it has printed, across restarts. */
  output = "";
  readonly #env: NodeJS.ProcessEnv;
  #child: ChildProcess | undefined = undefined;

  constructor(port: number, nodes: readonly string[]) {
    this.url = `http://${at(port)}`;
    this.#env = { ...process.env, PORT: `${port}`, GRAMME_NODE: nodes.join() };
  }

  /** The end of its output, without the lines of its tickets. */
  get errors(): string {
    return this.output.replaceAll(/^Opened ticket .*\n/gm, "").slice(-5_000);
  }

  async start(): Promise<void> {
    const from = this.output.length;
    const child = spawn(process.execPath, ["examples/approvals/main.ts"], { env: this.#env });
    this.#child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => (this.output += text));
    }
    const isReady = async () => assert.match(this.output.slice(from), /^Open the expenses/m);
    await eventually("the example listens", isReady, WITHIN_MS);
  }

  async pause(ms: number): Promise<void> {
    this.#child!.kill("SIGSTOP");
    await sleep(ms);
    this.#child!.kill("SIGCONT");
  }

  /** Returns whether the process was running. */
  async kill(): Promise<boolean> {
    const isRunning = this.#child?.kill("SIGKILL") === true;
    if (isRunning) await once(this.#child!, "close");
    return isRunning;
  }
}

interface Submitted {
  readonly key: [team: string, id: string];
  readonly cents: number;
  readonly status: string;
}

/** Repeats a request on random processes until one has accepted it. */
function put(apps: readonly App[], path: string, value: object): Promise<string> {
  const send = async (): Promise<string> => {
    const response = await fetch(`${apps[randomInt(apps.length)]!.url}/expenses/${path}`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(value),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    assert.ok(response.ok, `status ${response.status}`);
    return response.text();
  };
  return eventually(`PUT ${path}`, send, WITHIN_MS);
}

/**
 * Each expense is submitted twice. A third get no decision, and the others get two opposite ones.
 * Half of those have a timeout that competes with them, and the rest a very long one.
 */
async function submit(apps: readonly App[], team: string, number: number): Promise<Submitted> {
  const id = String(number).padStart(6, "0");
  const submitted = { key: [team, id] as [string, string], cents: 1 + randomInt(1e6) };
  const kind = number % 3;
  const claim = { title: id, cents: submitted.cents, timeoutMs: kind === 0 ? 1e9 : 200 };
  await Promise.all([claim, claim].map((each) => put(apps, `${team}/${id}`, each)));
  if (kind === 1) return { ...submitted, status: "expired" };
  await sleep(randomInt(kind === 0 ? 50 : 400));
  const [one, other] = await Promise.all(
    ["approved", "rejected"].map((decision) => put(apps, `${team}/${id}/decision`, { decision })),
  );
  assert.equal(one, other, `${team}/${id} has two decisions`);
  return { ...submitted, status: (JSON.parse(one!) as { decision: string }).decision };
}

/** Passes on each list of a team, and reconnects like a browser. */
async function follow(url: string, onList: (list: unknown) => void, signal: AbortSignal) {
  while (!signal.aborted) {
    try {
      const input = Readable.fromWeb((await fetch(url, { signal })).body!);
      for await (const line of createInterface({ input })) {
        if (line.startsWith("data: ")) onList(JSON.parse(line.slice("data: ".length)));
      }
    } catch {
      await sleep(200);
    }
  }
}

async function assertExact(
  db: Store,
  team: string,
  submitted: readonly Submitted[],
  list: unknown,
  output: string,
): Promise<void> {
  const expenses = db.bucket("expenses", json<Expense>());
  const stored = await expenses.range({ prefix: [team] }).toArray();
  const found = stored.map(({ key, value: { cents, status } }) => ({ key, cents, status }));
  assert.deepEqual(found, submitted);
  for (const status of ["reserved", ...ENDS]) {
    const own = submitted.filter((each) => each.status === status);
    const total = await db.bucket("totals").counter([team, status]).value();
    const expected = own.reduce((sum, { cents }) => sum + cents, 0);
    assert.equal(total, expected, `the total "${status}" of ${team}`);
  }
  for (const { value } of stored) {
    const id = JSON.stringify(["approvals", team, value.title, "open ticket"]);
    assert.ok(output.includes(`Opened ticket ${value.ticket} for ${id}`), `the ticket of ${id}`);
  }
  assert.deepEqual(list, stored.toReversed().slice(0, LIST_LENGTH));
}

/** Each fault gets a random process of the example. Returns a summary of the run. */
export async function runApprovals(
  addresses: readonly string[],
  faults: readonly ((app: App) => Promise<void>)[],
): Promise<string> {
  const apps = (await freePorts(2)).map((port) => new App(port, addresses));
  const db = await connect(addresses);
  const stop = new AbortController();
  const submitted = TEAMS.map((): Submitted[] => []);
  const lists: unknown[] = [];
  let isSubmitting = true;

  const submitAll = async (team: string, index: number): Promise<void> => {
    const own = submitted[index]!;
    while (isSubmitting) own.push(await submit(apps, team, own.length));
  };
  const progress = (): Promise<void> => {
    const targets = submitted.map((own) => own.length + 3);
    const isReached = async () =>
      assert.ok(submitted.every((own, index) => own.length >= targets[index]!));
    return eventually("every team submits expenses", isReached, WITHIN_MS);
  };
  const injectAll = async (): Promise<void> => {
    await progress();
    for (const fault of faults) {
      if (!isSubmitting) return;
      await fault(apps[randomInt(apps.length)]!);
      await progress();
    }
  };

  try {
    await Promise.all(apps.map((app) => app.start()));
    for (const [index, team] of TEAMS.entries()) {
      const url = `${apps[index % apps.length]!.url}/expenses/${team}`;
      void follow(url, (list) => (lists[index] = list), stop.signal);
    }
    const tasks = [injectAll(), ...TEAMS.map(submitAll)];
    await Promise.allSettled(tasks.map((task) => task.finally(() => (isSubmitting = false))));
    await Promise.all(tasks);

    const output = (): string => apps.map((app) => app.output).join("");
    const isExact = async (): Promise<void> => {
      // No step can follow, unless a job is left. A timer may outlast the decision of its expense.
      for (const state of ["ready", "running", "dead"] as const) {
        for await (const { key } of db.queue("approvals").list(state)) {
          assert.fail(`the job ${JSON.stringify(key)} is ${state}`);
        }
      }
      for (const [index, team] of TEAMS.entries()) {
        await assertExact(db, team, submitted[index]!, lists[index], output());
      }
    };
    await eventually("the results are exact", isExact, WITHIN_MS, 250);
    const all = submitted.flat();
    const ends = ENDS.map((end) => `${all.filter(({ status }) => status === end).length} ${end}`);
    const repeated = output().match(/^Opened ticket/gm)!.length - all.length;
    return `${all.length} expenses (${ends.join(", ")}), ${repeated} repeated effects`;
  } catch (error) {
    console.error(submitted.map((own) => own.length).join(), ...apps.map((app) => app.errors));
    throw error;
  } finally {
    stop.abort();
    await Promise.all([...apps.map((app) => app.kill()), db.close()]);
  }
}
