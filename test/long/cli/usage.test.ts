/** Tests usage errors: each exits with code 2 and names the flag or setting and its value. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommanderError } from "commander";
import { createProgram } from "#src/cli/program.ts";
import { reportFailure } from "#src/cli/shared/failure.ts";
import { FLAGS } from "../../../scripts/commands.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { recordCommand } from "../../support/usage.ts";

const REFUSED: readonly (readonly [words: string, complaint: RegExp])[] = [
  ["gett key", /unknown command 'gett'\n\(Did you mean get\?\)/],
  ["get", /missing required argument 'key'/],
  ["get key --nod x", /unknown option '--nod'\n\(Did you mean --node\?\)/],
  ["get key --node nowhere", /--node.*'nowhere' is invalid/],
  ["get key --node host:0", /port 0/],
  ["get key -r many", /-r, --r.*'many' is invalid/],
  ["get key --timeout 0", /--timeout.*'0' is invalid/],
  ["get key --timeout 1h", /from 1ms to 10min, with the unit/],
  ["top --interval 10", /--interval.*'10' is invalid.*with the unit/],
  ["get key --replica n0 -r 1", /--r has no effect with --replica/],
  ["get key --bucket a/b", /bucket name.*got "a\/b"/],
  ["put key value --mode siblings", /unknown option '--mode'/],
  ["put key value --context !", /--context.*'!' is invalid/],
  ["import --types a:number -", /--types.*applies only to CSV/],
  ["import --resume -", /--resume.*requires a regular file/],
  ["scan --limit 0", /--limit.*'0' is invalid/],
  ["hints forget", /unknown command 'forget'.*list, deliver, drop/],
  ["hints --target n1", /unknown option '--target'/],
  ["hints deliver --yes", /unknown option '--yes'/],
  ["hints drop", /required option '--target/],
  ["layout pause --no-wait", /unknown option '--no-wait'/],
  ["tokens create shop", /required option '--allow/],
  ["tokens revoke a/b", /'a\/b' is invalid/],
  ["put key value -r 1", /unknown option '-r'/],
  ["import - --pr 1", /unknown option '--pr'/],
  ["get key -w 1", /unknown option '-w'/],
  ["ring --bucket carts", /unknown option '--bucket'/],
  ["start --join db0", /id: is required\n.*--id, GRAMME_ID/],
  ["start --peers n0=a:1,n1=b:1", /id: is required/],
  ["start --memory --data-dir d", /--data-dir has no effect with --memory/],
  ["dev --stop --nodes 2", /--nodes has no effect with --stop/],
  ["start --id a/b", /id: .*"a\/b"/],
  ["start --id n1 --listen here", /listen: .*"here"/],
  ["start --id n1 --listen 127.0.0.1:99999", /listen: .*99999/],
  ["start --id n1 --listen 0.0.0.0:7400", /listen: .*0\.0\.0\.0/],
  ["start --id n1 --peers n2:7400", /--peers.*like n1, n2=db2:7400.*"n2:7400"/],
  ["start --id n1 --replicas 2", /replicas: .*\(got 2\)/],
  ["start --id n1 --replicas none", /--replicas: .*from 1 to 16 \(got "none"\)/],
  ["start --id n1 --partitions 100", /partitions: .*100/],
  ["start --id n1 --placement chord", /--placement.*'chord' is invalid.*balanced, ring/],
  ["start --id n1 --virtual-nodes 8", /virtualNodes: .*\(got 8\)/],
  ["start --id n1 --weight 0", /weight: .*\(got 0\)/],
  ["start --id n1 --r 17", /--r: .*\(got 17\)/],
  ["start --id n1 --set request.timeoutMs=0", /request\.timeoutMs.*\(got 0\)/],
  ["start --id n1 --set request.quickly=1", /request\.quickly/],
  ["start --id n1 --set limits.frameBytesMax=5", /limits\.frameBytesMax: .*\(got 5\)/],
  ["start --id n1 --set speed=9", /--set.*'speed=9' is invalid/],
  ["start --id n1 --secret-file /nowhere/to/be/found", /--secret-file \/nowhere.*ENOENT/],
  ["config check --id n1 --http 0.0.0.0:7480", /http: without tokens/],
  ["config check --id n1 --grpc 0.0.0.0:7490", /grpc: without tokens/],
  ["config check --id n1 --redis-cluster 0.0.0.0:6379", /redis: without tokens/],
  ["start --id n1 --redis 0.0.0.0:6379", /redis: without tokens, .* could read and write/],
  ["start --id n1 --redis-allow-anonymous", /requires --redis or --redis-cluster/],
  ["dev --nodes 0", /--nodes.*'0' is invalid/],
  ["dev --nodes 2 --replicas 3", /replicas: .*\(got 3\)/],
  ["dev --base-port 65535", /--base-port 65535/],
  ["kademlia join", /unknown command 'join'/],
  ["kademlia store key", /missing required argument 'value'/],
  ["start --kademlia --join db0", /join: cannot be combined with kademlia/],
  ["start --kademlia --placement ring", /placement: cannot be combined with kademlia/],
  ["start --kademlia --seeds db0 --replicas 5", /replicas: applies only to the first node/],
  ["start --kademlia --weight 2", /weight: cannot be combined with kademlia/],
  ["dev --kademlia --regions eu", /--regions cannot be combined with --kademlia/],
  ["start --set overlay.k=8", /overlay\.k: requires kademlia/],
  ["bench --operation scan", /--operation.*'scan' is invalid/],
];

for (const [line, expectedError] of REFUSED) {
  test(`cli: rejects gramme ${line}`, { timeout: 60_000 }, async (t) => {
    const args = line.split(" ");
    recordCommand(args);
    const write = t.mock.method(process.stderr, "write", () => true);
    const program = await createProgram((name) => name === args[0]);
    await assert.rejects(program.parseAsync(args, { from: "user" }), (error) => {
      return error instanceof CommanderError || reportFailure(error, false) === 2;
    });
    assert.match(write.mock.calls.map((call) => String(call.arguments[0])).join(""), expectedError);
  });
}

test("cli: each kind of usage error exits with 2, and prints only to stderr", async () => {
  for (const line of ["gett key", "get key --replica n0 -r 1", "start --id a/b"]) {
    const { code, stdout, stderr } = await gramme(line.split(" "));
    assert.deepEqual([code, stdout], [2, ""], line);
    assert.match(stderr, /^error: /m);
  }
});

test("cli: an invalid environment variable is rejected like a flag", async () => {
  const { code, stderr } = await gramme(["start"], {
    env: { GRAMME_ID: "n1", GRAMME_WEIGHT: "x" },
  });
  assert.equal(code, 2);
  assert.match(stderr, /GRAMME_WEIGHT: .*"x"/);
});

test("cli: a secret that is too short is rejected without being printed", async () => {
  const { code, stderr } = await gramme(["start", "--id", "n1"], {
    env: { GRAMME_SECRET: "swordf" },
  });
  assert.equal(code, 2);
  assert.match(stderr, /secret: /);
  assert.doesNotMatch(stderr, /swordf/);
});

test("cli: an unreachable cluster exits with 3, also with --json", async () => {
  const args = ["get", "key", "--node", "127.0.0.1:1"];
  const { code, stderr } = await gramme(args);
  assert.equal(code, 3);
  assert.match(stderr, /UNAVAILABLE.*\(127\.0\.0\.1:1: connect ECONNREFUSED\)/);
  const result = await gramme([...args, "--json"]);
  const { error } = JSON.parse(result.stdout) as { error: Record<string, unknown> };
  assert.equal(result.code, 3);
  const fields = ["code", "message", "retryable", "remedy", "needed", "got", "retryAfterMs"];
  assert.deepEqual(Object.keys(error), fields);
  assert.equal(error["code"], "UNAVAILABLE");
  assert.equal(error["retryable"], true);
});

/** Returns the full help of a command. It runs in this process, because there are dozens. */
async function helpOf(path: string, flags: readonly string[] = []): Promise<string> {
  const names = path.split(" ");
  const program = await createProgram((name) => name === names[0]);
  const command = names.reduce((parent, name) => {
    return parent.commands.find((each) => each.name() === name)!;
  }, program);
  let page = "";
  command.configureOutput({ writeOut: (text) => void (page += text) });
  const help = command.options.some(({ long }) => long === "--help-all") ? "--help-all" : "--help";
  const parsed = program.parseAsync([...names, ...flags, help], { from: "user" });
  await assert.rejects(parsed, { code: /^commander\.help/ }, path);
  return page;
}

