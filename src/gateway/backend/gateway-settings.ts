/**
 * Settings shared by the HTTP, gRPC and Redis gateways: address, authentication and TLS.
 *
 * Without authentication, any client that can connect controls all data. A gateway without tokens
 * therefore listens only on loopback, unless the operator allows anonymous access.
 */
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import * as v from "valibot";
import type { TokenFileListener } from "../../net/auth/token-file.ts";
import { Authenticator } from "../auth/authenticator.ts";
import { validateAddress } from "../../server/config/member-settings.ts";
import { section, validate } from "../../server/config/setting.ts";
import { SettingsError } from "../../server/config/settings-error.ts";
import {
  loadCredentials,
  TLS_FILE_ENTRIES,
  type TlsSettings,
} from "../../server/config/tls-settings.ts";
import { ADDRESS, BOOLEAN, text } from "../../server/config/value-schemas.ts";
import type { Address } from "../../net/tcp/address.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { Credentials, TlsFiles } from "../../net/tls/credentials.ts";
import { openTokenFile } from "../../server/config/access-settings.ts";

/** The listener and access settings that the HTTP, gRPC and Redis gateways share. */
export interface GatewaySettings {
  /** The address to listen on, as host:port. Port 0 picks a free port. */
  readonly listen: string;
  /** Path of a token file written by `gramme tokens`. Clients must send one of its tokens. */
  readonly tokens?: string;
  /** Allows a non-loopback address without `tokens`. Every client then has full access. */
  readonly allowAnonymous?: boolean;
  /**
   * Enables TLS with this certificate. Client certificates are not requested. With `optional`, the
   * same port also accepts plain TCP.
   */
  readonly tls?: Required<TlsFiles> & { readonly optional?: boolean };
}

/** The settings of the HTTP gateway. */
export interface HttpSettings extends GatewaySettings {
  /** The origins whose web pages may call the gateway (CORS), such as `https://shop.example`. */
  readonly corsOrigins?: readonly string[] | undefined;
}

/** Limit overrides and callbacks for a gateway. */
export interface GatewayOptions<Limits> {
  readonly limits?: Partial<Limits>;
  /** Called with an unexpected exception. The client receives only a generic internal error. */
  readonly onBug?: (error: unknown) => void;
  /** Receives failed logins, refusals, and the failure to reload the token file. */
  readonly onEvent?: TokenFileListener;
}

/** Validated gateway settings, with the token file and certificates loaded. */
export interface GatewayConfig {
  readonly address: Address;
  readonly authenticator: Authenticator;
  /** Undefined for plain TCP. */
  readonly credentials: Credentials | undefined;
  /** True if the gateway also accepts plain TCP although it has a certificate. */
  readonly isTlsOptional: boolean;
  /** True if the gateway has no authentication and serves only this machine. */
  readonly isLocal: boolean;
}

const GATEWAY = section<GatewaySettings>({
  listen: ADDRESS,
  tokens: v.optional(text("the path of a token file")),
  allowAnonymous: v.optional(BOOLEAN),
  tls: v.optional(
    section<NonNullable<GatewaySettings["tls"]>>({
      ...TLS_FILE_ENTRIES,
      optional: v.optional(BOOLEAN),
    }),
  ),
});

/**
 * Throws SettingsError for an invalid setting, or for a non-loopback address without `tokens` or
 * `allowAnonymous`.
 */
export function resolveGatewayConfig(
  name: "http" | "grpc" | "redis",
  settings: GatewaySettings,
  { onEvent }: GatewayOptions<object>,
): GatewayConfig {
  const { listen, tokens, allowAnonymous = false, tls } = validate(GATEWAY, settings, name);
  const address = validateAddress(name, listen);
  const isLocal = !allowAnonymous && tokens === undefined;
  if (isLocal) requireLoopback(name, listen);
  const authenticator = new Authenticator(
    tokens === undefined
      ? undefined
      : openTokenFile(tokens, (event) => {
          // The node itself reports a successful reload, once for all ports.
          if (event.kind !== "reloaded") onEvent?.(event);
        }),
  );
  const credentials = tls && loadCredentials(tls);
  return { address, authenticator, credentials, isTlsOptional: tls?.optional === true, isLocal };
}

/** Throws SettingsError if a gateway without authentication would accept other machines. */
export function requireLoopback(name: "http" | "grpc" | "redis", listen: string): void {
  if (isLoopback(validateAddress(name, listen).host)) return;
  const problem = "without tokens, any host that can connect could read and write all data";
  const remedy = `set --tokens, listen on 127.0.0.1, or set --${name}-allow-anonymous`;
  throw new SettingsError(name, listen, problem, remedy);
}

/** Returns the part of a node's TLS settings that applies to its gateways. */
export function gatewayTls(tls: TlsSettings | undefined): Pick<GatewaySettings, "tls"> {
  if (tls === undefined) return {};
  const { cert, key, ca, optional = false } = tls;
  return { tls: { cert, key, ca, optional } };
}

/** Returns the number of bytes by which `request.valueBytesMax` exceeds its default. */
export function extraBodyBytes(valueBytesMax: number): number {
  return Math.max(0, valueBytesMax - DEFAULT_CONFIG.valueBytesMax);
}
