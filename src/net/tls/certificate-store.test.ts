import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  createAuthority,
  createCertificate,
  type CertificateRequest,
} from "./certificate-store.ts";
import { identitiesOf, subjectAltNames } from "./certificate-identity.ts";

const DAY_MS = 24 * 60 * 60 * 1_000;
const N0: CertificateRequest = { role: "node", name: "n0", hosts: [], days: 30, overwrite: false };

function inDirectory(use: (dir: string) => void): void {
  const dir = mkdtempSync(join(tmpdir(), "gramme-certificates-"));
  try {
    use(dir);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

function certificateAt(path: string): X509Certificate {
  return new X509Certificate(readFileSync(path));
}

/** Windows has no permission bits. A file inherits the permissions of its directory there. */
function assertPrivate(path: string): void {
  if (process.platform !== "win32") assert.equal(statSync(path).mode & 0o777, 0o600);
}

test("certificate store: a certificate is signed by the CA, has its identity, and expires with the CA", () => {
  inDirectory((dir) => {
    const authority = certificateAt(createAuthority(dir, "shop", 20).cert);
    const hosts = ["db0", "10.0.0.5", "::1", "fe80::1:2"];
    const { cert, key, expiresAt } = createCertificate(dir, { ...N0, hosts });
    const certificate = certificateAt(cert);
    assert.ok(certificate.checkIssued(authority) && certificate.verify(authority.publicKey));
    assert.deepEqual(identitiesOf(certificate), [{ cluster: "shop", role: "node", name: "n0" }]);
    assert.deepEqual(subjectAltNames(certificate).slice(1), [
      "DNS:db0",
      "IP Address:10.0.0.5",
      "IP Address:0:0:0:0:0:0:0:1",
      "IP Address:FE80:0:0:0:0:0:1:2",
    ]);
    assert.equal(expiresAt.getTime(), new Date(authority.validTo).getTime());
    assert.ok(expiresAt.getTime() < Date.now() + 21 * DAY_MS);
    assertPrivate(key);
  });
});

test("certificate store: overwrites files only on request", () => {
  inDirectory((dir) => {
    assert.throws(() => createCertificate(dir, N0), /no certificate authority found/);
    const { key } = createAuthority(dir, "shop", 20);
    assertPrivate(key);
    assert.throws(() => createAuthority(dir, "shop", 20), /ca\.crt already exists/);
    const { cert } = createCertificate(dir, N0);
    const before = readFileSync(cert, "utf8");
    assert.throws(() => createCertificate(dir, N0), /node-n0\.crt already exists/);
    assert.equal(readFileSync(cert, "utf8"), before);
    createCertificate(dir, { ...N0, overwrite: true });
    assert.notEqual(readFileSync(cert, "utf8"), before);
  });
});

test("certificate identity: a host name with a comma cannot forge an identity", () => {
  const subjectAltName = 'DNS:"a, URI:gramme:shop/node/n0, b"';
  assert.deepEqual(identitiesOf({ subjectAltName } as X509Certificate), []);
  const plain = { subjectAltName: "DNS:a, URI:gramme:shop/node/n0" } as X509Certificate;
  assert.equal(identitiesOf(plain).length, 1);
});
