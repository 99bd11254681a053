/**
 * An open overlay, as a program has it: the buckets of every store, with what an overlay promises
 * of them (docs/internals/kademlia.md).
 */
import { Buckets } from "../client/api/buckets.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { CLUSTER_ID_DEFAULT } from "../server/config/node-settings.ts";
import type { OverlayHost, OverlayStatus } from "./overlay-host.ts";
import { RoutedClient } from "./routed-client.ts";

export class OverlayStore extends Buckets {
  readonly #host: OverlayHost;

  constructor(host: OverlayHost) {
    super(host, (key) => host.closestTo(key));
    this.#host = host;
  }

  /**
   * A cluster whose members say here who owns what, by the id that they share. Of this store only
   * what is stored can be reached: it knows no layout. Rejects with OPEN_FAILED when no member has
   * said anything.
   */
  async cluster(clusterId: string = CLUSTER_ID_DEFAULT): Promise<Buckets> {
    this.assertOpen();
    const client = await RoutedClient.find(this.#host, clusterId);
    if (client !== undefined) return new Buckets(client, (key) => client.ownersOf(key));
    const hint = "Check the id, and that its members were started with this overlay";
    const problem = `no member of the cluster ${clusterId} has said in this overlay where it is`;
    throw new GrammeError("OPEN_FAILED", problem, { hint, retryable: true });
  }

  /** Of this process: nobody knows how the others are. */
  status(): OverlayStatus {
    this.assertOpen();
    return this.#host.status();
  }
}
