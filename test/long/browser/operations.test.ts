/** Tests the Operations view against real nodes. */
import assert from "node:assert/strict";
import { after } from "node:test";
import type { Page } from "playwright-core";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { assertAccessible, browserTest } from "./browser.ts";

const [http = "", ...addresses] = (await freePorts(4)).map(at);
const nodes: RunningProcess[] = [];
after(() => Promise.all(nodes.map((node) => node.stop("SIGKILL"))));

async function start(index: number, ...flags: string[]): Promise<void> {
  const args = ["start", "--id", `n${index}`, "--listen", addresses[index]!, ...flags];
  nodes[index] = await RunningProcess.start(args);
}

function click(page: Page, name: string): Promise<void> {
  return page.getByRole("button", { name, exact: true }).click();
}

function see(page: Page, text: string | RegExp): Promise<void> {
  return page.getByText(text).first().waitFor();
}

async function fetchCluster(): Promise<ClusterView> {
  return (await (await fetch(`http://${http}/v1/cluster`)).json()) as ClusterView;
}

/** Changes the zone of every node, and waits for the change without the page noticing it. */
async function changeZonesUnnoticed(page: Page): Promise<void> {
  const before = await fetchCluster();
  await page.route("**/v1/cluster", (route) => route.fulfill({ json: before }));
  const members = before.nodes.map(({ id, address }) => ({ id, address, zone: `rack-${id}` }));
  const response = await fetch(`http://${http}/v1/layout/apply`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ desired: { members }, epoch: before.epoch }),
  });
  assert.ok(response.ok, await response.text());
  await eventually("the change completes", async () => {
    const { epoch, change } = await fetchCluster();
    assert.ok(epoch > before.epoch && change === null);
  });
  await page.unroute("**/v1/cluster");
}

browserTest(
  "operations: plans, applies, pauses and reverts a change, repairs, and drops hints",
  async (page) => {
    const shared = [
      "--peers",
      `n0=${addresses[0]},n1=${addresses[1]}`,
      "--replicas",
      "1",
      ...SMALL_RING,
    ];
    await Promise.all([start(0, ...shared, "--http", http), start(1, ...shared)]);
    await page.goto(`http://${http}/#/operations`);

    await click(page, "Remove n1");
    await page.getByLabel("Replicas (N)").fill("3");
    await click(page, "Preview change");
    await see(page, "1 node cannot hold 3 replicas");
    await click(page, "Discard edits");

    // The new member is not running, so the change cannot complete before it is reverted.
    await click(page, "Add member");
    await page.getByLabel("ID of the new member").fill("n2");
    await page.getByLabel("Address of the new member").fill(addresses[2]!);
    await click(page, "Preview change");
    await see(page, "The change moves 5 partition copies");
    await see(page, "Each key has one replica");
    await assertAccessible(page);
    await click(page, "Apply");
    await click(page, "Apply change");
    await see(page, /The change is blocked: .*n2/);
    await click(page, "Pause");
    await see(page, "An operator has paused the change.");
    await click(page, "Resume");
    await page.getByRole("button", { name: "Pause" }).waitFor();
    const data = { changeId: 1 };
    const other = await page.request.post(new URL("v1/layout/revert", page.url()).href, { data });
    assert.match(await other.text(), /has been reverted or replaced/);
    await click(page, "Revert");
    await assertAccessible(page);
    await click(page, "Revert change");
    await see(page, "The layout change is complete. The cluster has 2 nodes");

    await page.getByLabel("Zone of n0").fill("west");
    await page.getByLabel("Zone of n1").fill("east");
    await page.getByLabel("Replicas (N)").fill("2");
    await click(page, "Preview change");
    await click(page, "Apply");
    await click(page, "Apply change");
    await see(page, "The cluster has 2 nodes and 2 replicas");

    await click(page, "Start repair");
    await see(page, "The repair was started.");
    await see(page, "32 of 32 replica pairs verified");

    await page.getByLabel("Weight of n0").fill("2");
    await changeZonesUnnoticed(page);
    await click(page, "Preview change");
    await see(page, "The layout has changed. Discard the edits");
    assert.equal(await page.getByRole("button", { name: "Apply" }).count(), 0);
    await click(page, "Discard edits");
    await eventually("the form shows the new zones", async () =>
      assert.equal(await page.getByLabel("Zone of n0").inputValue(), "rack-n0"),
    );

    await nodes[1]!.stop("SIGKILL");
    await page.getByRole("cell", { name: "down Remove n1" }).waitFor();
    await gramme(["put", "k", "v", "-w", "1", "--node", addresses[0]!]);
    await see(page, "Delivery waits until n0 can reach n1.");
    await click(page, "Deliver now");
    await see(page, "The command did not reach n1.");
    await click(page, "Drop the hints for n1");
    await click(page, "Drop hints");
    await see(page, "No hints are stored");

    await eventually("the Top view lists a new key", async () => {
      await gramme(["put", "hot-key", "v", "-w", "1", "--node", addresses[0]!]);
      await page.goto(`http://${http}/#/top`);
      const hotKeys = page.getByRole("region", { name: "Hot keys" });
      await hotKeys.getByRole("cell", { name: "hot-key" }).waitFor({ timeout: 3_000 });
    });
    await see(page, /The lists lack the reports of n1\s*down/);
    await assertAccessible(page);
  },
  { expectedFailures: /^400 .*layout\/plan$/ },
);
