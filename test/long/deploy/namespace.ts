/** A temporary namespace that enforces Pod Security `restricted`, for a release named gramme. */
import assert from "node:assert/strict";
import { nodeName } from "#src/core/model/node-id.ts";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { eventually } from "../../support/eventually.ts";
import { printOutput, run } from "./command.ts";

export interface Pod {
  readonly metadata: {
    readonly name: string;
    readonly uid: string;
    readonly deletionTimestamp?: string;
  };
  readonly spec: { readonly containers: readonly { readonly image: string }[] };
  readonly status: {
    readonly containerStatuses?: readonly {
      readonly ready: boolean;
      readonly restartCount: number;
    }[];
  };
}

interface StatefulSet {
  readonly metadata: { readonly generation: number };
  readonly status: {
    readonly observedGeneration?: number;
    readonly availableReplicas?: number;
    readonly updatedReplicas?: number;
  };
}

interface ClusterStatus {
  readonly nodes: readonly { readonly state: string }[];
  readonly cluster: Pick<ClusterView, "change">;
}

export const NODE_PODS = "--selector=app.kubernetes.io/component=node";

const SETTLED_WITHIN_MS = 10 * 60_000;
/** Each poll starts a process, which competes with the nodes on a small machine. */
const POLL_INTERVAL_MS = 2_000;

export class Namespace {
  readonly name: string;

  /** Creates the namespace, prints its state if `use` fails, and deletes it. */
  static async with(name: string, use: (namespace: Namespace) => Promise<void>): Promise<void> {
    const namespace = new Namespace(name);
    const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
    const object = { apiVersion: "v1", kind: "Namespace", metadata: { name, labels } };
    await run("kubectl", ["create", "--filename=-"], { input: JSON.stringify(object) });
    try {
      await use(namespace);
    } catch (error) {
      await namespace.#printState();
      throw error;
    } finally {
      // If a pod still exists, Kubernetes waits half of its grace period before it checks again.
      await printOutput(namespace.kubectl("delete", "statefulsets,pods", "--all", "--timeout=5m"));
      await printOutput(run("kubectl", ["delete", "namespace", name, "--timeout=5m"]));
    }
  }

  private constructor(name: string) {
    this.name = name;
  }

  kubectl(...args: string[]): Promise<string> {
    return run("kubectl", [`--namespace=${this.name}`, ...args]);
  }

  helm(...args: string[]): Promise<string> {
    return run("helm", [`--namespace=${this.name}`, ...args, "--timeout=10m"]);
  }

  async apply(input: string): Promise<void> {
    await run("kubectl", [`--namespace=${this.name}`, "apply", "--filename=-"], { input });
  }

  /** Runs the CLI in the first pod, with the admin token. */
  gramme(...args: string[]): Promise<string> {
    return this.kubectl("exec", "gramme-0", "--container=gramme", "--", "gramme", ...args);
  }

  /** Returns the status of a pod's node, and waits until it responds. */
  nodeStatus(pod: string): Promise<NodeStatus> {
    return poll(`${pod} reports its status`, async () => {
      const json = await this.gramme("status", "--json", "--timeout=10s");
      const { nodes } = JSON.parse(json) as { readonly nodes: readonly NodeStatus[] };
      const node = nodes.find(({ id }) => nodeName(id) === pod);
      assert.ok(node?.state === "running");
      return node;
    });
  }

  async pods(): Promise<readonly Pod[]> {
    const json = await this.kubectl("get", "pods", NODE_PODS, "--output=json");
    return (JSON.parse(json) as { readonly items: readonly Pod[] }).items;
  }

  /** Waits until there are exactly `count` pods, and all are ready and up to date. */
  async #untilReady(count: number): Promise<void> {
    await poll(`${count} pods are ready`, async () => {
      const json = await this.kubectl("get", "statefulset/gramme", "--output=json");
      const { metadata, status } = JSON.parse(json) as StatefulSet;
      assert.equal(status.observedGeneration, metadata.generation);
      assert.deepEqual([status.updatedReplicas, status.availableReplicas], [count, count]);
      // The status of the StatefulSet may not reflect a recent deletion yet.
      const states = (await this.pods()).map((pod) => {
        const isDeleted = pod.metadata.deletionTimestamp !== undefined;
        return !isDeleted && pod.status.containerStatuses?.[0]?.ready;
      });
      assert.deepEqual(states, new Array(count).fill(true));
    });
  }

  /** Waits until `count` ready pods are the only members, and no layout change is in progress. */
  async untilSettled(count: number): Promise<void> {
    await this.#untilReady(count);
    await poll(`the cluster has ${count} members`, async () => {
      const json = await this.gramme("status", "--json", "--timeout=10s");
      const { nodes, cluster } = JSON.parse(json) as ClusterStatus;
      const states = nodes.map(({ state }) => state);
      assert.deepEqual(states, new Array(count).fill("running"));
      assert.equal(cluster.change, null);
    });
  }

  async #printState(): Promise<void> {
    await printOutput(this.kubectl("get", "pods,pvc,jobs", "--output=wide"));
    await printOutput(this.kubectl("get", "events", "--field-selector=type=Warning"));
    const pods = "--selector=app.kubernetes.io/name=gramme";
    const options = ["--all-containers", "--prefix", "--ignore-errors", "--tail=60"];
    await printOutput(this.kubectl("logs", pods, ...options));
  }
}

export function poll<T>(description: string, check: () => Promise<T>): Promise<T> {
  return eventually(description, check, SETTLED_WITHIN_MS, POLL_INTERVAL_MS);
}
