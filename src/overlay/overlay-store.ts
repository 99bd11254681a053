/**
 * The store that `openOverlay` returns. It has the usual bucket API, with the weaker guarantees of
 * an overlay (docs/internals/kademlia.md).
 */
import { Buckets } from "../client/api/buckets.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { CLUSTER_ID_DEFAULT } from "../server/config/node-settings.ts";
import type { OverlayHost, OverlayStatus } from "./overlay-host.ts";
import { RoutedClient } from "./routed-client.ts";

/** A key-value store backed by a Kademlia overlay. Create one with `openOverlay`. */
export class OverlayStore extends Buckets {
  readonly #host: OverlayHost;

  constructor(host: OverlayHost) {
    super(host, (key) => host.closestTo(key));
    this.#host = host;
  }

  /**
   * Connects to a cluster whose members announce their partitions in this overlay. The result
   * offers only data access, because it holds no layout. Rejects with OPEN_FAILED if no
   * announcement is found.
   *
   * @example
   * ```ts
   * await using overlay = await openOverlay({ seeds: ["127.0.0.1:7500"] });
   * await using shop = await overlay.cluster("gramme");
   * await shop.put("user:1", "alice");
   * ```
   */
  async cluster(clusterId: string = CLUSTER_ID_DEFAULT): Promise<Buckets> {
    this.assertOpen();
    const client = await RoutedClient.find(this.#host, clusterId);
    if (client !== undefined) return new Buckets(client, (key) => client.ownersOf(key));
    const hint =
      "Check the cluster id, and that its members were started with this Kademlia overlay";
    const problem = `no member of cluster ${clusterId} has announced itself in this overlay`;
    throw new GrammeError("OPEN_FAILED", problem, { hint, retryable: true });
  }

  /** Returns the status of the local overlay node only. */
  status(): OverlayStatus {
    this.assertOpen();
    return this.#host.status();
  }
}
