/** Real processes that act as the pods of a StatefulSet, with TLS. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store, text } from "gramme/client";
import { nodeOf } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { Certificates } from "../../support/certificates.ts";
import { RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import type { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { at } from "../../support/ports.ts";

export const PODS = 5;
const WITHIN_MS = 60_000;
export const INITIAL: readonly string[] = ["db-0", "db-1", "db-2"];

interface LayoutDocument {
  readonly nodes: readonly { readonly id: string }[];
  readonly epoch: number;
}

export class StatefulSet {
  readonly #root: string = mkdtempSync(join(tmpdir(), "gramme-statefulset-"));
  readonly #certificates: Certificates = new Certificates();
  readonly #pods: Map<number, RunningProcess> = new Map();
  readonly #api: FakeKubernetes;
  /** The native addresses of all pods, followed by their HTTP addresses. */
  readonly #addresses: readonly string[];

  readonly #processes: number;

  constructor(api: FakeKubernetes, ports: readonly number[], processes = 1) {
    this.#processes = processes;
    this.#api = api;
    this.#addresses = ports.map(at);
  }

  start(ordinal: number): RunningProcess {
    const { cert, key, ca } = this.#certificates.make("node", `db-${ordinal}`);
    const args = [
      ["start", "--id", `db-${ordinal}`, "--listen", this.#addresses[ordinal]!],
      ["--http", this.#addresses[PODS + ordinal]!, "--data-dir", this.volume(ordinal)],
      ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca, ...SMALL_RESERVE, ...SMALL_RING],
      ["--bootstrap-expect", "3", "--seeds", this.#addresses.slice(0, PODS).join(",")],
      ["--processes", `${this.#processes}`],
      ["--statefulset", "db", "--service-account-dir", this.#api.serviceAccountDir],
    ];
    const pod = RunningProcess.watch(args.flat(), this.#api.env);
    this.#pods.set(ordinal, pod);
    return pod;
  }

  pod(ordinal: number): RunningProcess {
    return this.#pods.get(ordinal)!;
  }

  volume(ordinal: number): string {
    return join(this.#root, `db-${ordinal}`);
  }

  connect(): Promise<Store> {
    return connect(this.#addresses.slice(0, 3), { tls: this.#certificates.make("client", "app") });
  }

  get(ordinal: number, path: string): Promise<{ status: number; body: string }> {
    const url = `https://${this.#addresses[PODS + ordinal]}${path}`;
    return new Promise((resolve, reject) => {
      get(url, { ca: readFileSync(this.#certificates.ca) }, (response) => {
        let body = "";
        response.on("data", (chunk) => (body += chunk));
        response.on("end", () => resolve({ status: response.statusCode!, body }));
      }).on("error", reject);
    });
  }

  /** Waits until the cluster has exactly these members, and their pods are ready. */
  async expectMembers(ids: readonly string[]): Promise<void> {
    const check = async (): Promise<void> => {
      const { nodes } = JSON.parse((await this.get(0, "/v1/layout")).body) as LayoutDocument;
      assert.deepEqual(
        nodes.map(({ id }) => id),
        ids,
      );
      for (const [ordinal, id] of ids.entries()) {
        assert.equal((await this.get(ordinal, "/readyz")).status, 200);
        assert.equal(
          nodeOf((JSON.parse((await this.get(ordinal, "/v1/status")).body) as NodeStatus).id),
          id,
        );
      }
      // This fails while a layout change is in progress.
      assert.equal((await this.get(0, "/v1/safe-to-stop")).status, 200);
    };
    await eventually(`the members are ${ids.join(" ")}`, check, WITHIN_MS);
  }

  async expectAliveButUnready(ordinal: number): Promise<void> {
    assert.equal((await this.get(ordinal, "/healthz")).status, 200);
    assert.equal((await this.get(ordinal, "/readyz")).status, 503);
  }

  async end(): Promise<void> {
    await Promise.all([...this.#pods.values()].map((pod) => pod.stop("SIGKILL")));
    rmSync(this.#root, { recursive: true, force: true });
    this.#certificates.remove();
  }
}

/** Writes new keys and reads earlier ones. The result lists all failures. */
export function startLoad(
  store: Store,
): () => Promise<{ keys: number; failures: readonly unknown[] }> {
  const bucket = store.bucket("load", text);
  const failures: unknown[] = [];
  const state = { keys: 0, isRunning: true };
  const done = (async () => {
    for (; state.isRunning; await sleep(40)) {
      try {
        await bucket.put(`k${state.keys}`, `v${state.keys}`);
        const earlier = Math.floor(Math.random() * ++state.keys);
        assert.equal(await bucket.get(`k${earlier}`), `v${earlier}`);
      } catch (error) {
        failures.push(error);
      }
    }
  })();
  return async () => {
    state.isRunning = false;
    await done;
    await store.close();
    return { keys: state.keys, failures };
  };
}
