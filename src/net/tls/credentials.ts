/**
 * The files by which a process proves who it is and knows whom to believe: its certificate, its
 * key, and the certificates of authorities.
 *
 * They are looked at again whenever a connection is made, so a renewed certificate is used from the
 * next one on, without a restart and without a signal. Files that do not fit together, as while
 * they are being replaced, change nothing: what was read last stays in use, and somebody is told.
 */
import { constants, createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import {
  createSecureContext,
  type SecureContext,
  type SecureContextOptions,
  type Server,
} from "node:tls";

/** Paths of PEM files. Without a certificate it proves nothing, and only knows whom to believe. */
export interface TlsFiles {
  readonly cert?: string;
  readonly key?: string;
  readonly ca: string;
}

/** A file that cannot be used, by the name of its setting. */
export class CredentialsError extends Error {
  override readonly name = "CredentialsError";
  readonly field: keyof TlsFiles;
  readonly path: string;
  readonly problem: string;

  constructor(field: keyof TlsFiles, path: string, problem: string) {
    super(`${path}: ${problem}`);
    this.field = field;
    this.path = path;
    this.problem = problem;
  }
}

export interface LoadedCredentials {
  /** For a server or a connection of `node:tls`. */
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
  /** Its own. */
  readonly certificate: X509Certificate | undefined;
}

/** Heard when the files have changed: what is used now, or why that stays as it was. */
export type CredentialsListener = (change: LoadedCredentials | CredentialsError) => void;

export class Credentials {
  readonly #files: TlsFiles;
  readonly #onChange: CredentialsListener;
  #loaded: LoadedCredentials;
  #fingerprint: string;

  /** Throws a CredentialsError for the first file that cannot be used. */
  constructor(files: TlsFiles, onChange: CredentialsListener = () => {}) {
    this.#files = files;
    this.#onChange = onChange;
    this.#fingerprint = fingerprintOf(files);
    this.#loaded = loadCredentials(files);
  }

  /** As the files are now. */
  get current(): LoadedCredentials {
    const fingerprint = fingerprintOf(this.#files);
    if (fingerprint === this.#fingerprint) return this.#loaded;
    this.#fingerprint = fingerprint;
    try {
      this.#loaded = loadCredentials(this.#files);
      this.#onChange(this.#loaded);
    } catch (error) {
      if (!(error instanceof CredentialsError)) throw error;
      this.#onChange(error);
    }
    return this.#loaded;
  }

  /** A server of `node:tls`, `node:https` or `node:http2` goes by them, also when they change. */
  attachTo(server: Server): void {
    let used: LoadedCredentials | undefined = undefined;
    // The server's own listener makes the connection secure, so this one comes before it.
    server.prependListener("connection", () => {
      const { current } = this;
      if (current !== used) server.setSecureContext(current.options);
      used = current;
    });
  }
}

function loadCredentials(files: TlsFiles): LoadedCredentials {
  const ca = readPem(files, "ca");
  parseCertificate(files, "ca", ca);
  const options: SecureContextOptions = {
    ca,
    minVersion: "TLSv1.3",
    // Nobody comes back by a ticket: each connection shows its certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
  if (files.cert === undefined) {
    return { options, context: createContext(files, "ca", options), certificate: undefined };
  }
  const cert = readPem(files, "cert");
  const certificate = parseCertificate(files, "cert", cert);
  if (new Date(certificate.validTo).getTime() <= Date.now()) {
    throw new CredentialsError("cert", files.cert, `it has expired: ${certificate.validTo}`);
  }
  const key = readPem(files, "key");
  if (!certificate.checkPrivateKey(parsePrivateKey(files, key))) {
    throw new CredentialsError("key", files.key!, `it does not belong to ${files.cert}`);
  }
  const all = { ...options, cert, key };
  return { options: all, context: createContext(files, "cert", all), certificate };
}

/** OpenSSL has rules of its own, as for the length of keys. */
function createContext(
  files: TlsFiles,
  field: "cert" | "ca",
  options: SecureContextOptions,
): SecureContext {
  try {
    return createSecureContext(options);
  } catch (error) {
    throw new CredentialsError(field, files[field]!, `it cannot be used: ${errorMessage(error)}`);
  }
}

function readPem(files: TlsFiles, field: keyof TlsFiles): string {
  const path = files[field] ?? "";
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    throw new CredentialsError(field, path, `it cannot be read: ${errorMessage(error)}`);
  }
}

function parseCertificate(files: TlsFiles, field: "cert" | "ca", pem: string): X509Certificate {
  const path = files[field]!;
  try {
    return new X509Certificate(pem);
  } catch (error) {
    throw new CredentialsError(field, path, `it is no certificate: ${errorMessage(error)}`);
  }
}

function parsePrivateKey(files: TlsFiles, pem: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey(pem);
  } catch (error) {
    throw new CredentialsError("key", files.key!, `it is no private key: ${errorMessage(error)}`);
  }
}

/** Another one when a file was written or replaced, also by way of a link. */
function fingerprintOf({ cert, key, ca }: TlsFiles): string {
  return [cert, key, ca].map((path) => (path === undefined ? "" : fileFingerprint(path))).join(" ");
}

function fileFingerprint(path: string): string {
  try {
    const { ino, mtimeMs, size } = statSync(path);
    return `${ino}/${mtimeMs}/${size}`;
  } catch (error) {
    return errorMessage(error);
  }
}

function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
