/** Tests sign-in and the monitoring views against three real nodes that require tokens. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before } from "node:test";
import type { Locator, Page } from "playwright-core";
import type { LayoutView } from "#src/client/api/layout-view.ts";
import type {
  ClusterView,
  KeyLocation,
  MemberOverview,
} from "#src/core/node/reports/cluster-view.ts";
import type { HistoryView } from "#src/core/node/reports/history.ts";
import { connect } from "gramme";
import { PROBLEM_KINDS } from "#src/core/node/reports/problems.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { failJobs } from "../../support/filled-queue.ts";
import { at, freePorts } from "../../support/ports.ts";
import { assertAccessible, browserTest } from "./browser.ts";

const ENV = { GRAMME_SECRET: "the shared secret of the console test cluster" };
const folder = mkdtempSync(join(tmpdir(), "gramme-console-"));
const tokenFile = join(folder, "tokens.json");
const tokens = { operator: "", shop: "", worker: "", viewer: "" };
let nodes: readonly RunningProcess[] = [];
let origin = "";
let seed = "";

before(async () => {
  const create = async (name: string, ...grants: readonly string[]): Promise<string> => {
    const flags = grants.flatMap((grant) => ["--allow", grant]);
    return (await gramme(["tokens", "create", name, ...flags, "--file", tokenFile])).stdout.trim();
  };
  tokens.operator = await create("operator", "monitor", "read *", "write *");
  tokens.shop = await create("shop", 'read carts/["ada"]');
  tokens.worker = await create("worker", "queue mails");
  tokens.viewer = await create("viewer", "read mails/*");
  const [http, ...addresses] = (await freePorts(4)).map(at);
  origin = `http://${http}`;
  seed = addresses[0]!;
  const peers = addresses.map((address, index) => `n${index}=${address}@rack-${index}`).join();
  nodes = await Promise.all(
    addresses.map((address, index) => {
      const flags = ["--listen", address, "--peers", peers, "--tokens", tokenFile, ...SMALL_RING];
      if (index === 0) flags.push("--http", http!);
      return RunningProcess.start(["start", "--id", `n${index}`, ...flags], ENV);
    }),
  );
});

after(async () => {
  await Promise.all(nodes.map((node) => node.stop("SIGKILL")));
  rmSync(folder, { recursive: true, force: true });
});

function api(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = { authorization: `Bearer ${tokens.operator}` };
  return fetch(`${origin}/v1/${path}`, { ...init, headers });
}

async function signIn(page: Page, token: string): Promise<void> {
  if (!page.url().startsWith(origin)) await page.goto(origin);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
}

function open(page: Page, view: string): Promise<void> {
  return page.getByRole("navigation").getByRole("link", { name: view }).click();
}

function card(page: Page, name: string): Locator {
  return page.getByRole("region", { name, exact: true });
}

browserTest(
  "console: sign-in checks the token, and the views follow its grants",
  async (page) => {
    await signIn(page, "gramme_wrong");
    await page.getByRole("alert").getByText("does not accept this token").waitFor();
    await assertAccessible(page);

    await signIn(page, tokens.operator);
    await card(page, "Nodes").waitFor();
    await page.reload();
    await card(page, "Nodes").waitFor();
    assert.equal(await page.evaluate("localStorage.length + document.cookie"), "0");
    await page.getByRole("button", { name: "Sign out" }).click();
    assert.equal(await page.evaluate("sessionStorage.length"), 0);

    await signIn(page, tokens.shop);
    await page.getByRole("heading", { name: "Data", level: 1 }).waitFor();
    assert.deepEqual(await page.getByLabel("Views").getByRole("link").allInnerTexts(), ["Data"]);
    await page.getByRole("button", { name: 'List ["ada"]' }).click();
    await page.getByText("No keys").waitFor();
    assert.equal(await page.getByRole("button", { name: "New key" }).count(), 0);
    await page.goto(`${origin}/#/ring`);
    await page.getByText("Your token does not allow this view").waitFor();
    await gramme(["tokens", "revoke", "shop", "--file", tokenFile]);
    await page.getByText("no longer accepts your token").waitFor();
  },
  { expectedFailures: /^401 / },
);

browserTest("console: only a token that may write a queue can discard its jobs", async (page) => {
  await using db = await connect([seed], { token: tokens.worker });
  const queue = db.queue<string>("mails");
  await queue.enqueue("a/b", "hello");
  await failJobs(queue, 1);
  await page.goto(`${origin}/#/data?bucket=mails&jobs=dead`);
  await signIn(page, tokens.viewer);
  const letter = page.getByRole("row", { name: "no such mailbox" });
  await letter.waitFor();
  assert.equal(await letter.getByRole("button").count(), 0);
  await page.getByRole("button", { name: "Sign out" }).click();

  await signIn(page, tokens.worker);
  await page.getByRole("button", { name: "Discard a/b" }).click();
  await page.getByRole("button", { name: "Discard dead letter" }).click();
  await page.getByText("No jobs are in this state").waitFor();
  assert.equal(await queue.get("a/b"), undefined);
});

browserTest(
  "console: it shows a healthy cluster, its traffic and a key's replicas",
  async (page) => {
    await signIn(page, tokens.operator);
    await page.locator(".verdict.tone-good").waitFor();
    assert.match(await card(page, "Nodes").innerText(), /n2.*\s+up\b.*\s+rack-2\s+\d+\.\d+\.\d+/);
    await eventually("the charts show the writes", async () => {
      await api("kv/carts/alice", { method: "PUT", body: "book" });
      assert.match(await card(page, "Throughput").innerText(), /Writes\s+[\d.]*[1-9]/);
      assert.match(await card(page, "Latency").innerText(), /p99\s+[\d.]+ m?s/);
    });
    await assertAccessible(page);

    await open(page, "Ring");
    await page.getByLabel("Bucket").fill("carts");
    await page.getByLabel("Key", { exact: true }).fill("a/b é");
    const location = (await (await api("locate/carts/a%2Fb%20%C3%A9")).json()) as KeyLocation;
    await page.getByText(`Slot ${location.slot},`).waitFor();
    const listed = page.getByLabel("Preference list").locator(".node-name");
    assert.deepEqual(await listed.allInnerTexts(), location.replicas);
    await assertAccessible(page);
    const { width } = (await page.locator(".ring").boundingBox())!;
    await page.locator(".ring").click({ position: { x: 0.85 * width, y: 0.55 * width } });
    await page.getByText("Partition 4", { exact: true }).waitFor();

    await open(page, "Replication");
    await page.getByText("No hints are waiting").waitFor();
    await page.getByText("List the least recently verified").click();
    await card(page, "Anti-entropy").getByRole("row").nth(16).waitFor();
    await assertAccessible(page);
  },
);

browserTest(
  "console: a new tab shows earlier traffic, also on the page of a node",
  async (page) => {
    const writesOf = async (path: string): Promise<readonly number[]> => {
      const { samples } = (await (await api(path)).json()) as HistoryView;
      return samples.map(({ writesPerSecond }) => writesPerSecond);
    };
    await api("kv/carts/carol", { method: "PUT", body: "ink" });
    await eventually("the write is in the past", async () => {
      const writes = await writesOf("history");
      assert.ok(writes.at(-1) === 0 && writes.some((rate) => rate > 0));
    });
    assert.equal((await api("history?node=n9")).status, 400);

    await signIn(page, tokens.operator);
    const throughput = card(page, "Throughput");
    await throughput.getByText("0/s").first().waitFor();
    const plot = throughput.locator(".u-over");
    let step = 0;
    await eventually("the pointer finds the write in the chart", async () => {
      const { width } = (await plot.boundingBox())!;
      await plot.hover({ position: { x: width - 1 - ((7 * step++) % (width - 2)), y: 20 } });
      assert.match(await throughput.innerText(), /Writes\s+[\d.]*[1-9]/);
    });

    await card(page, "Nodes").getByRole("link", { name: "n1" }).click();
    await page.getByRole("heading", { name: "Node n1", level: 1 }).waitFor();
    assert.match(await card(page, "Details").innerText(), /State\s+up\b[^]*Zone\s+rack-1/);
    await Promise.all([
      page.waitForResponse(/v1\/history\?span=24h&node=n1$/),
      page.getByRole("button", { name: "24 hours" }).click(),
    ]);
    await card(page, "Memory and data")
      .getByText(/\d MiB/)
      .waitFor();
    await card(page, "Events of n1").getByText("n1 and n2 are connected.").first().waitFor();
    await assertAccessible(page);
    await page.goto(`${origin}/#/node?id=n9`);
    await page.getByText("The cluster has no node with this ID").waitFor();
  },
);

browserTest("console: the event log has filters, which a reload keeps", async (page) => {
  const assertListed = (expected: readonly string[]): Promise<void> =>
    eventually("the log is filtered", async () => {
      const messages = await page.locator(".events td:last-child").allInnerTexts();
      assert.deepEqual([...new Set(messages)].sort(), expected);
    });
  const choose = (name: string, option: string): Promise<unknown> =>
    page.getByRole("combobox", { name }).selectOption(option);
  await signIn(page, tokens.operator);
  await open(page, "Events");
  await choose("Kind", "peer-connected");
  await choose("Node", "n2");
  await assertListed(["n0 and n2 are connected.", "n1 and n2 are connected."]);
  await page.getByRole("searchbox", { name: "Text" }).fill("N1 and");
  await assertListed(["n1 and n2 are connected."]);
  await page.reload();
  await assertListed(["n1 and n2 are connected."]);
  await assertAccessible(page);
  await choose("Level", "error");
  await page.getByText("No event matches").waitFor();
});

browserTest("console: a hidden tab sends no requests", async (page) => {
  await page.clock.install();
  await signIn(page, tokens.operator);
  await card(page, "Nodes").waitFor();
  const setHidden = (isHidden: boolean): Promise<unknown> =>
    page.evaluate(`Object.defineProperty(document, "hidden", { value: ${isHidden}, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"))`);
  await setHidden(true);
  await page.evaluate(`globalThis.fetches = 0;
    { const real = fetch; globalThis.fetch = (...args) => (fetches++, real(...args)); }`);
  await page.clock.runFor(20_000);
  assert.equal(await page.evaluate("fetches"), 0);
  await Promise.all([page.waitForRequest(/v1\/cluster/), setHidden(false)]);
});

/** Makes the API report 100 nodes, of which n77 is down, and a layout change. */
async function stubLargeCluster(page: Page): Promise<void> {
  const cluster = (await (await api("cluster")).json()) as ClusterView;
  const layout = (await (await api("layout")).json()) as LayoutView;
  const ids = Array.from({ length: 100 }, (_, index) => `n${index}`);
  const owners = Array.from({ length: 4_096 }, (_, id) =>
    [0, 1, 2].map((n) => ids[(id + n) % 100]!),
  );
  const member = (id: string): MemberOverview => {
    return { ...cluster.nodes[0]!, id, ...(id === "n77" && { state: "down", stats: null }) };
  };
  const large: ClusterView = {
    ...cluster,
    partitionCount: owners.length,
    nodes: ids.map(member),
    problems: ids.slice(50, 60).map((id) => {
      const message = `${id} has a full disk.`;
      const code = "disk-full";
      return { id, code, message, nodes: [id], share: 0.03, ...PROBLEM_KINDS[code] };
    }),
    repair: { ...cluster.repair, verifiedMs: owners.map((_, id) => id * 1_000) },
    tombstones: { count: 1_234, reason: "Tombstones wait for n77.", etaMs: null },
    change: {
      reason: "Partitions are moving.",
      etaMs: 90_000,
      copied: { keys: 5, bytes: 2_048 },
      total: { keys: 10, bytes: 4_096 },
      isPaused: false,
      id: 1,
      joining: ["n99"],
      leaving: [],
      stages: { waiting: 95, transferring: 1, draining: 0, moved: 4_000 },
      transfers: [{ partition: 7, from: "n7", to: "n99", rows: 5, bytes: 2_048, checkedRows: 0 }],
    },
  };
  const members = ids.map((id) => ({ ...layout.nodes[0]!, id }));
  const json = { ...layout, partitionCount: owners.length, owners, nodes: members };
  await page.route("**/v1/cluster", (route) => route.fulfill({ json: large }));
  await page.route("**/v1/layout", (route) => route.fulfill({ json }));
}

