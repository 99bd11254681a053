/**
 * Generates a cluster's certificate authority and issues X.509 certificates for nodes and clients.
 *
 * Keys use P-256 and signatures use SHA-256, which every TLS library supports. A client certificate
 * is limited to client authentication, so its holder cannot impersonate a server.
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from "node:crypto";
import { isIP } from "node:net";
import { bits, integer, octets, oid, sequence, set, tagged, text, time, TRUE } from "./der.ts";
import { type CertificateIdentity, identityUri } from "./certificate-identity.ts";

/** A certificate and its private key, both in PEM format. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

const OID = {
  commonName: "2.5.4.3",
  organization: "2.5.4.10",
  subjectKeyId: "2.5.29.14",
  keyUsage: "2.5.29.15",
  names: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  authorityKeyId: "2.5.29.35",
  extendedKeyUsage: "2.5.29.37",
  serverAuth: "1.3.6.1.5.5.7.3.1",
  clientAuth: "1.3.6.1.5.5.7.3.2",
  ecdsaWithSha256: "1.2.840.10045.4.3.2",
} as const;
const SIGNATURE = sequence(oid(OID.ecdsaWithSha256));

/** The DER tags of subject alternative name types. */
const NAME = { dns: 0x82, uri: 0x86, ip: 0x87 } as const;
const VERSION_3 = tagged(0xa0, integer(Buffer.from([2])));
const EXTENSIONS = 0xa3;
const KEY_ID = 0x80;
/** Key usage bits: keyCertSign and cRLSign for an authority, digitalSignature for a leaf. */
const USAGE = { authority: bits(Buffer.from([0x06]), 1), leaf: bits(Buffer.from([0x80]), 7) };

const AUTHORITY_NAME = "Gramme authority";
const DAY_MS = 24 * 60 * 60 * 1_000;
/** Certificates are backdated, so that a new one is valid despite clock skew. */
const BACKDATED_MS = 60 * 60 * 1_000;
const SERIAL_BYTES = 16;
const KEY_ID_BYTES = 20;

interface CertificateFields {
  readonly subject: Buffer;
  readonly publicKey: KeyObject;
  readonly expiresAt: Date;
  readonly extensions: readonly Buffer[];
}

/** Generates a self-signed certificate authority for a cluster. */
export function generateAuthority(cluster: string, days: number): KeyPair {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  const subject = nameOf(cluster, AUTHORITY_NAME);
  const content: CertificateFields = {
    subject,
    publicKey,
    expiresAt: new Date(Date.now() + days * DAY_MS),
    extensions: [
      critical(OID.basicConstraints, sequence(TRUE, integer(Buffer.from([0])))),
      critical(OID.keyUsage, USAGE.authority),
      extension(OID.subjectKeyId, octets(keyId(publicKey))),
    ],
  };
  return { cert: signCertificate(content, subject, privateKey), key: pem(privateKey) };
}

/** Returns the cluster ID of an authority from `generateAuthority`, and otherwise undefined. */
export function clusterOf(authority: X509Certificate): string | undefined {
  const match = /^O=(.+)\nCN=(.+)$/.exec(authority.subject);
  return authority.ca && match?.[2] === AUTHORITY_NAME ? match[1] : undefined;
}

/**
 * Issues a certificate for a node or client. `hosts` lists a node's DNS names and IP addresses. The
 * certificate expires no later than its authority.
 */
export function issueCertificate(
  authority: KeyPair,
  identity: CertificateIdentity,
  { hosts, days }: { readonly hosts: readonly string[]; readonly days: number },
): KeyPair {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  const authorityKey = createPrivateKey(authority.key);
  const authorityExpiresAt = new Date(new X509Certificate(authority.cert).validTo).getTime();
  const purposes = identity.role === "node" ? [OID.serverAuth, OID.clientAuth] : [OID.clientAuth];
  const content: CertificateFields = {
    subject: nameOf(identity.cluster, identity.name),
    publicKey,
    expiresAt: new Date(Math.min(Date.now() + days * DAY_MS, authorityExpiresAt)),
    extensions: [
      critical(OID.keyUsage, USAGE.leaf),
      extension(OID.extendedKeyUsage, sequence(...purposes.map(oid))),
      extension(OID.names, sequence(uri(identity), ...hosts.map(hostName))),
      extension(OID.subjectKeyId, octets(keyId(publicKey))),
      extension(OID.authorityKeyId, sequence(tagged(KEY_ID, keyId(createPublicKey(authorityKey))))),
    ],
  };
  const issuer = nameOf(identity.cluster, AUTHORITY_NAME);
  return { cert: signCertificate(content, issuer, authorityKey), key: pem(privateKey) };
}

function signCertificate(content: CertificateFields, issuer: Buffer, key: KeyObject): string {
  const { subject, publicKey, expiresAt, extensions } = content;
  const body = sequence(
    VERSION_3,
    integer(serialNumber()),
    SIGNATURE,
    issuer,
    sequence(time(new Date(Date.now() - BACKDATED_MS)), time(expiresAt)),
    subject,
    publicKey.export({ type: "spki", format: "der" }),
    tagged(EXTENSIONS, sequence(...extensions)),
  );
  const certificate = sequence(body, SIGNATURE, bits(sign("sha256", body, key)));
  return new X509Certificate(certificate).toString();
}

function nameOf(organization: string, name: string): Buffer {
  const part = (type: string, value: string): Buffer => set(sequence(oid(type), text(value)));
  return sequence(part(OID.organization, organization), part(OID.commonName, name));
}

function extension(type: string, content: Buffer): Buffer {
  return sequence(oid(type), octets(content));
}

/** A verifier that does not recognize a critical extension must reject the certificate. */
function critical(type: string, content: Buffer): Buffer {
  return sequence(oid(type), TRUE, octets(content));
}

/** Returns a random serial number that is positive and has no leading zero byte. */
function serialNumber(): Buffer {
  const serial = randomBytes(SERIAL_BYTES);
  serial[0] = (serial[0]! & 0x7f) | 0x40;
  return serial;
}

function keyId(key: KeyObject): Buffer {
  const hash = createHash("sha256").update(key.export({ type: "spki", format: "der" }));
  return hash.digest().subarray(0, KEY_ID_BYTES);
}

function pem(key: KeyObject): string {
  return key.export({ type: "pkcs8", format: "pem" }).toString();
}

function uri(identity: CertificateIdentity): Buffer {
  return tagged(NAME.uri, Buffer.from(identityUri(identity)));
}

function hostName(host: string): Buffer {
  return isIP(host) === 0
    ? tagged(NAME.dns, Buffer.from(host))
    : tagged(NAME.ip, Buffer.from(isIP(host) === 4 ? host.split(".").map(Number) : ipv6(host)));
}

function ipv6(address: string): readonly number[] {
  // The URL parser normalizes every IPv6 notation to groups of hexadecimal digits.
  const canonical = new URL(`http://[${address}]`).hostname.slice(1, -1);
  const [before = [], after = []] = canonical
    .split("::")
    .map((part) => part.split(":").filter((group) => group !== ""));
  const zeros = Array.from({ length: 8 - before.length - after.length }, () => "0");
  return [...before, ...zeros, ...after].flatMap((group) => {
    const value = Number.parseInt(group, 16);
    return [value >> 8, value & 0xff];
  });
}
