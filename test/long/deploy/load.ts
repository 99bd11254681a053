/** Controls the load client, and checks and records its results for each scenario. */
import assert from "node:assert/strict";
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { step } from "./command.ts";
import type { LoadCommand, LoadReport } from "./load-client.ts";
import type { Namespace } from "./namespace.ts";

const EXAMPLES_MAX = 10;

export class PodLoad {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #responses: AsyncIterator<string>;
  readonly #rows: string[] = [];
  readonly #problems: string[] = [];

  /** The load starts in an outage, which ends with the first successful request. */
  static async start(namespace: Namespace, image: string, hasTls: boolean): Promise<PodLoad> {
    await namespace.apply(JSON.stringify(loadPod(image, hasTls)));
    await namespace.kubectl("wait", "pod/load", "--for=condition=Ready", "--timeout=5m");
    return new PodLoad(namespace.name);
  }

  private constructor(namespace: string) {
    const source = readFileSync(new URL("./load-client.js", import.meta.url), "utf8");
    const client = ["node", "--input-type=module", "--eval", source];
    const args = [`--namespace=${namespace}`, "exec", "--stdin", "load", "--", ...client];
    this.#child = spawn("kubectl", args, { stdio: ["pipe", "pipe", "inherit"] });
    // `#send` reports a client that has exited.
    this.#child.stdin.on("error", () => {});
    this.#responses = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  /** Excuses failures from the start of `stopAllPods` until the first success after its end. */
  async duringOutage(stopAllPods: () => Promise<unknown>): Promise<void> {
    await this.#send("start-outage");
    await stopAllPods();
    await this.#send("end-outage");
  }

  /** Excuses the requests whose connections break when the pod with this IP address is killed. */
  async expectKill(address: string): Promise<void> {
    await this.#send(`watch ${address}`);
  }

  async describeDns(): Promise<string> {
    return (await this.#send("dns")) as string;
  }

  /** Failed requests do not end the run, so that one run measures every scenario. */
  async scenario(name: string, action: () => Promise<void>): Promise<void> {
    const report = await step(name, async () => {
      await action();
      return (await this.#send("report")) as LoadReport;
    });
    const { requests, acknowledged, excused, failures, lost } = report;
    const cells = [name, requests, acknowledged, failures.length, excused, lost.length];
    this.#rows.push(`| ${cells.join(" | ")} |`);
    const problems = [
      ...(acknowledged === 0 ? ["no write was acknowledged"] : []),
      ...failures.slice(0, EXAMPLES_MAX),
      ...lost.slice(0, EXAMPLES_MAX).map((problem) => `lost: ${problem}`),
    ].map((problem) => `${name}: ${problem}`);
    for (const problem of problems) console.error(problem);
    this.#problems.push(...problems);
  }

  assertNoProblems(): void {
    assert.equal(this.#problems.length, 0, this.#problems.join("\n"));
  }

  /** Prints the results as a Markdown table. */
  stop(): void {
    this.#child.stdin.end();
    console.log("| Scenario | Requests | Acknowledged writes | Failed | Excused | Lost |");
    console.log(["|---|---|---|---|---|---|", ...this.#rows].join("\n"));
  }

  async #send(command: LoadCommand): Promise<unknown> {
    this.#child.stdin.write(`${command}\n`);
    const response = await this.#responses.next();
    if (response.done === true) throw new Error("the load client has exited");
    return JSON.parse(response.value);
  }
}

function loadPod(image: string, hasTls: boolean): object {
  const fromSecret = (variable: string, name: string, key: string): object => {
    return { name: variable, valueFrom: { secretKeyRef: { name, key } } };
  };
  const container = {
    name: "load",
    image,
    command: ["sleep", "86400"],
    // Without a request, busy nodes would starve the client and reduce the load.
    resources: { requests: { cpu: "250m" } },
    env: [
      fromSecret("TOKEN", "gramme-auth", "app-token"),
      ...(hasTls ? [fromSecret("CA", "gramme-ca", "ca.crt")] : []),
    ],
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
  };
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "load" },
    spec: {
      // The namespace may not have its default service account yet.
      serviceAccountName: "gramme",
      automountServiceAccountToken: false,
      terminationGracePeriodSeconds: 0,
      securityContext: { runAsNonRoot: true, seccompProfile: { type: "RuntimeDefault" } },
      containers: [container],
    },
  };
}
