/** Tests `gramme changes`. */
import assert from "node:assert/strict";
import { after, before, test, type TestContext } from "node:test";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { Dev, RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import { reportLags } from "../../support/journal-reports.ts";

let dev: Dev;
before(async () => void (dev = await Dev.start(["--memory"], 1)));
after(() => dev.stop());

async function follow(t: TestContext, args: string): Promise<RunningProcess> {
  const running = RunningProcess.watch([...args.split(" "), ...dev.nodeFlags]);
  t.after(() => running.kill("SIGKILL"));
  await eventually("the feed starts", async () => assert.match(running.stderr, /^following /));
  return running;
}

test("changes: without a journal, prints the writes and deletes that match, and ends at --count or Ctrl-C", async (t) => {
  const text = await follow(t, "changes --bucket carts --prefix a --count 2");
  const json = await follow(t, "changes -b locks --json");
  await dev.run(["put", "-b", "carts", "bob", "pen"]);
  await dev.run(["put", "-b", "carts", "ada", "book"]);
  await dev.run(["delete", "-b", "carts", "ada"]);
  assert.equal(await text.ended(), 0);
  await eventually("both are printed", async () => {
    assert.equal(text.stdout, "put\tada\tbook\ndelete\tada\n");
  });

  await dev.run(["put", "-b", "locks", "job", "ada", "--if-absent"]);
  const line = /^{"type":"put","key":"job","text":"ada","id":"\w{16}","endsWrite":true,/;
  await eventually("the change is printed", async () => assert.match(json.stdout, line));
  assert.equal(await json.stop("SIGINT"), 0);
});

test("changes: begins with a snapshot, and resumes from a cursor", async (t) => {
  const missing = await dev.run(["changes", "--bucket", "orders", "--snapshot"]);
  assert.match(missing.stderr, /bucket orders keeps no journal/);
  await dev.run(["bucket", "set", "orders", "--journal", "1h"]);
  const input = '{"key":"o1","text":"open"}\n{"key":"other","value":1}';
  await dev.run(["import", "-b", "orders", "-"], { input });
  const first = await follow(t, "changes -b orders --prefix o1 --snapshot --json --count 2");
  await eventually("the snapshot", async () => assert.match(first.stdout, /"isSnapshot":true/));
  for (const status of ["paid", "shipped"]) await dev.run(["put", "-b", "orders", "o1", status]);
  assert.equal(await first.ended(), 0);
  await eventually("the change", async () => assert.match(first.stdout, /"open".*\n.*"paid".*\n$/));
  const { cursor } = JSON.parse(first.stdout.split("\n")[1]!) as { cursor: string };
  const resumed = ["changes", "-b", "orders", "--count", "1"];
  assert.equal((await dev.run([...resumed, "--cursor", cursor])).stdout, "put\to1\tshipped\n");
});

test("consumer: a standby takes over from a killed process, and the name can be removed", async (t) => {
  await dev.run(["bucket", "set", "jobs", "--journal", "1h"]);
  const owner = await follow(t, "changes -b jobs --consumer worker");
  await dev.run(["put", "-b", "jobs", "a", "1"]);
  await eventually("the owner delivers", async () => assert.equal(owner.stdout, "put\ta\t1\n"));
  const standby = await follow(t, "changes -b jobs --consumer worker");
  await owner.stop("SIGKILL");
  await dev.run(["put", "-b", "jobs", "a", "2"]);
  await eventually("the takeover", async () => assert.match(standby.stdout, /\t2\n$/), 60_000);
  assert.equal(await standby.stop("SIGINT"), 0);

  await dev.run(["put", "-b", "jobs", "a", "3"]);
  const next = await dev.run([
    "changes",
    "-b",
    "jobs",
    "--consumer",
    "worker",
    "--until-caught-up",
  ]);
  assert.equal(next.stdout, "put\ta\t3\n");
  const removal = await dev.json(["changes", "-b", "jobs", "--remove-consumer", "worker"]);
  assert.deepEqual(removal, { existed: true });
});

test("status: shows the journals, the lag of their consumers and the age of the backup", async (t) => {
  const status = async (): Promise<{ cluster: ClusterView; nodes: readonly NodeStatus[] }> => {
    return (await dev.json(["status"])) as never;
  };
  const consumers = async (): Promise<ClusterView["journals"][number]["consumers"]> => {
    return (await status()).cluster.journals.find(({ name }) => name === "mails")!.consumers;
  };
  await dev.run(["bucket", "set", "mails", "--journal", "1h"]);
  const sender = await follow(t, "changes -b mails --consumer sender");
  await dev.run(["put", "-b", "mails", "a", "1"]);
  await eventually(
    "the lag of an idle consumer falls",
    async () => {
      const [[earlier], [later]] = [await consumers(), await consumers()];
      assert.ok(later?.name === "sender" && later.lagMs < earlier!.lagMs);
    },
    60_000,
  );
  assert.equal(await sender.stop("SIGINT"), 0);
  assert.equal((await consumers()).length, 1);
  await dev.run(["changes", "-b", "mails", "--remove-consumer", "sender"]);
  assert.deepEqual(await consumers(), []);

  assert.equal((await status()).cluster.backupAgeMs, null);
  await reportLags(dev.addresses);
  const { cluster, nodes } = await status();
  assert.ok(cluster.backupAgeMs! >= 3_600_000);
  assert.ok(nodes[0]!.journals.find(({ name }) => name === "mails")!.bytes > 0);
  const { stdout } = await dev.run(["status", "--details"]);
  assert.match(stdout, /^backup +1 h \d+ min behind$/m);
  assert.match(stdout, /^lagging +\d+ B +indexer +1 h \d+ min$/m);

  const problems = async (): Promise<string[]> => {
    return (await status()).cluster.problems.map(({ id }) => id);
  };
  assert.deepEqual(await problems(), ["backup-stopped", "consumer-lagging lagging/indexer"]);
  assert.equal(cluster.verdict.level, "degraded");
  await dev.run(["backup", "--forget"]);
  assert.deepEqual(await problems(), ["consumer-lagging lagging/indexer"]);
  assert.equal((await status()).cluster.backupAgeMs, null);
});
