/**
 * The identity in a certificate, encoded as a URI among its subject alternative names:
 *
 *     gramme:shop/node/n0        node n0 of cluster shop
 *     gramme:shop/client/app     the client named app
 *
 * Nodes are authenticated by this identity and not by address, because addresses change. Host names
 * in the certificate are for other clients, such as browsers.
 */
import type { X509Certificate } from "node:crypto";

export type CertificateRole = "node" | "client";

export interface CertificateIdentity {
  readonly cluster: string;
  readonly role: CertificateRole;
  readonly name: string;
}

const IDENTITY_PATTERN = /^gramme:([A-Za-z0-9._-]{1,64})\/(node|client)\/([A-Za-z0-9._-]{1,64})$/;
const URI = "URI:";

export function identityUri({ cluster, role, name }: CertificateIdentity): string {
  return `gramme:${cluster}/${role}/${name}`;
}

/** Returns all identities of a certificate, which may have several. */
export function identitiesOf(certificate: X509Certificate): readonly CertificateIdentity[] {
  return subjectAltNames(certificate).flatMap((name) => {
    const match = name.startsWith(URI) ? IDENTITY_PATTERN.exec(name.slice(URI.length)) : null;
    if (match === null) return [];
    const [, cluster = "", role = "", subject = ""] = match;
    return [{ cluster, role: role as CertificateRole, name: subject }];
  });
}

/**
 * Returns the names in OpenSSL's format: `URI:gramme:shop/node/n0`, `DNS:db0`, `IP
 * Address:10.0.0.5`.
 */
export function subjectAltNames({ subjectAltName = "" }: X509Certificate): readonly string[] {
  // A name that contains a comma is quoted and could be mistaken for several. Gramme issues none.
  return subjectAltName === "" || subjectAltName.includes('"') ? [] : subjectAltName.split(", ");
}
