/** Loads and checks the settings that authenticate clients and peers. */
import { TokenFile, TokenFileError, type TokenFileListener } from "../../net/auth/token-file.ts";
import { SettingsError } from "./settings-error.ts";
import type { TlsSettings } from "./tls-settings.ts";

interface AccessSettings {
  readonly tokens: string | undefined;
  readonly secret: string | undefined;
  readonly tls: TlsSettings | undefined;
}

/** Throws a SettingsError if the file is missing or invalid. */
export function openTokenFile(path: string, emit: TokenFileListener): TokenFile {
  try {
    return new TokenFile(path, emit);
  } catch (error) {
    if (!(error instanceof TokenFileError)) throw error;
    const remedy =
      error.cause === "ENOENT"
        ? "create the file with gramme tokens create"
        : "correct the file or its permissions, or pass another file with --tokens";
    // The message already contains the path.
    throw new SettingsError("tokens", undefined, error.message, remedy);
  }
}

/**
 * Throws a SettingsError if a node with peers has tokens but cannot authenticate those peers. A
 * client could otherwise avoid the token check by claiming to be a node.
 */
export function requirePeerAuthentication({ tokens, secret, tls }: AccessSettings): void {
  if (tokens === undefined || secret !== undefined) return;
  if (tls !== undefined && tls.optional !== true) return;
  throw new SettingsError(
    "tokens",
    tokens,
    "without a secret or TLS, any client could get full access by claiming to be a node",
    "give all nodes the same secret with --secret-file or GRAMME_SECRET, or require TLS",
  );
}
