/**
 * Who can reach a node that asks nobody for a certificate. On this machine alone that is how one
 * begins; elsewhere everybody on the way can read, write, and pass for a node.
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

/** Throws a SettingsError, unless somebody has said that it is meant. */
export function rejectInsecureListen({ listen, tls, allowInsecure }: ExposureSettings): void {
  const address = parseAddress(listen);
  const isSecure = tls !== undefined && tls.optional !== true;
  if (allowInsecure === true || isSecure) return;
  if ("problem" in address || isLoopback(address.host)) return;
  const problem = "without TLS, any host that can connect could read and write all data";
  const hint =
    "enable TLS (docs/reference/security.md), or on a trusted network set " +
    "--allow-insecure (allowInsecure)";
  throw new SettingsError("listen", listen, problem, hint);
}
