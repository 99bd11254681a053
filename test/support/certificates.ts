/** A certificate authority and its certificates in a temporary directory, shared by a test file. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { issueCertificate, type KeyPair, generateAuthority } from "#src/net/tls/certificate.ts";
import type { CertificateRole } from "#src/net/tls/certificate-identity.ts";

export interface Files {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
}

export class Certificates {
  readonly dir: string = mkdtempSync(join(tmpdir(), "gramme-tls-"));
  readonly ca: string;
  readonly #authority: KeyPair;
  readonly #cluster: string;

  constructor(cluster = "gramme") {
    this.#cluster = cluster;
    this.#authority = generateAuthority(cluster, 10);
    this.ca = join(this.dir, "ca.crt");
    writeFileSync(this.ca, this.#authority.cert);
  }

  /** Issues a certificate, overwriting any existing files with the same name. */
  make(role: CertificateRole, name: string, file = `${role}-${name}`): Files {
    const holder = { cluster: this.#cluster, role, name };
    const pair = issueCertificate(this.#authority, holder, { hosts: ["127.0.0.1"], days: 1 });
    const [cert, key] = [join(this.dir, `${file}.crt`), join(this.dir, `${file}.key`)];
    writeFileSync(key, pair.key);
    writeFileSync(cert, pair.cert);
    return { cert, key, ca: this.ca };
  }

  remove(): void {
    rmSync(this.dir, { recursive: true });
  }
}
