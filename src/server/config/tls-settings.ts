/**
 * The certificate of a node and whom it believes, checked: a node whose certificate is for another
 * one would be refused by all others, so it does not begin.
 */
import {
  Credentials,
  CredentialsError,
  type CredentialsListener,
} from "../../net/tls/credentials.ts";
import { CLIENT_AUTH_MODES, type TlsPolicy } from "../../net/tls/tls-security.ts";
import { rejectUnknownFields, SettingsError } from "./settings-error.ts";

/** Paths of PEM files, which are read again when they change. */
export interface TlsSettings extends TlsPolicy {
  /** Of this node: it names the cluster and the id. */
  readonly cert: string;
  readonly key: string;
  /** Of the authorities whose certificates are believed. */
  readonly ca: string;
}

const FIELDS: ReadonlySet<string> = new Set([
  "cert",
  "key",
  "ca",
  "clients",
  "optional",
] satisfies (keyof TlsSettings)[]);
export const CERTS_HINT = "gramme certs makes them: see docs/reference/security.md";

export function validateTls(input: TlsSettings | undefined): TlsSettings | undefined {
  if (input === undefined) return undefined;
  rejectUnknownFields("tls.", input, FIELDS);
  for (const field of ["cert", "key", "ca"] as const) {
    const path: unknown = input[field];
    if (typeof path === "string" && path !== "") continue;
    throw new SettingsError(`tls.${field}`, path, "must be the path of a PEM file", CERTS_HINT);
  }
  const { clients, optional = false } = input;
  if (typeof optional !== "boolean") {
    throw new SettingsError("tls.optional", optional, "must be true or false", "leave it out");
  }
  if (clients === undefined || CLIENT_AUTH_MODES.includes(clients)) return input;
  const problem = `must be one of ${CLIENT_AUTH_MODES.join(", ")}`;
  throw new SettingsError("tls.clients", clients, problem, "leave it out for certified");
}

/** Throws a SettingsError for files that cannot be used. */
export function loadCredentials(
  files: { readonly cert: string; readonly key: string; readonly ca: string },
  onChange?: CredentialsListener,
): Credentials {
  try {
    return new Credentials(files, onChange);
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    throw new SettingsError(`tls.${error.field}`, error.path, error.problem, CERTS_HINT);
  }
}
