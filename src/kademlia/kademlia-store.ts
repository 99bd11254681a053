/** The store that `connectKademlia` returns: a client that finds the nodes of a key by lookups. */
import { Buckets } from "../client/api/buckets.ts";
import { DEFAULT_BUCKET } from "../core/model/buckets/catalogue.ts";
import { connectFailure, checkAddresses } from "../client/connect.ts";
import { ConnectError } from "../client/remote/connect-error.ts";
import { clientSocketEnv } from "../client/remote/remote-client.ts";
import {
  checkRemoteOptions,
  checkToken,
  DEFAULT_REMOTE_OPTIONS,
  type RemoteOptions,
} from "../client/remote/remote-options.ts";
import { invalidOption } from "../client/request/call-options.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { toFullKey, type UserKey } from "../client/request/user-key.ts";
import { sharedBits } from "../core/kademlia/distance.ts";
import { RECORD_BYTES_MAX } from "../core/kademlia/messages.ts";
import { DEFAULT_OVERLAY } from "../core/kademlia/overlay-config.ts";
import { overlayIdOfPartition, overlayIdOfRecord } from "../core/kademlia/overlay-id.ts";
import { parseAddress } from "../net/tcp/address.ts";
import { NO_OVERLAY, OverlayHost } from "../server/transport/overlay-host.ts";
import { BucketChecks } from "./bucket-checks.ts";
import { CLOSEST_NODES, RoutedClient } from "./routed-client.ts";

/** Options for {@link connectKademlia}. They mean the same as those of `connect`. */
export type KademliaOptions = Partial<Omit<RemoteOptions, "region" | "token">> & {
  readonly token?: string | undefined;
};

/** The result of {@link KademliaStore.lookup}. */
export interface KeyLookup {
  /** The partition of the key. The lookup searches for its position. */
  readonly partition: number;
  /** The nodes that were queried, in that order. */
  readonly queries: readonly {
    readonly node: string;
    readonly address: string;
    /** 1 for a node that the client knew, 2 for a node that one of those has named, and so on. */
    readonly hop: number;
    /** The number of leading bits that the node's overlay id shares with the position. */
    readonly sharedBits: number;
    readonly hasResponded: boolean;
  }[];
  /** The closest nodes that responded, closest first. */
  readonly closest: readonly string[];
}

/**
 * A client of a Kademlia cluster that holds no layout. It has the calls for keys, collections and
 * transactions. Scans, indexes, change feeds and `configure` need `connect`.
 */
export class KademliaStore extends Buckets {
  readonly #overlay: OverlayHost;
  readonly #client: RoutedClient;

  /** Use {@link connectKademlia}. */
  static async connect(seeds: readonly string[], options: KademliaOptions): Promise<KademliaStore> {
    checkAddresses(seeds);
    checkRemoteOptions(options);
    if ("region" in options) throw invalidOption("region", "omitted in a lookup", options.region);
    if (options.token !== undefined) checkToken(options.token);
    for (const address of seeds) {
      const parsed = parseAddress(address);
      if (!("problem" in parsed)) continue;
      throw connectFailure(
        new ConnectError("INVALID_ADDRESS", [{ address, reason: parsed.problem }]),
      );
    }
    const limits = { ...DEFAULT_REMOTE_OPTIONS, ...options };
    const socketEnv = await clientSocketEnv(options);
    const config = { ...DEFAULT_OVERLAY, rpcTimeoutMs: limits.connectTimeoutMs };
    const { clusterId } = limits;
    const overlay = new OverlayHost({
      self: undefined,
      seeds: () => seeds,
      config,
      socketEnv,
      clusterId,
    });
    if (!(await overlay.pingSeeds())) {
      overlay.close();
      throw connectErrorOf(overlay);
    }
    return new KademliaStore(overlay, new RoutedClient(overlay, socketEnv, limits));
  }

