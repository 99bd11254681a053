/** Loads the TLS credentials of a node and checks that its certificate names this node. */
import type { TransportSecurity } from "../../net/tcp/security.ts";
import { identitiesOf, identityUri } from "../../net/tls/certificate-identity.ts";
import { CredentialsError, type CredentialsListener } from "../../net/tls/credentials.ts";
import { TlsSecurity } from "../../net/tls/tls-security.ts";
import { SettingsError } from "../config/settings-error.ts";
import { type TlsSettings, CERTS_HINT, loadCredentials } from "../config/tls-settings.ts";
import type { NodeEvent } from "../runtime/events.ts";

interface SecuritySettings {
  readonly id: string;
  readonly clusterId: string;
  readonly tls: TlsSettings | undefined;
}

/** Returns undefined without TLS. Throws a SettingsError if the files are unusable. */
export function createSecurity(
  { id, clusterId, tls }: SecuritySettings,
  emit: (event: NodeEvent) => void,
): TransportSecurity | undefined {
  if (tls === undefined) return undefined;
  const { cert, key, ca, ...rules } = tls;
  const onChange: CredentialsListener = (change) => {
    if (change instanceof CredentialsError) {
      emit({ kind: "certificate-rejected", problem: change.message });
    } else {
      emit({
        kind: "certificate-reloaded",
        path: cert,
        expiresAt: change.certificate?.validTo ?? "",
      });
    }
  };
  const credentials = loadCredentials({ cert, key, ca }, onChange);
  const needed = identityUri({ cluster: clusterId, role: "node", name: id });
  const { certificate } = credentials.current;
  const holders = certificate === undefined ? [] : identitiesOf(certificate).map(identityUri);
  if (!holders.includes(needed)) {
    const found =
      holders.length === 0 ? "contains no Gramme identity" : `is for ${holders.join(", ")}`;
    throw new SettingsError(
      "tls.cert",
      cert,
      `the certificate ${found}, but this node is ${needed}`,
      CERTS_HINT,
    );
  }
  return new TlsSecurity(credentials, rules);
}
