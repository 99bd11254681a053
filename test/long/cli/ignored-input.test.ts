/** Checks that the CLI rejects, or warns about, input that would have no effect. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Dev, gramme } from "../../support/clusters/cli.ts";

test("cli input: a flag that has no effect is a usage error", async () => {
  for (const [line, message] of [
    ["get k -c all -r 1", /--consistency has no effect/],
    ["delete k --context AA -r 1", /--r has no effect with --context/],
    ["put k v --if-absent --if-version AA", /cannot be used with/],
    ["inspect dir --limit 5", /--limit requires --keys/],
    ["inspect dir --yes", /--yes requires --accept-losses/],
    ["bench --local --node a:1", /--node has no effect with --local/],
    ["bench --connections 2", /--connections requires --protocol/],
    ["dev --memory --data-dir dir", /--data-dir has no effect with --memory/],
    ["config check --id a --w 1 --set request.w=2", /request.w is set by both/],
    ["config check --id a --data-dir d --set storage.syncIntervalMs=5", /the sync policy interval/],
  ] as const) {
    const { code, stderr } = await gramme(line.split(" "));
    assert.match(stderr, message);
    assert.equal(code, 2, line);
  }
});

test("cli input: layout and repair reject flags that contradict each other or the cluster", async () => {
  const dev = await Dev.start(["--memory"], 4);
  try {
    const layoutOf = async (): Promise<string> => (await dev.run(["layout", "--json"])).stdout;
    const before = await layoutOf();
    const { owners } = JSON.parse((await dev.run(["ring", "--json"])).stdout) as {
      readonly owners: readonly (readonly string[])[];
    };
    const partition = owners.findIndex((each) => !each.includes("n3"));
    for (const [line, message] of [
      ["layout apply", /no change specified/],
      ["layout apply --add n4=a:1 --remove n4", /n4 appears more than once in --add/],
      ["layout plan --add n4=a:1 --replace n1=n4=a:1", /n4 appears more than once in --add/],
      ["layout apply --weight n1=2 --weight n1=3", /n1 appears more than once in --weight/],
      ["layout plan --zone n1=a,n1=b", /n1 appears more than once in --zone/],
      ["layout apply --remove n1 --weight n1=2", /--weight: .*n1/],
      ["layout apply --virtual-nodes 8", /virtual nodes have no effect with strategy balanced/],
      ["layout apply --remove n1 --accept-data-loss n9", /n9 is not a member/],
      ["layout pause --no-wait", /unknown option '--no-wait'/],
      ["repair --partition 16000", /has no partition 16000/],
      ["repair --replica n9", /has no node "n9"/],
      [`repair --replica n3 --partition ${partition}`, /n3 is not a replica of partition/],
    ] as const) {
      const { code, stderr } = await dev.run(line.split(" "));
      assert.match(stderr, message);
      assert.equal(code, 2, line);
    }
    assert.equal(await layoutOf(), before);
  } finally {
    await dev.stop();
  }
});

test("cli input: warns about repeated flags and unknown variables, but not about Kubernetes", async () => {
  const env = {
    GRAMME_DIR: "/data",
    GRAMME_NODE: "a:1",
    GRAMME_PORT: "tcp://10.0.0.1:7400",
    GRAMME_PORT_7400_TCP_ADDR: "10.0.0.1",
    GRAMME_SERVICE_HOST: "10.0.0.1",
    GRAMME_STORAGE_PORT: "tcp://10.0.0.1:80",
    GRAMME_STORAGE_SERVICE_PORT_HTTP: "80",
  };
  const line = "config check --id a --id b --peers b --peers c=c:1";
  const { code, stderr } = await gramme(line.split(" "), { env });
  assert.deepEqual(stderr.trimEnd().split("\n"), [
    "warning: --id is repeated, so only its last value is used",
    "warning: the variable GRAMME_DIR is unknown and has no effect; did you mean GRAMME_DATA_DIR?",
  ]);
  assert.equal(code, 0);
});
