/**
 * Whom a certificate is for, as a URI among its names:
 *
 *     gramme:shop/node/n0        node n0 of cluster shop, and nobody else
 *     gramme:shop/client/app     a client that goes by the name of app
 *
 * Addresses prove nothing here, since they move: a node is who its certificate says, wherever it is
 * met. The host names beside the URI are for those who know nothing of Gramme, like a browser.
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

/** All of them: one certificate may be good for several. */
export function identitiesOf(certificate: X509Certificate): readonly CertificateIdentity[] {
  return subjectAltNames(certificate).flatMap((name) => {
    const match = name.startsWith(URI) ? IDENTITY_PATTERN.exec(name.slice(URI.length)) : null;
    if (match === null) return [];
    const [, cluster = "", role = "", subject = ""] = match;
    return [{ cluster, role: role as CertificateRole, name: subject }];
  });
}

/** As OpenSSL writes them: `URI:gramme:shop/node/n0`, `DNS:db0`, `IP Address:10.0.0.5`. */
export function subjectAltNames({ subjectAltName = "" }: X509Certificate): readonly string[] {
  // A name with a comma in it comes in quotes, and could pass for several. No name of ours has one.
  return subjectAltName === "" || subjectAltName.includes('"') ? [] : subjectAltName.split(", ");
}
