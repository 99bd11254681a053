/** Tests `gramme hints` with three node processes, one of which is killed under load. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, text } from "gramme/client";
import { Dev, type RunningProcess } from "../../support/clusters/cli.ts";
import { eventually } from "../../support/eventually.ts";
import {
  hintsBecome,
  type HintsDocument,
  hintsOf,
  KEYS,
  kill,
  type NodeDocument,
  QUORUM,
  startAgain,
  type TargetDocument,
  writeAll,
} from "./hinted-cluster.ts";

/** Returns a node's hints for n2. It may also have hints for a node that was only slow. */
function forN2({ targets }: NodeDocument): TargetDocument | undefined {
  return targets.find(({ target }) => target === "n2");
}

function keysForN2({ nodes }: HintsDocument): number {
  return nodes.reduce((sum, node) => sum + (forN2(node)?.keys ?? 0), 0);
}

test("hints: a node killed under load receives every missed write when it returns", async () => {
  const dev = await Dev.start(QUORUM);
  const store = await connect(dev.addresses);
  let again: RunningProcess | undefined = undefined;
  try {
    await writeAll(store, "before");
    await hintsBecome(
      dev,
      ({ keys, nodes }) => keys === 0 && nodes.every(({ isCounted }) => isCounted),
    );
    await Promise.all([kill(dev, "n2"), writeAll(store, "while")]);
    await writeAll(store, "after");

    // Wait until hints for merely slow nodes are delivered, and those for n2 are idle between their
    // periodic scans.
    await hintsBecome(
      dev,
      (hints) =>
        hints.keys === keysForN2(hints) &&
        hints.nodes.every((node) => (forN2(node)?.state ?? "waiting") === "waiting"),
    );
    const { keys, nodes } = await hintsOf(dev);
    assert.ok(keys >= KEYS, `${keys} hints for ${KEYS} keys`);
    assert.deepEqual(
      nodes.map(({ state }) => state),
      ["up", "up", "down"],
    );
    // If the client finds one node slow, the other one coordinates every write.
    const keeper = nodes.find((node) => forN2(node) !== undefined)!;
    const first = forN2(keeper)!;
    assert.equal(first.state, "waiting");
    assert.ok(first.downMs !== null && first.downMs > 0 && first.bytes > first.keys);
    const shown = await dev.run(["hints"]);
    assert.match(shown.stdout, /hints, .* for 1 node\n/);
    assert.match(shown.stdout, new RegExp(`^${keeper.id} {2,}n2 .* waiting`, "m"));
    assert.match(shown.stderr, /n2 is unreachable/);
    const status = (await dev.json(["status"])) as unknown as { nodes: { hints: number }[] };
    assert.deepEqual(
      status.nodes.map(({ hints }) => hints),
      [nodes[0]!.keys, nodes[1]!.keys, undefined],
    );

    again = await startAgain(dev, "n2");
    await hintsBecome(
      dev,
      (hints) => hints.keys === 0 && hints.nodes.every((each) => each.isCounted),
    );
    const alone = store.bucket("default", text);
    for (let n = 0; n < KEYS; n++) {
      assert.equal(await alone.get(`k${n}`, { r: "all" }), `after ${n}`);
    }
    const read = await dev.json(["get", "k7", "-r", "all"]);
    assert.deepEqual(
      (read["receipt"] as { stored: string[] }).stored.length,
      3,
      "all replicas match",
    );
  } finally {
    await store.close();
    if (again !== undefined) await again.stop();
    await dev.stop();
  }
});

test("hints: deliver skips the delivery delay and reports unreachable targets", async () => {
  const dev = await Dev.start([...QUORUM, "--set", "hints.deliveryDelayMs=600000"]);
  const store = await connect(dev.addresses);
  let again: RunningProcess | undefined = undefined;
  try {
    await kill(dev, "n2");
    await writeAll(store, "while");
    const away = await dev.run(["hints", "deliver", "--target", "n2", "--json"]);
    assert.equal(away.code, 3, away.stderr);
    const { remaining, delivered } = JSON.parse(away.stdout) as Record<string, number>;
    assert.ok(remaining! >= KEYS && delivered === 0, away.stdout);
    assert.match(away.stderr, /n2 is unreachable: \d+ hints? will be delivered/);

    again = await startAgain(dev, "n2");
    await hintsBecome(dev, ({ nodes }) =>
      nodes.every(({ targets }) => targets.every(({ downMs }) => downMs === null)),
    );
    const other = await dev.run(["hints", "deliver", "--target", "n1"]);
    assert.deepEqual(
      [other.code, /^delivered \d+ hints? .*, 0 remaining$/m.test(other.stdout)],
      [0, true],
    );
    assert.ok(keysForN2(await hintsOf(dev)) >= KEYS, "the hints for n2 are not delivered");
    const done = await dev.run(["hints", "deliver"]);
    assert.equal(done.code, 0, done.stderr);
    assert.match(done.stdout, /^delivered \d{3} hints in .*, 0 remaining\n$/);
    assert.equal((await hintsOf(dev)).keys, 0);
  } finally {
    await store.close();
    if (again !== undefined) await again.stop();
    await dev.stop();
  }
});

test("hints: drop requires a known target and --yes, and discards that target's hints", async () => {
  const dev = await Dev.start(QUORUM);
  const store = await connect(dev.addresses);
  try {
    await kill(dev, "n2");
    await writeAll(store, "while");
    const keys = keysForN2(await hintsOf(dev));
    const unknown = await dev.run(["hints", "drop", "--target", "n9", "--yes"]);
    assert.equal(unknown.code, 2);
    assert.match(
      unknown.stderr,
      /--target: cluster gramme has no node or hint target "n9".*\n.*n0 n1 n2/,
    );
    const unsure = await dev.run(["hints", "drop", "--target", "n2"]);
    assert.equal(unsure.code, 2);
    assert.match(unsure.stdout, /^n0 stores hints for n2: \d+ keys?, .*\nn1 stores hints for n2: /);
    assert.match(unsure.stderr, new RegExp(`${keys} hints .* nothing was changed.*\n.*--yes`));
    assert.equal(keysForN2(await hintsOf(dev)), keys);

    const dropped = await dev.run(["hints", "drop", "--target", "n2", "--yes"]);
    assert.equal(dropped.code, 0, dropped.stderr);
    assert.match(dropped.stdout, new RegExp(`^dropped ${keys} hints .* for n2\n$`));
    assert.equal(keysForN2(await hintsOf(dev)), 0);
    const nothing = await dev.json(["hints", "drop", "--target", "n2", "--yes"]);
    assert.deepEqual([nothing["keys"], nothing["remaining"]], [0, 0]);
    assert.equal(await store.bucket("default", text).get("k7"), "while 7");

    await store.bucket("default", text).put("later", "value");
    await eventually("a new hint", async () => assert.equal(keysForN2(await hintsOf(dev)), 1));
    const again = await dev.json(["hints", "drop", "--target", "n2", "--yes"]);
    assert.deepEqual([again["keys"], again["remaining"]], [1, 0]);
    assert.ok(Number(again["bytes"]) > 0);
  } finally {
    await store.close();
    await dev.stop();
  }
});
