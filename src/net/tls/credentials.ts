/**
 * Loads and reloads the TLS files of a process: its certificate, its key and the trusted
 * authorities.
 *
 * The files are checked for changes on every new connection, so a renewed certificate takes effect
 * without a restart or a signal.
 */
import { constants, createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { createSecureContext, type SecureContext, type SecureContextOptions } from "node:tls";
import { type ReloadListener, WatchedFiles } from "../fs/watched-files.ts";

/**
 * The PEM files for TLS, each as its path or its content. Without `cert` and `key`, the process
 * verifies its peers but does not authenticate itself.
 */
export interface TlsFiles {
  /** This process's certificate. */
  readonly cert?: string;
  /** The certificate's private key. */
  readonly key?: string;
  /** The trusted certificate authorities. */
  readonly ca: string;
}

/** An unusable TLS file. `field` names its setting. */
export class CredentialsError extends Error {
  override readonly name = "CredentialsError";
  readonly field: keyof TlsFiles;
  readonly path: string;
  readonly problem: string;

  constructor(field: keyof TlsFiles, file: string, problem: string) {
    super(`${nameOf(file)}: ${problem}`);
    this.field = field;
    this.path = nameOf(file);
    this.problem = problem;
  }
}

export interface LoadedCredentials {
  /** The options for a `node:tls` server or connection. */
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
  /** The local certificate, if any. */
  readonly certificate: X509Certificate | undefined;
}

export class Credentials {
  readonly #files: WatchedFiles<LoadedCredentials>;

  /** Throws a CredentialsError for the first unusable file. */
  constructor(files: TlsFiles, onReload?: ReloadListener) {
    this.#files = new WatchedFiles({
      subject: "certificate",
      paths: [files.cert, files.key, files.ca]
        .filter((file) => file !== undefined)
        .filter((file) => !isPemText(file)),
      load: () => loadCredentials(files),
      summarize: ({ certificate }) =>
        `${nameOf(files.cert)} is valid until ${certificate?.validTo}`,
      onReload,
    });
  }

  /** The current credentials, reloaded if the files have changed. */
  get current(): LoadedCredentials {
    return this.#files.get();
  }

  reloadIfChanged(): void {
    this.#files.get();
  }
}

function loadCredentials(files: TlsFiles): LoadedCredentials {
  const ca = readPem(files, "ca");
  parseCertificate(files, "ca", ca);
  const options: SecureContextOptions = {
    ca,
    minVersion: "TLSv1.3",
    // Session tickets are disabled, so that every connection presents its certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
  if (files.cert === undefined) {
    return { options, context: createContext(files, "ca", options), certificate: undefined };
  }
  const cert = readPem(files, "cert");
  const certificate = parseCertificate(files, "cert", cert);
  if (new Date(certificate.validTo).getTime() <= Date.now()) {
    throw new CredentialsError(
      "cert",
      files.cert,
      `the certificate has expired: ${certificate.validTo}`,
    );
  }
  const key = readPem(files, "key");
  if (!certificate.checkPrivateKey(parsePrivateKey(files, key))) {
    throw new CredentialsError(
      "key",
      files.key!,
      `the key does not belong to ${nameOf(files.cert)}`,
    );
  }
  const all = { ...options, cert, key };
  return { options: all, context: createContext(files, "cert", all), certificate };
}

/** OpenSSL applies further checks, such as a minimum key length. */
function createContext(
  files: TlsFiles,
  field: "cert" | "ca",
  options: SecureContextOptions,
): SecureContext {
  try {
    return createSecureContext(options);
  } catch (error) {
    throw new CredentialsError(
      field,
      files[field]!,
      `the file cannot be used: ${errorMessage(error)}`,
    );
  }
}

function readPem(files: TlsFiles, field: keyof TlsFiles): string {
  const path = files[field] ?? "";
  if (isPemText(path)) return path;
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    throw new CredentialsError(field, path, `the file cannot be read: ${errorMessage(error)}`);
  }
}

function parseCertificate(files: TlsFiles, field: "cert" | "ca", pem: string): X509Certificate {
  const path = files[field]!;
  try {
    return new X509Certificate(pem);
  } catch (error) {
    throw new CredentialsError(
      field,
      path,
      `not a valid certificate in PEM format: ${errorMessage(error)}`,
    );
  }
}

function parsePrivateKey(files: TlsFiles, pem: string): ReturnType<typeof createPrivateKey> {
  try {
    return createPrivateKey(pem);
  } catch (error) {
    throw new CredentialsError(
      "key",
      files.key!,
      `not a valid private key in unencrypted PEM format: ${errorMessage(error)}`,
    );
  }
}

/** Content that is damaged counts too, because an error for a path would repeat the secret. */
export function isPemText(file: string): boolean {
  // The last two alternatives are a PEM file and a DER structure in Base64.
  return /-----(BEGIN|END)|\n|^LS0tLS1CRUdJT|^M[A-Za-z0-9+/]{60}/.test(file);
}

/** Returns the name of a file for messages, which must never contain a private key. */
function nameOf(file = ""): string {
  return isPemText(file) ? "the PEM text" : file;
}

function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
