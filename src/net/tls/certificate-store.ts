/**
 * Stores a certificate authority and the certificates that it issued in a directory:
 *
 *     ca.crt                            the trust root; copy it to every node and client
 *     ca.key                            signs certificates; do not distribute it
 *     node-n0.crt      node-n0.key      for node n0
 *     client-app.crt   client-app.key   for a client
 *
 * Only the file owner can read keys. Files are overwritten only on request, and each is replaced
 * atomically, so a node never reads a partial file.
 */
import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createDirectory } from "../fs/create-directory.ts";
import { clusterOf, issueCertificate, type KeyPair, generateAuthority } from "./certificate.ts";
import type { CertificateRole } from "./certificate-identity.ts";

export interface StoredKeyPair {
  readonly cert: string;
  readonly key: string;
  readonly expiresAt: Date;
}

export interface CertificateRequest {
  readonly role: CertificateRole;
  readonly name: string;
  readonly hosts: readonly string[];
  readonly days: number;
  readonly overwrite: boolean;
}

/** An error whose message can be shown to the user as it is. */
export class CertificateStoreError extends Error {
  override readonly name = "CertificateStoreError";
}

const AUTHORITY = "ca";
const CERTIFICATE_MODE = 0o644;
const KEY_MODE = 0o600;

export function createAuthority(dir: string, cluster: string, days: number): StoredKeyPair {
  createDirectory(dir);
  return store(dir, AUTHORITY, false, () => generateAuthority(cluster, days));
}

export function createCertificate(dir: string, request: CertificateRequest): StoredKeyPair {
  const authority = readAuthority(dir);
  const cluster = clusterOf(new X509Certificate(authority.cert));
  if (cluster === undefined) {
    throw new CertificateStoreError(
      `${dir}: ca.crt was not created by gramme certs init; run that command on a new directory, ` +
        "or issue the certificate with the tool that created this CA",
    );
  }
  const { role, name, overwrite } = request;
  return store(dir, `${role}-${name}`, overwrite, () =>
    issueCertificate(authority, { cluster, role, name }, request),
  );
}

function readAuthority(dir: string): KeyPair {
  const [cert, key] = pathsOf(dir, AUTHORITY);
  if (!existsSync(cert) || !existsSync(key)) {
    throw new CertificateStoreError(
      `${dir}: no certificate authority found (ca.crt and ca.key are both required); use the ` +
        "directory that contains them, or create one with gramme certs init",
    );
  }
  return { cert: readFileSync(cert, "utf8"), key: readFileSync(key, "utf8") };
}

function store(
  dir: string,
  name: string,
  overwrite: boolean,
  create: () => KeyPair,
): StoredKeyPair {
  const [cert, key] = pathsOf(dir, name);
  const old = [cert, key].find((path) => existsSync(path));
  if (old !== undefined && !overwrite) throw new CertificateStoreError(`${old} already exists`);
  const pair = create();
  replace(key, pair.key, KEY_MODE);
  replace(cert, pair.cert, CERTIFICATE_MODE);
  return { cert, key, expiresAt: new Date(new X509Certificate(pair.cert).validTo) };
}

function replace(path: string, content: string, mode: number): void {
  const tempPath = `${path}.new`;
  // Remove any leftover file, because the mode applies only to newly created files.
  rmSync(tempPath, { force: true });
  writeFileSync(tempPath, content, { mode, flag: "wx" });
  renameSync(tempPath, path);
}

function pathsOf(dir: string, name: string): readonly [cert: string, key: string] {
  return [join(dir, `${name}.crt`), join(dir, `${name}.key`)];
}
