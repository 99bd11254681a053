/**
 * Where a door for other protocols is, who may come in, and whether what is said there is secret.
 *
 * Who can reach a database that asks nobody owns what is in it. So a door without tokens is open to
 * this machine alone, and to others only when an operator says so.
 */
import { Gate } from "../auth/gate.ts";
import { TokenFile, TokenFileError } from "../auth/token-file.ts";
import { checkedAddress } from "../../server/config/member-settings.ts";
import { refuseUnknown, SettingsError } from "../../server/config/settings-error.ts";
import { credentialsOf, type TlsSettings } from "../../server/config/tls-settings.ts";
import type { Address } from "../../net/tcp/address.ts";
import { isThisMachine } from "../../net/tcp/this-machine.ts";
import type { Credentials, TlsFiles } from "../../net/tls/credentials.ts";

export interface DoorSettings {
  /** As host:port; port 0 takes any free one. */
  readonly listen: string;
  /** A file of `gramme tokens`: who comes shows one, and may do what that allows. */
  readonly tokens?: string;
  /** Without tokens: others than this machine may come in, all of them. */
  readonly isOpen?: boolean;
  /** Speaks TLS, with this certificate. Nobody is asked for his. */
  readonly tls?: Required<TlsFiles>;
}

/** What whoever opens a door may change, and hear of it. */
export interface DoorOptions<Limits> {
  readonly limits?: Partial<Limits>;
  /** What nobody foresaw; whoever asked was told no more than that. */
  readonly onBug?: (error: unknown) => void;
  /** The file of tokens has changed and cannot be used: what it said before still holds. */
  readonly onTokensRefused?: (problem: string) => void;
}

/** What a door goes by. */
export interface DoorRules {
  readonly address: Address;
  readonly gate: Gate;
  /** Nothing for plain TCP. */
  readonly credentials: Credentials | undefined;
  /** It asks nobody, and is for this machine alone. */
  readonly isLocal: boolean;
}

const FIELDS: ReadonlySet<string> = new Set<keyof DoorSettings>([
  "listen",
  "tokens",
  "isOpen",
  "tls",
]);

/** Throws a SettingsError for what cannot be, or for an address that strangers could reach. */
export function checkedDoor(
  name: "http" | "grpc" | "redis",
  settings: DoorSettings,
  { onTokensRefused }: DoorOptions<object>,
): DoorRules {
  refuseUnknown(`${name}.`, settings, FIELDS);
  const { listen, tokens, isOpen = false, tls } = settings;
  const address = checkedAddress(name, listen);
  const isLocal = !isOpen && tokens === undefined;
  if (isLocal && !isThisMachine(address.host)) {
    const problem = "whoever reaches it could read and write everything";
    const hint = `use --tokens, or 127.0.0.1; or --${name}-open where only friends can reach it`;
    throw new SettingsError(name, listen, problem, hint);
  }
  const gate = new Gate(tokens === undefined ? undefined : tokenFile(tokens, onTokensRefused));
  return { address, gate, credentials: tls && credentialsOf(tls), isLocal };
}

function tokenFile(path: string, onRefused: DoorOptions<object>["onTokensRefused"]): TokenFile {
  try {
    return new TokenFile(path, onRefused);
  } catch (error) {
    if (!(error instanceof TokenFileError)) throw error;
    throw new SettingsError("tokens", path, error.message, "gramme tokens create makes one");
  }
}

/** The certificate of a node for its other doors. Those stay plain while a cluster goes over. */
export function doorTls(tls: TlsSettings | undefined): Pick<DoorSettings, "tls"> {
  if (tls === undefined || tls.optional === true) return {};
  const { cert, key, ca } = tls;
  return { tls: { cert, key, ca } };
}
