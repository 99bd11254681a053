/**
 * TLS for a client, loaded only where it is asked for: a command that lives for a moment should not
 * wait for what it does not use.
 */
import type { Security } from "../../net/tcp/security.ts";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { GrammeError } from "../request/gramme-error.ts";

/** Rejects with INVALID_ARGUMENT for a file that cannot be used. */
export async function clientSecurity(files: TlsFiles): Promise<Security> {
  const { Credentials, CredentialsError } = await import("../../net/tls/credentials.ts");
  const { TlsSecurity } = await import("../../net/tls/tls-security.ts");
  try {
    return new TlsSecurity(new Credentials(files), {});
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    const hint = "gramme certs client makes one: see docs/security.md";
    const { message } = error;
    throw new GrammeError("INVALID_ARGUMENT", `tls.${error.field}: ${message}`, {
      hint,
      cause: error,
    });
  }
}