browserTest(
  "console: it is usable with 100 nodes, by keyboard, on a narrow screen and in the dark theme",
  async (page) => {
    const assertFits = async (): Promise<void> => {
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 380);
      await assertAccessible(page);
    };
    const tabTo = async (name: string): Promise<void> => {
      for (let presses = 0; presses < 50; presses++) {
        await page.keyboard.press("Tab");
        const label = "(document.activeElement.ariaLabel ?? document.activeElement.textContent)";
        if ((await page.evaluate(label)) === name) return;
      }
      assert.fail(`the Tab key does not reach ${name}`);
    };
    await stubLargeCluster(page);
    await signIn(page, tokens.operator);
    const rows = card(page, "Nodes").locator("tbody tr");
    assert.match(await rows.first().innerText(), /^n77\b[^]*down/);
    assert.match(await rows.nth(1).innerText(), /^n50\b[^]*disk full/);
    assert.equal(await rows.count(), 100);
    await tabTo("Switch theme");
    await page.keyboard.press("Enter");
    assert.equal(await page.evaluate("getComputedStyle(document.body).colorScheme"), "dark");
    await tabTo("Filter nodes");
    await page.keyboard.type("n9");
    await rows.nth(11).waitFor({ state: "detached" });
    assert.equal(await rows.count(), 11);
    await assertFits();

    await page.reload();
    await card(page, "Nodes").waitFor();
    assert.equal(await page.evaluate("getComputedStyle(document.body).colorScheme"), "dark");
    await tabTo("Ring");
    await page.keyboard.press("Enter");
    await page.getByRole("spinbutton", { name: "Partition" }).pressSequentially("4077");
    await page.getByLabel("Preference list").getByText("down").waitFor();
    assert.match(await card(page, "Transfers").innerText(), /ETA 90 s[^]*7\s+n7\s+n99/);
    await assertFits();

    await open(page, "Replication");
    await card(page, "Tombstone GC").getByText("Tombstones wait for n77.").waitFor();
    await assertFits();

    await open(page, "Events");
    await page.getByRole("table", { name: "Events" }).getByRole("link").first().click();
    await card(page, "CPU").waitFor();
    await assertFits();
  },
  { viewport: { width: 380, height: 800 } },
);

