/** Tests the output and exit codes of `npm run sim`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { drawKinds } from "../../support/simulator/runner/run-kinds.ts";
import { gramme } from "../../support/clusters/cli.ts";

const cli = fileURLToPath(new URL("../../support/simulator/command/main.js", import.meta.url));
const sim = (args: readonly string[]) => gramme(args, { cli, withinMs: 600_000 });
const QUICK = ["--nodes", "3", "--duration", "3s"];

test("npm run sim prints a summary for one seed, with the same trace hash each time", async () => {
  const args = ["--seed", "7", ...QUICK];
  const first = await sim([...args, "--json"]);
  assert.equal(first.code, 0, first.stderr);
  const run = JSON.parse(first.stdout) as Record<string, unknown>;
  assert.equal(run["seed"], 7);
  assert.equal(run["verdict"], "ok");
  assert.match(run["traceHash"] as string, /^[0-9a-f]{16}$/);
  const result = await sim(args);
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

test("npm run sim totals do not depend on the number of threads", async () => {
  const run = async (jobs: string): Promise<Record<string, unknown>> => {
    const args = ["--seeds", "1..2", "--jobs", jobs, ...QUICK, "--json"];
    const { code, stdout, stderr } = await sim(args);
    assert.equal(code, 0, stderr);
    const { elapsedMs, seedsPerHour, ...sums } = JSON.parse(stdout) as Record<string, unknown>;
    assert.ok((elapsedMs as number) > 0 && (seedsPerHour as number) > 0);
    return sums;
  };
  const sums = await run("2");
  assert.equal(sums["runs"], 2);
  assert.deepEqual(sums["verdicts"], { ok: 2 });
  assert.deepEqual(sums, await run("1"));
});

test("npm run sim --mixed runs a seed like the flags that the seed draws", async () => {
  const seed = [2, 3, 4, 5].find((each) => drawKinds(each).length > 0)!;
  const traceOf = async (flags: readonly string[]): Promise<string | undefined> => {
    const args = [...flags, "--seed", `${seed}`, "--duration", "1s"];
    const { code, stdout, stderr } = await sim(args);
    assert.equal(code, 0, stderr);
    return /^trace +(\w+)$/m.exec(stdout)![1];
  };
  const flags = drawKinds(seed).map((kind) => `--${kind}`);
  assert.notDeepEqual(flags, []);
  assert.equal(await traceOf(["--mixed"]), await traceOf(flags));
});

test("npm run sim detects, names and shrinks an injected bug", async () => {
  // These seeds use the bucket `siblings`. Under the rule `newest`, a put may drop concurrent
  // values.
  const args = [
    "--inject-bug",
    "newest-only",
    "--seeds",
    "9..10",
    "--jobs",
    "1",
    "--shrink",
    ...QUICK,
  ];
  const { code, stdout, stderr } = await sim(args);
  assert.equal(code, 11, stderr);
  assert.match(stdout, /seed \d+: lost-writes /);
  assert.match(stdout, /the smallest run that fails the same way/);
  const again =
    /replay with {2}npm run sim -- --nodes 3 --duration 3s --inject-bug newest-only --seed \d+ --trace/;
  assert.match(stdout, again);
  assert.match(stderr, /still fails without/);
});

test("npm run sim detects a nondeterministic run", async () => {
  const args = ["--seeds", "1..2", "--jobs", "1", "--check-determinism", "--json", ...QUICK];
  assert.equal((await sim(args)).code, 0);
  const { code, stdout } = await sim([...args, "--inject-bug", "state-leaks-between-runs"]);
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

test("npm run sim --trace prints only the lines about the named node", async () => {
  const { code, stdout } = await sim(["--seed", "7", ...QUICK, "--trace", "n2"]);
  assert.equal(code, 0);
  const lines = stdout.slice(0, stdout.indexOf("seed 7")).trimEnd().split("\n");
  assert.ok(lines.length > 10);
  for (const line of lines) assert.match(line, /^ *\d+\.\d{3} .*n2/);
});

test("npm run sim --list-bugs lists each bug with its checker", async () => {
  const { code, stdout } = await sim(["--list-bugs", "--json"]);
  assert.equal(code, 0);
  const bugs = JSON.parse(stdout) as readonly Record<string, string>[];
  assert.ok(bugs.length > 10);
  for (const bug of bugs) assert.deepEqual(Object.keys(bug), ["name", "description", "checker"]);
});

test("npm run sim rejects flags that are invalid or have no effect", async () => {
  for (const args of [
    "--seed 1 --jobs 2",
    "--seeds 1..2 --trace",
    "--seeds 9..3",
    "--inject-bug x",
  ]) {
    assert.equal((await sim(args.split(" "))).code, 2, args);
  }
});
