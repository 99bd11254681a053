/**
 * What a node is told of TLS: its files, and who is let in without a certificate.
 */
import type { TlsSettings } from "../../server/config/tls-settings.ts";
import type { ClientKind, TlsRules } from "../../net/tls/tls-security.ts";
import { given } from "./node-flags.ts";
import { type TlsFlags, tlsOf } from "../shared/tls-flags.ts";

export interface NodeTlsFlags extends TlsFlags {
  readonly tlsClients?: ClientKind;
  readonly tlsOptional?: true;
}

/** Nothing for plain TCP. Whether it is whole is judged with the other settings. */
export function nodeTlsOf(flags: NodeTlsFlags): TlsSettings | undefined {
  const rules = given<TlsRules>({ clients: flags.tlsClients, optional: flags.tlsOptional });
  const files = tlsOf(flags);
  const isGiven = files !== undefined || Object.keys(rules).length > 0;
  return isGiven ? ({ ...files, ...rules } as TlsSettings) : undefined;
}
