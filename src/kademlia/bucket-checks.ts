/**
 * Declares the buckets of a Kademlia client, which has no layout to consult. It does so once for
 * each bucket and each set of options. The nodes check the kind of every new handle.
 */
import { CatalogueClient } from "../client/api/catalogue-client.ts";
import {
  type Confirm,
  confirmInCatalogue,
  type StatedSettings,
} from "../client/api/buckets/declaration.ts";
import { RemoteClient } from "../client/remote/remote-client.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { toFullKey } from "../client/request/user-key.ts";
import { KeyPages } from "../client/scan/key-pages.ts";
import type { RoutedClient } from "./routed-client.ts";

/** Beyond this number of buckets, all are checked again. */
const CONFIRMED_MAX = 10_000;

export class BucketChecks {
  readonly #client: RoutedClient;
  readonly #confirmed: Set<string> = new Set();

  constructor(client: RoutedClient) {
    this.#client = client;
  }

  readonly confirm: Confirm = async (bucket, stated) => {
    const id = JSON.stringify([bucket, stated]);
    const isDefault = stated.kind === "linearizable" && stated.group === undefined;
    const hasKind = this.#client.catalogue.kindOf(bucket) === stated.kind;
    if (hasKind && (isDefault || this.#confirmed.has(id))) return;
    await this.#declare(bucket, stated);
    if (this.#confirmed.size >= CONFIRMED_MAX) this.#confirmed.clear();
    this.#confirmed.add(id);
  };

  /** A declaration changes the layout, so it uses a short-lived client that fetches the layout. */
  async #declare(bucket: string, stated: StatedSettings): Promise<void> {
    const client = this.#client;
    const { closest } = await client.findRoute(client.partitioner.of(toFullKey(bucket, "any")));
    const addresses = closest.map(({ address }) => address);
    const remote = await RemoteClient.connect(addresses, client.limits).catch((cause: unknown) => {
      const problem = `no node responded to the declaration of bucket ${bucket}`;
      throw new GrammeError("UNAVAILABLE", problem, { retryable: true, cause });
    });
    try {
      await confirmInCatalogue(
        remote,
        new CatalogueClient(remote),
        bucket,
        stated,
        new KeyPages(remote),
      );
    } finally {
      await remote.close();
    }
    client.catalogueEpoch = Math.max(client.catalogueEpoch, remote.layout().epoch);
    const known = client.catalogue.with(bucket, {
      kind: stated.kind === "dynamo" ? "dynamo" : null,
    });
    if (!("problem" in known)) client.catalogue = known;
  }
}