browserTest(
  "console: it explains failures of other nodes, and reports that of its own",
  async (page) => {
    await signIn(page, tokens.operator);
    await card(page, "Nodes").waitFor();
    await nodes[2]!.stop("SIGKILL");
    await page.locator(".verdict.tone-warning").waitFor();
    const problem = card(page, "Problems").getByRole("listitem").filter({ hasText: "n2 is down" });
    assert.match(await problem.innerText(), /Start the node[^]*replicas of 100% of the keys/);
    await page.getByRole("row", { name: /n2.*down/ }).waitFor();
    await assertAccessible(page);
    await api("kv/carts/bob", { method: "PUT", body: "pen" });
    await problem.getByRole("link", { name: "Runbook" }).click();
    await card(page, "GrammePeerUnreachable").locator("code").first().waitFor();
    await assertAccessible(page);
    await open(page, "Replication");
    await card(page, "Anti-entropy").getByText("The replicas on n2 may lack writes.").waitFor();
    assert.doesNotMatch(await card(page, "Anti-entropy").innerText(), /\b(\d+) of \1 replica/);
    const hints = card(page, "Hinted handoff");
    await hints.getByRole("row", { name: /^n2 down waiting/ }).waitFor();
    await hints.getByRole("link", { name: "n2" }).click();
    await card(page, "Problems").getByText("n2 is down").waitFor();
    await card(page, "Details").getByText("Other nodes store 1 hint").waitFor();
    await card(page, "Events of n2").getByText("n0 lost its connection to n2").first().waitFor();
    await open(page, "Ring");
    await card(page, "Balance")
      .getByRole("row", { name: /^n2 down/ })
      .waitFor();

    await nodes[1]!.stop("SIGKILL");
    await open(page, "Overview");
    await page.locator(".verdict.tone-danger").getByText("all partitions").first().waitFor();

    await nodes[0]!.stop("SIGKILL");
    await page.getByRole("alert").getByText("n0, is not responding").waitFor();
    await page.getByText("Last known state").waitFor();
    await page.getByRole("row", { name: /^n0 .* was up/ }).waitFor();
    await assertAccessible(page);
  },
  { expectedFailures: /^net::ERR_(CONNECTION_|EMPTY_RESPONSE)/ },
);
