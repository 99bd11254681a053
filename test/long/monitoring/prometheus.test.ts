/**
 * Runs every query of the alerts and the dashboard against a Prometheus server that scrapes a real
 * cluster, with TLS and a token. One node is killed, so that the others store hints.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { connect, type Store } from "gramme/client";
import { stringify } from "yaml";
import { Certificates } from "../../support/certificates.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { reportLags } from "../../support/journal-reports.ts";
import { at, freePorts } from "../../support/ports.ts";
import { debianProgram } from "../../support/programs.ts";
import { RULES, RULES_FILE } from "./alert-rules.ts";

interface Dashboard {
  readonly templating: { readonly list: readonly { type: string; query: string }[] };
  readonly panels: readonly {
    readonly type: string;
    readonly title: string;
    readonly targets?: readonly { readonly expr: string; readonly legendFormat?: string }[];
  }[];
}

interface Series {
  readonly metric: Readonly<Record<string, string>>;
  readonly value: readonly [time: number, value: string];
}

const DASHBOARD = JSON.parse(readFileSync("deploy/monitoring/dashboard.json", "utf8")) as Dashboard;
const VARIABLES: Readonly<Record<string, string>> = {
  $namespace: ".*",
  $job: "gramme",
  $instance: ".+",
  $__rate_interval: "5m",
};
const SELECTOR = /\b(?:up|(?:gramme|process|nodejs)_\w+)\b(?:\{[^}]*\})?/g;
const WITHIN_MS = 60_000;
/** The lag metric has series only in a cluster with regions. */
const REGIONS = ["eu", "eu", "us"];

const prometheus = debianProgram("prometheus");
const promtool = debianProgram("promtool", "prometheus");
const [web = 0, ...ports] = await freePorts(7);
const addresses = ports.slice(0, 3).map(at);
const targets = ports.slice(3).map(at);

async function query(expr: string): Promise<readonly Series[]> {
  const text = expr.replace(/\$\w+/g, (name) => VARIABLES[name] ?? assert.fail(`unknown ${name}`));
  const body = new URLSearchParams({ query: text });
  const response = await fetch(`http://${at(web)}/api/v1/query`, { method: "POST", body });
  const reply = (await response.json()) as { error?: string; data: { result: Series[] } };
  assert.equal(reply.error, undefined, text);
  return reply.data.result;
}

/** Waits until the query returns a series that has a number and all of the labels. */
function requireSeries(expr: string, labels: readonly string[] = []): Promise<void> {
  const isComplete = ({ metric, value }: Series): boolean =>
    value[1] !== "NaN" && labels.every((label) => label in metric);
  const attempt = async (): Promise<void> => assert.ok((await query(expr)).some(isComplete));
  return eventually(`a series with [${labels.join()}] for ${expr}`, attempt, WITHIN_MS);
}

/** Also checks each selector and each of its alternatives, because `or` and `|` hide a typo. */
async function checkQuery(expr: string, template = ""): Promise<void> {
  const labels = [...template.matchAll(/\{\{ ?(?:\$labels\.)?(\w+) ?\}\}/g)].map(
    ([, name]) => name!,
  );
  await requireSeries(expr, labels);
  for (const selector of expr.match(SELECTOR) ?? assert.fail(`${expr} has no metric`)) {
    const alternatives = /[\w-]+(?:\|[\w-]+)+/.exec(selector)?.[0] ?? "";
    for (const each of alternatives.split("|")) {
      await requireSeries(selector.replace(alternatives, each));
    }
  }
}

