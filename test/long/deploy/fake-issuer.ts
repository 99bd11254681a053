/**
 * Issues the certificate that a cert-manager `Certificate` describes, with OpenSSL, and mounts it
 * as the kubelet mounts a Secret: each file links into `..data`, which one rename replaces.
 */
import { X509Certificate } from "node:crypto";
import { copyFileSync, mkdtempSync, readFileSync, renameSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { run } from "./command.ts";

export interface CertificateSpec {
  readonly secretName: string;
  readonly duration: string;
  readonly commonName: string;
  readonly usages: readonly string[];
  readonly dnsNames: readonly string[];
  readonly ipAddresses: readonly string[];
  readonly uris: readonly string[];
}

const EXTENDED_USAGES: Readonly<Record<string, string>> = {
  "server auth": "serverAuth",
  "client auth": "clientAuth",
};

export class FakeIssuer {
  readonly #mount: string;
  readonly #spec: CertificateSpec;
  readonly #authority: string;

  static async create(mount: string, spec: CertificateSpec): Promise<FakeIssuer> {
    const authority = await createCertificate(mount, "issuer", []);
    for (const file of ["ca.crt", "tls.crt", "tls.key"]) {
      symlinkSync(join("..data", file), join(mount, file));
    }
    return new FakeIssuer(mount, spec, authority);
  }

  private constructor(mount: string, spec: CertificateSpec, authority: string) {
    this.#mount = mount;
    this.#spec = spec;
    this.#authority = authority;
  }

  /** Issues or renews the certificate with a new key, and returns its fingerprint. */
  async issue(): Promise<string> {
    const { commonName, usages, dnsNames, ipAddresses, uris } = this.#spec;
    const names = [
      ...dnsNames.map((name) => `DNS:${name}`),
      ...ipAddresses.map((address) => `IP:${address}`),
      ...uris.map((uri) => `URI:${uri}`),
    ];
    const extensions = [
      "basicConstraints=CA:FALSE",
      `subjectAltName=${names.join()}`,
      `extendedKeyUsage=${usages.flatMap((usage) => EXTENDED_USAGES[usage] ?? []).join()}`,
    ];
    const ca = join(this.#authority, "tls.crt");
    const directory = await createCertificate(this.#mount, commonName, [
      ...["-CA", ca, "-CAkey", join(this.#authority, "tls.key")],
      ...extensions.flatMap((extension) => ["-addext", extension]),
    ]);
    copyFileSync(ca, join(directory, "ca.crt"));
    symlinkSync(directory, join(this.#mount, "..data_tmp"));
    renameSync(join(this.#mount, "..data_tmp"), join(this.#mount, "..data"));
    return new X509Certificate(readFileSync(join(directory, "tls.crt"))).fingerprint;
  }
}

/** Returns a new directory in `parent` that has `tls.crt` and `tls.key`. */
async function createCertificate(
  parent: string,
  commonName: string,
  args: readonly string[],
): Promise<string> {
  const directory = mkdtempSync(join(parent, "..version-"));
  await run("openssl", [
    ...["req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    ...["-subj", `/CN=${commonName}`, ...args],
    ...["-out", join(directory, "tls.crt"), "-keyout", join(directory, "tls.key")],
  ]);
  return directory;
}
