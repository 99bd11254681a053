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
  if (allowInsecure === true || isSecure || "problem" in address || isLoopback(address.host))
    return;
  const problem = "whoever reaches it could read and write everything, and nothing is encrypted";
  const hint =
    "use TLS, as docs/reference/security.md says; or --allow-insecure (allowInsecure) where only friends can reach it";
  throw new SettingsError("listen", listen, problem, hint);
}