describe("prometheus", { skip: prometheus.skip || promtool.skip }, () => {
  let certificates: Certificates;
  let server: ChildProcess | undefined;
  let store: Store | undefined;
  let token = "";
  const nodes: RunningProcess[] = [];

  async function startNode(index: number): Promise<void> {
    const { dir } = certificates;
    const id = `n${index}`;
    const { ca, cert, key } = certificates.make("node", id);
    const peers = addresses.map((address, each) => `n${each}=${address}@${REGIONS[each]}/`).join();
    nodes[index] = await RunningProcess.start([
      ...["start", "--id", id, "--listen", addresses[index]!, "--peers", peers],
      ...["--region-replicas", "eu=2,us=1"],
      ...["--data-dir", join(dir, id), ...SMALL_RING, ...SMALL_RESERVE],
      ...["--tls-ca", ca, "--tls-cert", cert, "--tls-key", key],
      ...["--http", targets[index]!, "--tokens", join(dir, "tokens")],
    ]);
  }

  function startPrometheus(): ChildProcess {
    const { dir, ca } = certificates;
    const job = {
      job_name: "gramme",
      scheme: "https",
      tls_config: { ca_file: ca },
      authorization: { credentials: token },
      static_configs: [{ targets, labels: { namespace: "shop" } }],
    };
    const global = { scrape_interval: "1s", evaluation_interval: "1s" };
    const config = join(dir, "prometheus.yaml");
    writeFileSync(config, stringify({ global, rule_files: [RULES_FILE], scrape_configs: [job] }));
    const args = [
      `--config.file=${config}`,
      `--storage.tsdb.path=${join(dir, "tsdb")}`,
      `--web.listen-address=${at(web)}`,
      "--log.level=warn",
    ];
    return spawn(prometheus.path, args, { stdio: ["ignore", "ignore", "inherit"] });
  }

  async function sendRequests(db: Store): Promise<void> {
    for (let i = 0; i < 20; i++) {
      await db.put(`${i}`, "value");
      await db.get(`${i}`);
    }
    await db.bucket<number>("stock").update("sold", (count = 0) => count + 1);
  }

  before(async () => {
    certificates = new Certificates();
    const file = join(certificates.dir, "tokens");
    const grants = ["admin", "read *", "write *"].flatMap((grant) => ["--allow", grant]);
    const created = await gramme(["tokens", "create", "test", "--file", file, ...grants]);
    assert.equal(created.code, 0, created.stderr);
    token = created.stdout.trim();
    server = startPrometheus();
    for (const start of await Promise.allSettled([0, 1, 2].map(startNode))) {
      if (start.status === "rejected") throw start.reason;
    }
    const tls = certificates.make("client", "test");
    // By default, the client could choose the region of the node that is killed below.
    store = await connect(addresses, { token, tls, region: "eu" });
    await sendRequests(store);
    await store.queue("mails").enqueue("first", 1);
    await reportLags(addresses, { token, tls });
    // A rate needs a sample from before the next requests.
    await requireSeries("count(gramme_request_duration_seconds_count) > 1");
    await requireSeries("count(gramme_ready == 1) == 3");
    await nodes[2]!.stop("SIGKILL");
    await requireSeries("count(gramme_peer_connected == 0) == 2");
    await sendRequests(store);
  });

  after(async () => {
    await store?.close();
    for (const node of nodes) await node?.stop("SIGKILL");
    if (server?.kill("SIGKILL") === true) await once(server, "exit");
    certificates.remove();
  });

  test("prometheus: the query of every alert returns a series", async () => {
    for (const { alert, expr, annotations } of RULES) {
      const left = /^([^]+)\s(?:==|<|>) [\d.]+$/.exec(expr)?.[1];
      assert.ok(left !== undefined, `${alert} must end in a comparison with a number`);
      await checkQuery(left, JSON.stringify(annotations));
    }
  });

  test("prometheus: every query of the dashboard returns a series", async () => {
    for (const { query: text } of DASHBOARD.templating.list.filter(
      ({ type }) => type === "query",
    )) {
      const [, selector = "", label = ""] = /^label_values\((.+), (\w+)\)$/.exec(text)!;
      await requireSeries(selector, [label]);
    }
    for (const { type, title, targets: queries = [] } of DASHBOARD.panels) {
      assert.equal(queries.length === 0, type === "row", title);
      for (const { expr, legendFormat } of queries) await checkQuery(expr, legendFormat);
    }
  });

  test("prometheus: promtool finds no problem in the metrics of a node", async () => {
    const options = {
      ca: readFileSync(certificates.ca),
      headers: { authorization: `Bearer ${token}` },
    };
    const [response] = await once(get(`https://${targets[0]}/metrics`, options), "response");
    const input = await readText(response as IncomingMessage);
    assert.match(input, /^gramme_ready 1$/m);
    const result = spawnSync(promtool.path, ["check", "metrics"], { input, encoding: "utf8" });
    assert.equal(result.status, 0, result.stderr);
  });

  test("prometheus: one dead node raises its alerts, and two raise the quorum alert", async () => {
    // The test certificates are valid for one day.
    const expected = ["NodeDown", "PeerUnreachable", "HintsNotDelivered", "CertificateExpiresSoon"];
    for (const name of expected) await requireSeries(`ALERTS{alertname="Gramme${name}"}`);
    assert.deepEqual(await query("gramme_partitions_without_quorum > 0"), []);
    await nodes[1]!.stop("SIGKILL");
    await requireSeries(`ALERTS{alertname="GrammeQuorumLost", instance="${targets[0]}"}`);
    await assert.rejects(store!.get("0"));
    await requireSeries('ALERTS{alertname="GrammeRequestsFailing"}');
  });
});
