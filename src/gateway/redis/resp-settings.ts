/**
 * Settings of the Redis gateway: its listen address and authentication. Clients send a token as the
 * password.
 */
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
}

export interface RespConfig extends GatewayConfig {
  readonly isCluster: boolean;
}

/** Validates the settings and applies defaults. Throws a `SettingsError` if they are invalid. */
export function resolveRespConfig(
  { isCluster = false, ...settings }: RespSettings,
  options: GatewayOptions<object> = {},
): RespConfig {
  return { ...resolveGatewayConfig("redis", settings, options), isCluster };
}
