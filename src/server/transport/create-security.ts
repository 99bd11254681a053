/** Loads the credentials of a node: its certificate, its cluster key and the tokens of clients. */
import { scryptSync } from "node:crypto";
import { nodeName } from "../../core/model/node-id.ts";
import type { ConnectionAuth, TransportSecurity } from "../../net/tcp/security.ts";
import { identitiesOf, identityUri } from "../../net/tls/certificate-identity.ts";
import { TlsSecurity } from "../../net/tls/tls-security.ts";
import { SettingsError } from "../config/settings-error.ts";
import { type TlsSettings, CERTS_REMEDY, loadCredentials } from "../config/tls-settings.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { openTokenFile } from "../config/access-settings.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";

interface SecuritySettings {
  readonly id: string;
  readonly clusterId: string;
  readonly tls: TlsSettings | undefined;
}

/** Throws a SettingsError if the token file is unusable. */
export function createAuth(
  { clusterId, secret, tokens }: ResolvedSettings,
  emit: (event: NodeEvent) => void,
): ConnectionAuth {
  // The salt makes this key independent of the one that seals contexts.
  const salt = `gramme peer authentication ${clusterId}`;
  return {
    isNode: true,
    clusterKey: secret === undefined ? undefined : scryptSync(secret, salt, 32),
    tokens: tokens === undefined ? undefined : openTokenFile(tokens, emit),
  };
}

/** Returns undefined without TLS. Throws a SettingsError if the files are unusable. */
export function createSecurity(
  { id, clusterId, tls }: SecuritySettings,
  emit: (event: NodeEvent) => void,
): TransportSecurity | undefined {
  if (tls === undefined) return undefined;
  const { cert, key, ca, ...rules } = tls;
  const credentials = loadCredentials({ cert, key, ca }, emit);
  const needed = identityUri({ cluster: clusterId, role: "node", name: nodeName(id) });
  const { certificate } = credentials.current;
  const holders = certificate === undefined ? [] : identitiesOf(certificate).map(identityUri);
  if (!holders.includes(needed)) {
    const found =
      holders.length === 0 ? "contains no Gramme identity" : `is for ${holders.join(", ")}`;
    throw new SettingsError(
      "tls.cert",
      cert,
      `the certificate ${found}, but this node is ${needed}`,
      CERTS_REMEDY,
    );
  }
  return new TlsSecurity(credentials, rules);
}
