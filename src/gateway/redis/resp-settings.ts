/**
 * Settings of the Redis gateway: its listen address and authentication. Clients send a token as the
 * password.
 */
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import {
  resolveGatewayConfig,
  type GatewayOptions,
  type GatewayConfig,
  type GatewaySettings,
} from "../backend/gateway-settings.ts";

/** Settings of the Redis gateway. See docs/reference/redis.md. */
export interface RespSettings extends GatewaySettings {
  /**
   * Serves Redis Cluster clients. Each node then lists only the keys that it coordinates, and only
   * database 0 is available.
   */
  readonly isCluster?: boolean;
  /**
   * With `isCluster`, the only "host:port" that clients can reach, such as a load balancer. The
   * node then reports one shard with all slots at that address, and never redirects.
   */
  readonly published?: string | undefined;
}

export interface RespConfig extends GatewayConfig {
  readonly isCluster: boolean;
  readonly published: Address | undefined;
}

/** Validates the settings and applies defaults. Throws a `SettingsError` if they are invalid. */
export function resolveRespConfig(
  { isCluster = false, published, ...settings }: RespSettings,
  options: GatewayOptions<object> = {},
): RespConfig {
  const config = resolveGatewayConfig("redis", settings, options);
  if (published === undefined) return { ...config, isCluster, published };
  const address = parseAddress(published);
  if (isCluster && "host" in address && address.port > 0) {
    return { ...config, isCluster, published: address };
  }
  const problem = "needs a Redis Cluster listener and an address with a port other than 0";
  const remedy = "set it to the address that the clients dial, such as redis.example.com:7379";
  throw new SettingsError("redis.clusterPublished", published, problem, remedy);
}
