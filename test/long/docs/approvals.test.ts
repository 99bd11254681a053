/** Tests examples/approvals without faults. test/nightly/queues/ has the run with faults. */
import { after, test } from "node:test";
import { startCluster } from "../../support/clusters/api-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { assertAccessible, browserTest } from "../browser/browser.ts";
import { App, runApprovals } from "./approvals-run.ts";

const cluster = await startCluster({ partitions: 16 });
after(() => cluster.close());

test("approvals: each step acts once, and each expense gets one decision", async (t) => {
  t.diagnostic(await runApprovals(cluster.addresses, []));
});

browserTest("approvals: two pages show the same live list", async (page) => {
  const app = new App((await freePorts(1))[0]!, cluster.addresses);
  try {
    await app.start();
    const other = await page.context().newPage();
    await Promise.all([page.goto(app.url), other.goto(app.url)]);
    await page.getByLabel("Title").fill("<Taxi>");
    await page.getByLabel("Cents").fill("950");
    await page.getByRole("button", { name: "Submit" }).click();
    await other.getByRole("button", { name: "Approve" }).click();
    await page.getByText("<Taxi>, 950 cents: approved").waitFor();
    await assertAccessible(page);
    await Promise.all([page.close(), other.close()]);
  } finally {
    await app.kill();
  }
});