async function helpPages(): Promise<Map<string, string>> {
  const pages = new Map<string, string>();
  for (const path of FLAGS.keys()) pages.set(path, await helpOf(path));
  // Only the completion scripts call this hidden command.
  pages.delete("completion words");
  return pages;
}

test("cli: every duration flag of every command takes a unit", async () => {
  const unitless = /<(ms|seconds|minutes|hours|days)>|-(ms|seconds|minutes|hours|days) </;
  const duration = /(timeout|ttl|wait|interval|duration|delay|warm-up|period|age|window) </;
  let count = 0;
  for (const [command, page] of await helpPages()) {
    const flags = page.match(/(?<=^ {2}(?:-\w, )?)--[a-z-]+ <.*?>/gm) ?? [];
    for (const flag of flags) {
      assert.doesNotMatch(flag, unitless, command);
      if (duration.test(flag)) assert.match(flag, /<time>$/, command);
    }
    const times = flags.filter((flag) => flag.endsWith("<time>"));
    if (times.length === 0) continue;
    count += times.length;
    // Flags are parsed before the help is printed.
    const args = times.flatMap((flag) => [flag.split(" ")[0]!, "2min"]);
    await helpOf(command, args);
  }
  assert.ok(count > 40, `only ${count} flags were found`);
});

