/**
 * Where a door for other protocols is, who may come in, and whether what is said there is secret.
 *
 * Who can reach a database that asks nobody owns what is in it. So a door without tokens is open to
 * this machine alone, and to others only when an operator says so.
 */
import * as v from "valibot";
import { Authenticator } from "../auth/authenticator.ts";
import { TokenFile, TokenFileError } from "../auth/token-file.ts";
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

export interface GatewaySettings {
  /** As host:port; port 0 takes any free one. */
  readonly listen: string;
  /** A file of `gramme tokens`: who comes shows one, and may do what that allows. */
  readonly tokens?: string;
  /** Without tokens: others than this machine may come in, all of them. */
  readonly allowAnonymous?: boolean;
  /** Speaks TLS, with this certificate. Nobody is asked for his. */
  readonly tls?: Required<TlsFiles>;
}

/** What whoever opens a door may change, and hear of it. */
export interface GatewayOptions<Limits> {
  readonly limits?: Partial<Limits>;
  /** What nobody foresaw; whoever asked was told no more than that. */
  readonly onBug?: (error: unknown) => void;
  /** The file of tokens has changed and cannot be used: what it said before still holds. */
  readonly onTokenReloadError?: (problem: string) => void;
}

/** What a door goes by. */
export interface GatewayConfig {
  readonly address: Address;
  readonly authenticator: Authenticator;
  /** Nothing for plain TCP. */
  readonly credentials: Credentials | undefined;
  /** It asks nobody, and is for this machine alone. */
  readonly isLocal: boolean;
}

const GATEWAY = section<GatewaySettings>({
  listen: ADDRESS,
  tokens: v.optional(text("the path of a token file")),
  allowAnonymous: v.optional(BOOLEAN),
  tls: v.optional(section(TLS_FILE_ENTRIES)),
});

/** Throws a SettingsError for what cannot be, or for an address that strangers could reach. */
export function resolveGatewayConfig(
  name: "http" | "grpc" | "redis",
  settings: GatewaySettings,
  { onTokenReloadError }: GatewayOptions<object>,
): GatewayConfig {
  const { listen, tokens, allowAnonymous = false, tls } = validate(GATEWAY, settings, name);
  const address = validateAddress(name, listen);
  const isLocal = !allowAnonymous && tokens === undefined;
  if (isLocal && !isLoopback(address.host)) {
    const problem = "without tokens, any host that can connect could read and write all data";
    const hint = `set --tokens, listen on 127.0.0.1, or set --${name}-allow-anonymous`;
    throw new SettingsError(name, listen, problem, hint);
  }
  const authenticator = new Authenticator(
    tokens === undefined ? undefined : openTokenFile(tokens, onTokenReloadError),
  );
  return { address, authenticator, credentials: tls && loadCredentials(tls), isLocal };
}

function openTokenFile(
  path: string,
  onReloadError: GatewayOptions<object>["onTokenReloadError"],
): TokenFile {
  try {
    return new TokenFile(path, onReloadError);
  } catch (error) {
    if (!(error instanceof TokenFileError)) throw error;
    throw new SettingsError("tokens", path, error.message, "gramme tokens create makes one");
  }
}

/** The certificate of a node for its other doors. Those stay plain while a cluster goes over. */
export function gatewayTls(tls: TlsSettings | undefined): Pick<GatewaySettings, "tls"> {
  if (tls === undefined || tls.optional === true) return {};
  const { cert, key, ca } = tls;
  return { tls: { cert, key, ca } };
}
