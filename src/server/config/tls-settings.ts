/** The section `tls`: the certificate of a node and the authorities that it trusts. */
import type { ReloadListener } from "../../net/fs/watched-files.ts";
import {
  Credentials,
  CredentialsError,
  isPemText,
  type TlsFiles,
} from "../../net/tls/credentials.ts";
import { CLIENT_AUTH_MODES, type TlsPolicy } from "../../net/tls/tls-security.ts";
import { required, section, setting, type SettingEntries } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import { BOOLEAN, oneOf, type SettingSchema, text } from "./value-schemas.ts";

/** TLS settings. The paths name PEM files, which are reloaded when they change. */
export interface TlsSettings extends TlsPolicy {
  /** The certificate of this node, which must name its cluster and id. Required. */
  readonly cert: string;
  /** The private key of the certificate. Required. */
  readonly key: string;
  /** The certificate authorities to trust. Required. */
  readonly ca: string;
}

export const CERTS_REMEDY = "create certificates with gramme certs; see docs/reference/security.md";

const PEM_FILE = text("the path of a PEM file, like /etc/gramme/n0.crt");

export const TLS_FILE_ENTRIES: SettingEntries<Required<TlsFiles>> = {
  ca: required(PEM_FILE, "Certificate authorities to trust; setting this enables TLS", {
    flag: "--tls-ca <file>",
    help: "Security",
    defaultText: "plain TCP",
  }),
  cert: required(PEM_FILE, "Certificate of this node", {
    flag: "--tls-cert <file>",
    help: "Security",
  }),
  key: required(PEM_FILE, "Private key of the certificate", {
    flag: "--tls-key <file>",
    help: "Security",
  }),
};

export const TLS: SettingSchema<TlsSettings> = section<TlsSettings>({
  ...TLS_FILE_ENTRIES,
  clients: setting(
    oneOf(CLIENT_AUTH_MODES),
    "certified",
    "Native clients to accept over TLS: only those with a certificate, or any",
    { flag: "--tls-clients <which>", helpAll: "Security" },
  ),
  optional: setting(BOOLEAN, false, "Also allow plain TCP while a cluster migrates to TLS", {
    flag: "--tls-optional",
    helpAll: "Security",
  }),
});

/** Throws a SettingsError for files that cannot be used. */
export function loadCredentials(
  files: { readonly cert: string; readonly key: string; readonly ca: string },
  onReload?: ReloadListener,
): Credentials {
  try {
    // Settings are printed and logged, so they must not contain a key.
    const field = (["key", "cert", "ca"] as const).find((each) => isPemText(files[each]));
    if (field) throw new CredentialsError(field, files[field], "a node needs a path");
    return new Credentials(files, onReload);
  } catch (error) {
    if (!(error instanceof CredentialsError)) throw error;
    throw new SettingsError(`tls.${error.field}`, error.path, error.problem, CERTS_REMEDY);
  }
}
