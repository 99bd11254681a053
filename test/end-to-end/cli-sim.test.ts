/** Tests the output and exit codes of `gramme sim`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawKinds } from "#src/sim/runner/run-kinds.ts";
import { gramme } from "../support/cli.ts";

const QUICK = ["--nodes", "3", "--duration", "3s"];

test("cli: sim prints a summary for one seed, with the same trace hash each time", async () => {
  const args = ["sim", "--seed", "7", ...QUICK];
  const first = await gramme([...args, "--json"]);
  assert.equal(first.code, 0, first.stderr);
  const run = JSON.parse(first.stdout) as Record<string, unknown>;
  assert.equal(run["seed"], 7);
  assert.equal(run["verdict"], "ok");
  assert.match(run["traceHash"] as string, /^[0-9a-f]{16}$/);
  const again = JSON.parse((await gramme([...args, "--json"])).stdout) as Record<string, unknown>;
  assert.equal(again["traceHash"], run["traceHash"]);
  const result = await gramme(args);
  for (const part of [
    "seed 7",
    "faults",
    "events       ",
    "seeds per hour",
    run["traceHash"] as string,
  ]) {
    assert.ok(result.stdout.includes(part), part);
  }
  assert.match(result.stdout, /verdict +ok/);
});

test("cli: sim totals do not depend on the number of threads", async () => {
  const run = async (jobs: string): Promise<Record<string, unknown>> => {
    const args = ["sim", "--seeds", "1..6", "--jobs", jobs, ...QUICK, "--json"];
    const { code, stdout, stderr } = await gramme(args);
    assert.equal(code, 0, stderr);
    const { elapsedMs, seedsPerHour, ...sums } = JSON.parse(stdout) as Record<string, unknown>;
    assert.ok((elapsedMs as number) > 0 && (seedsPerHour as number) > 0);
    return sums;
  };
  const sums = await run("2");
  assert.equal(sums["runs"], 6);
  assert.deepEqual(sums["verdicts"], { ok: 6 });
  assert.deepEqual(sums, await run("1"));
});

test("cli: sim --full reports injected faults, and every run has enough of them", async () => {
  const { code, stdout, stderr } = await gramme(["sim", "--full", "--seeds", "1..2"]);
  assert.equal(code, 0, stderr);
  const [, fewestHits] =
    /^injections +\d+ took effect, at least (\d+) per run$/m.exec(stdout) ?? [];
  assert.ok(Number(fewestHits) >= 40, stdout);
  assert.match(stdout, /^collected +\d+ tombstones$/m);
});

test("cli: sim --mixed runs a seed like the flags that the seed draws", async () => {
  const seed = [2, 3, 4, 5].find((each) => drawKinds(each).length > 0)!;
  const traceOf = async (flags: readonly string[]): Promise<string | undefined> => {
    const args = ["sim", ...flags, "--seed", `${seed}`, "--duration", "1s"];
    const { code, stdout, stderr } = await gramme(args);
    assert.equal(code, 0, stderr);
    return /^trace +(\w+)$/m.exec(stdout)![1];
  };
  const flags = drawKinds(seed).map((kind) => `--${kind}`);
  assert.notDeepEqual(flags, []);
  assert.equal(await traceOf(["--mixed"]), await traceOf(flags));
});

test("cli: sim --elastic transfers partitions between members", async () => {
  const args = ["sim", "--elastic", "--seed", "2", "--trace"];
  const { code, stdout, stderr } = await gramme(args, { withinMs: 120_000 });
  assert.equal(code, 0, stderr);
  assert.match(stdout, /partition-received/);
});

test("cli: sim --cache evicts keys", async () => {
  const { code, stdout, stderr } = await gramme([
    "sim",
    "--cache",
    "--seed",
    "1",
    "--trace",
    ...QUICK,
  ]);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /key-evicted/);
});

test("cli: sim --blocking checks blocking pops", async () => {
  const { code, stdout } = await gramme(["sim", "--blocking", "--seed", "3", "--json"]);
  assert.equal(code, 0);
  const { checked } = JSON.parse(stdout) as { checked: Record<string, number> };
  assert.ok(checked["queues"]! > 0);
});

test("cli: sim --deaths passes the check of replacements", async () => {
  const { code, stdout } = await gramme(["sim", "--deaths", "--seed", "2", "--duration", "2s"]);
  assert.equal(code, 0, stdout);
  assert.match(stdout, /deaths\.cause/);
});

test("cli: sim --moves changes the layout of a run", async () => {
  const { code, stdout } = await gramme(["sim", "--moves", "--seed", "2", "--duration", "2s"]);
  assert.equal(code, 0);
  assert.match(stdout, /layout-adopted/);
});

for (const flag of ["--outages", "--planned"]) {
  test(`cli: sim ${flag} compares replies with a single server`, async () => {
    const { code, stdout } = await gramme([
      "sim",
      flag,
      "--seed",
      "2",
      "--duration",
      "2s",
      "--json",
    ]);
    assert.equal(code, 0);
    const { checked, skipped } = JSON.parse(stdout) as Record<string, Record<string, number>>;
    assert.ok(checked!["sequences"]! > skipped!["sequences"]!);
  });
}

test("cli: sim --regions destroys a region", async () => {
  const { code, stdout, stderr } = await gramme([
    "sim",
    "--seed",
    "2",
    "--regions",
    "--duration",
    "3s",
  ]);
  assert.equal(code, 0, stderr);
  assert.match(stdout, /restart-lost/);
});

test("cli: sim detects, names and shrinks an injected bug", async () => {
  const args = ["sim", "--inject-bug", "newest-only", "--seeds", "1..2", "--shrink", ...QUICK];
  const { code, stdout, stderr } = await gramme(args, { withinMs: 120_000 });
  assert.equal(code, 11, stderr);
  assert.match(stdout, /seed \d+: lost-writes /);
  assert.match(stdout, /the smallest run that fails the same way/);
  const again =
    /replay with {2}gramme sim --nodes 3 --duration 3s --inject-bug newest-only --seed \d+ --trace/;
  assert.match(stdout, again);
  assert.match(stderr, /still fails without/);
});

test("cli: sim detects a nondeterministic run", async () => {
  const args = ["sim", "--seeds", "1..4", "--check-determinism", "--json", ...QUICK];
  assert.equal((await gramme(args)).code, 0);
  const { code, stdout } = await gramme([...args, "--inject-bug", "state-leaks-between-runs"]);
  assert.equal(code, 11);
  const { failed } = JSON.parse(stdout) as {
    failed: readonly { findings: readonly { checker: string }[] }[];
  };
  assert.ok(failed.length > 0);
  for (const { findings } of failed) {
    assert.deepEqual(
      findings.map(({ checker }) => checker),
      ["determinism"],
    );
  }
});

test("cli: sim --trace prints only the lines about the named node", async () => {
  const { code, stdout } = await gramme(["sim", "--seed", "7", ...QUICK, "--trace", "n2"]);
  assert.equal(code, 0);
  const lines = stdout.slice(0, stdout.indexOf("seed 7")).trimEnd().split("\n");
  assert.ok(lines.length > 10);
  for (const line of lines) assert.match(line, /^ *\d+\.\d{3} .*n2/);
});

test("cli: sim --list-bugs lists each bug with its checker", async () => {
  const { code, stdout } = await gramme(["sim", "--list-bugs", "--json"]);
  assert.equal(code, 0);
  const bugs = JSON.parse(stdout) as readonly Record<string, string>[];
  assert.ok(bugs.length > 10);
  for (const bug of bugs) assert.deepEqual(Object.keys(bug), ["name", "description", "checker"]);
});
