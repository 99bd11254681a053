/** What a request has before it: the node, as whoever asks may use it, and what was counted. */
import type { Pass } from "../auth/gate.ts";
import type { Bucket } from "../../client/api/bucket.ts";
import type { Backstage, ServedNode, WireMode } from "../backend/backstage.ts";
import type { Readiness } from "../backend/readiness.ts";
import type { NodeMetrics } from "../../server/telemetry/node-metrics.ts";

export class Visit {
  readonly #backstage: Backstage;
  readonly #metrics: NodeMetrics;
  readonly #pass: Pass;

  constructor(backstage: Backstage, metrics: NodeMetrics, pass: Pass) {
    this.#backstage = backstage;
    this.#metrics = metrics;
    this.#pass = pass;
  }

  get readiness(): Readiness {
    return this.#backstage.readiness;
  }

  get node(): ServedNode {
    return this.#backstage.node;
  }

  bucket(name: string, mode: WireMode): Bucket<Uint8Array> {
    return this.#backstage.bucket(name, mode, this.#pass);
  }

  metrics(): string {
    const node = this.#backstage.running;
    if (node === undefined) return this.#metrics.text(undefined);
    const hints = node.host.hints({ kind: "list" });
    return this.#metrics.text({ status: node.status(), hints, traffic: node.traffic });
  }
}