test("cli: every command has help with examples", async () => {
  const pages = await helpPages();
  for (const command of ["dev", "start", "put", "commit-log-recovery force", "layout revert"]) {
    assert.ok(pages.has(command), command);
  }
  for (const [command, page] of pages) {
    assert.ok(page.includes(`Examples:\n  $ gramme ${command}`), command);
  }
  assert.match((await gramme(["--help"])).stdout, /^Monitoring:\n {2}status /m);
  assert.equal((await gramme(["help", "put"])).stdout, (await gramme(["put", "--help"])).stdout);
  assert.match((await gramme(["--version"])).stdout, /^\d+\.\d+\.\d+\n$/);
});

test("cli: an argument of a command is never taken for --version", async () => {
  for (const args of [["--context", "-vAAA"], ["--if-version", "-vAAA"], ["-v"], ["--version"]]) {
    const { code, stdout } = await gramme(["put", "k", "v", "--node", "127.0.0.1:1", ...args]);
    assert.equal(stdout, "");
    assert.equal(code, args.length === 1 ? 2 : 3, args.join(" "));
  }
});

test("cli: an empty path or a missing value is a usage error", async () => {
  for (const [args, message] of [
    [["dev", "--data-dir", ""], /--data-dir is empty/],
    [["backup", ""], /is empty/],
    [["tokens", "create", "a", "--allow", "admin", "--file", ""], /--file is empty/],
    [["restore", "x", "-b", "a", "--as", "--dry-run"], /--as has no value before --dry-run/],
    [["put", "k", "v", "-b", "--json"], /--bucket has no value before --json/],
  ] as const) {
    const { code, stderr } = await gramme(args);
    assert.match(stderr, message);
    assert.equal(code, 2);
  }
  assert.equal((await gramme(["get", "k", "--bucket=--json", "-n", "127.0.0.1:1"])).code, 3);
});

test("cli: the help of every command fits in 80 columns", async () => {
  for (const [command, page] of await helpPages()) {
    assert.deepEqual(page.match(/^.{81,}/gm), null, command);
  }
});

test("cli: only --help-all lists the rare flags, but they are suggested for a typo", async () => {
  const { stdout } = await gramme(["start", "--help"]);
  assert.match(stdout, /^Storage:\n {2}--data-dir /m);
  assert.doesNotMatch(stdout, /--restored|GRAMME_DATA_DIR|Logging/);
  const all = await gramme(["start", "--help-all"]);
  assert.equal(all.code, 0);
  assert.match(all.stdout, /GRAMME_DATA_DIR[^]*--restored/);
  assert.match((await gramme(["start", "--restord"])).stderr, /Did you mean --restored/);
});
