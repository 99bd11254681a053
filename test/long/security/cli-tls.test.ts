/**
 * Runs the commands in docs/how-to/secure-a-cluster.md and checks the TLS flags.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme, RunningProcess } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";

/** Returns the lines of all `sh` blocks, including blocks that are indented in a list. */
function typed(doc: string): readonly string[] {
  const blocks = [...doc.matchAll(/^ *```sh\n([^]*?)^ *```/gm)].map(([, block]) => block!);
  return blocks.flatMap((block) => block.trim().split(/\n */));
}

test("tls: the commands of docs/how-to/secure-a-cluster.md work as described", async () => {
  const root = mkdtempSync(join(tmpdir(), "gramme-security-"));
  const certs = join(root, "certs");
  const here = (path: string): string => path.replace(/^certs(?=\/|$)/, certs);
  const [port = 0] = await freePorts(1);
  const env: Record<string, string> = { GRAMME_LISTEN: at(port), GRAMME_NODE: at(port) };
  const answers: string[] = [];
  let node: RunningProcess | undefined = undefined;
  try {
    for (const line of typed(readFileSync("docs/how-to/secure-a-cluster.md", "utf8"))) {
      const [program, command = "", ...args] = line.split(/[ =]/);
      if (program === "export") {
        env[command] = here(args[0]!);
        continue;
      }
      const all = [command, ...args.map(here)];
      if (command === "start") {
        node = await RunningProcess.start(all, env);
        continue;
      }
      const { code, stdout, stderr } = await gramme(all, { env });
      assert.equal(code, 0, `${line}: ${stderr}`);
      answers.push(stdout);
    }
    assert.equal(answers.filter((answer) => answer === "hello\n").length, 2);
    assert.match(answers.at(-2)!, /URI:gramme:gramme\/node\/n0\n {2}DNS:localhost/);
    await until("the node logs the renewal", () =>
      /reloaded its certificate: .* is valid until/.test(node!.stderr),
    );
    assert.equal(statSync(join(certs, "node-n0.key")).mode & 0o777, 0o600);
    await gramme(["certs", "node", certs, "--id", "n0", "--replace", "--ttl", "3d"]);
    const status = await gramme(["status"], { env });
    assert.match(status.stdout, /n0 has a certificate that expires at 20[^]*Renew the/);
    const plain = await gramme(["get", "greeting", "--node", at(port)]);
    assert.equal(plain.code, 3);
    assert.match(plain.stderr, /NOT_SECURE.*--tls-ca/s);
  } finally {
    await node?.stop();
    rmSync(root, { recursive: true });
  }
});

test("tls: start and the client commands use --tls-ca, --tls-cert and --tls-key", async () => {
  const files = [
    "--tls-ca",
    "/nowhere/ca",
    "--tls-cert",
    "/nowhere/cert",
    "--tls-key",
    "/nowhere/k",
  ];
  for (const command of [
    "get k",
    "atomic-batch delete [1]",
    "status",
    "finalize-upgrade --yes",
    "start --id n0",
  ]) {
    const { code, stderr } = await gramme([...command.split(" "), ...files]);
    assert.equal(code, 2, `${command}: ${stderr}`);
    assert.match(stderr, /tls\.ca: .*\/nowhere\/ca/, command);
  }
  const half = await gramme(["get", "k", "--tls-cert", "/nowhere/cert"]);
  assert.equal(half.code, 2);
  assert.match(half.stderr, /--tls-ca/);
  for (const rule of [["--tls-clients", "any"], ["--tls-optional"]]) {
    const { code, stderr } = await gramme(["start", "--id", "n0", ...rule]);
    assert.equal(code, 2);
    assert.match(stderr, /tls\.ca: is required\n.*--tls-ca/);
  }
});
