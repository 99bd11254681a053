/**
 * Prevents a node without TLS from being exposed by accident. Plain TCP is fine on a loopback
 * address; elsewhere, any host on the network could read, write, and impersonate a node.
 */
import { parseAddress } from "../../net/tcp/address.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import { SettingsError } from "./settings-error.ts";
import type { TlsSettings } from "./tls-settings.ts";

interface ExposureSettings {
  readonly listen: string;
  readonly tls?: TlsSettings;
  readonly allowInsecure?: boolean;
}

/**
 * Throws a SettingsError for plain TCP on a non-loopback address, unless `allowInsecure` is set.
 */
export function rejectInsecureListen({ listen, tls, allowInsecure }: ExposureSettings): void {
  const address = parseAddress(listen);
  const isSecure = tls !== undefined && tls.optional !== true;
  if (allowInsecure === true || isSecure) return;
  if ("problem" in address || isLoopback(address.host)) return;
  const problem = "without TLS, any host that can connect could read and write all data";
  const remedy =
    "enable TLS (docs/reference/security.md), or on a trusted network set " +
    "--allow-insecure (allowInsecure)";
  throw new SettingsError("listen", listen, problem, remedy);
}