  private constructor(overlay: OverlayHost, client: RoutedClient) {
    const checks = new BucketChecks(client);
    super(client, (key) => client.ownersOf(key), { confirm: checks.confirm });
    this.#overlay = overlay;
    this.#client = client;
  }

  /** Looks up the nodes closest to a key, and returns the steps of the lookup. */
  async lookup(key: UserKey, bucket: string = DEFAULT_BUCKET): Promise<KeyLookup> {
    this.assertOpen();
    const partition = this.#client.partitioner.of(toFullKey(bucket, key));
    const target = overlayIdOfPartition(partition, this.#client.partitioner.count);
    const { closest, queried } = await this.#client.findRoute(partition);
    if (closest.length === 0) throw this.#failure("no node responded to the lookup");
    const queries = queried.map(({ contact: { id, node, address }, hop, state }) => {
      return {
        node,
        address,
        hop,
        sharedBits: sharedBits(target, id),
        hasResponded: state === "responded",
      };
    });
    return { partition, queries, closest: closest.map(({ node }) => node) };
  }

  /**
   * Kademlia's `STORE`: sends an overlay record to the k nodes closest to its key, and returns how
   * many have stored it. A record is only in memory and expires, by default after 24 hours. Use
   * `put` for data that must last.
   */
  async store(key: string, value: Uint8Array): Promise<number> {
    this.assertOpen();
    if (typeof key !== "string") throw invalidOption("the key", "a string", key);
    if (!(value instanceof Uint8Array)) throw invalidOption("the value", "a Uint8Array", value);
    if (value.length > RECORD_BYTES_MAX) {
      const problem = `the value has ${value.length} bytes, but the limit is ${RECORD_BYTES_MAX}`;
      const remedy = "Store it in a bucket with put";
      throw new GrammeError("VALUE_TOO_LARGE", problem, { remedy });
    }
    this.#overlay.lastFailure = undefined;
    const stored = await this.#overlay.store(
      overlayIdOfRecord(key),
      Buffer.from(value).toString("base64"),
    );
    if (stored > 0) return stored;
    if (this.#overlay.lastFailure !== undefined) {
      throw this.#failure("no node confirmed the record");
    }
    const remedy = "Wait until records expire, or raise overlay.recordsMax";
    const problem = "the closest nodes have no room for the record";
    throw new GrammeError("OVERLOADED", problem, { remedy });
  }

  /** Kademlia's `FIND_VALUE`: returns the newest overlay record of a key on the closest nodes. */
  async findValue(key: string): Promise<Uint8Array | undefined> {
    this.assertOpen();
    if (typeof key !== "string") throw invalidOption("the key", "a string", key);
    const request = { kind: "find-value", target: overlayIdOfRecord(key) } as const;
    const { closest, record } = await this.#overlay.lookup(request, CLOSEST_NODES);
    if (closest.length === 0) throw this.#failure("no node responded to the lookup");
    return record && new Uint8Array(Buffer.from(record.value, "base64"));
  }

  #failure(problem: string): GrammeError {
    const { address, reason, code } = this.#overlay.lastFailure ?? {};
    if (code === "FORBIDDEN" || code === "OVERLOADED") return new GrammeError(code, reason!);
    const detail = address === undefined ? problem : `${problem} (${address}: ${reason!})`;
    const remedy = "Check that the nodes are running, and retry";
    return new GrammeError("UNAVAILABLE", detail, { remedy, retryable: true });
  }
}

function connectErrorOf({ lastFailure }: OverlayHost): GrammeError {
  const { code = "UNAVAILABLE", ...attempt } = lastFailure ?? {
    address: "the seeds",
    reason: "no response",
  };
  if (code !== NO_OVERLAY) return connectFailure(new ConnectError(code, [attempt]));
  const remedy = "Start the nodes with --kademlia, or use a client that fetches the layout";
  return new GrammeError("OPEN_FAILED", `${attempt.address}: ${attempt.reason}`, { remedy });
}
