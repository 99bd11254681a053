/**
 * Checks and declares the buckets of a Kademlia client, which has no catalogue to consult. It does
 * so once for each bucket and each set of options.
 */
import { CatalogueClient } from "../client/api/catalogue-client.ts";
import {
  type Confirm,
  confirmInCatalogue,
  otherKind,
  type StatedSettings,
} from "../client/api/buckets/declaration.ts";
import { sendRequest } from "../client/api/key-request.ts";
import { RemoteClient } from "../client/remote/remote-client.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { toFullKey } from "../client/request/user-key.ts";
import { retryBudget } from "../core/retry/retries.ts";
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
    if (this.#confirmed.has(id)) return;
    if (stated.kind === "dynamo" || stated.group !== undefined) await this.#declare(bucket, stated);
    else if (await this.#isDynamo(bucket)) throw otherKind(bucket, stated);
    if (this.#confirmed.size >= CONFIRMED_MAX) this.#confirmed.clear();
    this.#confirmed.add(id);
  };

  /** Only a Dynamo bucket serves a read with a consistency level. */
  async #isDynamo(bucket: string): Promise<boolean> {
    const scope = { backend: this.#client, retryBudget: retryBudget(), isClosed: false };
    const ref = { scope, key: toFullKey(bucket, "any") };
    try {
      return await sendRequest(ref, { operation: "get" }, { r: 1 }, () => true);
    } catch (error) {
      // A temporary failure says nothing about the kind.
      if (!GrammeError.is(error) || error.retryable) throw error;
      return error.code === "WRONG_TYPE";
    }
  }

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
      await confirmInCatalogue(remote, new CatalogueClient(remote), bucket, stated);
    } finally {
      await remote.close();
    }
    const known = client.catalogue.with(bucket, { kind: stated.kind });
    if (!("problem" in known)) client.catalogue = known;
  }
}
