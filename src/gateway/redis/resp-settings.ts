/** Where Redis clients are served, and who may come in: a token is said as the password. */
import {
  resolveGatewayConfig,
  type GatewayOptions,
  type GatewayConfig,
  type GatewaySettings,
} from "../backend/gateway-settings.ts";

export interface RespSettings extends GatewaySettings {
  /** For clients that know slots: each member shows its own part of the keys, in database 0. */
  readonly isCluster?: boolean;
}

export interface RespConfig extends GatewayConfig {
  readonly isCluster: boolean;
}

/** Throws a SettingsError for what cannot be. */
export function resolveRespConfig(
  { isCluster = false, ...backend }: RespSettings,
  options: GatewayOptions<object> = {},
): RespConfig {
  return { ...resolveGatewayConfig("redis", backend, options), isCluster };
}
