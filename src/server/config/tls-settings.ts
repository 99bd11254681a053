/**
 * The certificate of a node and whom it believes, checked: a node whose certificate is for another
 * one would be refused by all others, so it does not begin.
 */
import type { Security } from "../../net/tcp/security.ts";
import { Credentials, CredentialsError, type OnChange } from "../../net/tls/credentials.ts";
import { holdersOf, holderUri } from "../../net/tls/holder.ts";
import { CLIENT_KINDS, type TlsRules, TlsSecurity } from "../../net/tls/tls-security.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import { refuseUnknown, SettingsError } from "./settings-error.ts";

/** Paths of PEM files, which are read again when they change. */
export interface TlsSettings extends TlsRules {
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
const MAKE_ONE = "gramme certs makes them: see docs/security.md";

export function checkedTls(given: TlsSettings | undefined): TlsSettings | undefined {
  if (given === undefined) return undefined;
  refuseUnknown("tls.", given, FIELDS);
  for (const field of ["cert", "key", "ca"] as const) {
    const path: unknown = given[field];
    if (typeof path === "string" && path !== "") continue;
    throw new SettingsError(`tls.${field}`, path, "must be the path of a PEM file", MAKE_ONE);
  }
  const { clients, optional = false } = given;
  if (typeof optional !== "boolean") {
    throw new SettingsError("tls.optional", optional, "must be true or false", "leave it out");
  }
  if (clients === undefined || CLIENT_KINDS.includes(clients)) return given;
  const problem = `must be one of ${CLIENT_KINDS.join(", ")}`;
  throw new SettingsError("tls.clients", clients, problem, "leave it out for certified");
}

interface Secured {
  readonly id: string;
  readonly clusterId: string;
  readonly tls: TlsSettings | undefined;
}

/** Throws a SettingsError for files that cannot be used. Nothing for plain TCP. */
export function securityOf(
  { id, clusterId, tls }: Secured,
  note: (fact: HostFact) => void,
): Security | undefined {
  if (tls === undefined) return undefined;
  const { cert, key, ca, ...rules } = tls;
  const onChange: OnChange = (change) => {
    if (change instanceof CredentialsError) {
      note({ kind: "certificate-refused", problem: change.message });
    } else {
      note({ kind: "certificate-read", path: cert, until: change.certificate?.validTo ?? "" });
    }
  };
  const credentials = credentialsOf({ cert, key, ca }, onChange);
  const needed = holderUri({ cluster: clusterId, role: "node", name: id });
  const { certificate } = credentials.current;
  const holders = certificate === undefined ? [] : holdersOf(certificate).map(holderUri);
  if (!holders.includes(needed)) {
    const found = holders.length === 0 ? "names no holder" : `is for ${holders.join(", ")}`;
    throw new SettingsError("tls.cert", cert, `it ${found}, and not for ${needed}`, MAKE_ONE);
  }
  return new TlsSecurity(credentials, rules);
}

/** Throws a SettingsError for files that cannot be used. */
export function credentialsOf(
  files: { readonly cert: string; readonly key: string; readonly ca: string },
  onChange?: OnChange,
): Credentials {
  try {
    return new Credentials(files, onChange);
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    throw new SettingsError(`tls.${error.field}`, error.path, error.problem, MAKE_ONE);
  }
}
