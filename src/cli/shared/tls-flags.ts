/**
 * Certificates on the command line: the same three flags for nodes and for whoever talks to them,
 * or the same three variables of the environment.
 */
import { Option, type Command } from "commander";
import type { TlsFiles } from "../../net/tls/credentials.ts";
import { CommandError, EXIT } from "./exit-codes.ts";

export interface TlsFlags {
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
}

export function tlsFlags(command: Command): Command {
  return command
    .addOption(new Option("--tls-ca <file>", "authorities to believe: TLS").env("GRAMME_TLS_CA"))
    .addOption(new Option("--tls-cert <file>", "its own certificate").env("GRAMME_TLS_CERT"))
    .addOption(new Option("--tls-key <file>", "the key of it").env("GRAMME_TLS_KEY"));
}

/** Nothing for plain TCP. */
export function tlsOf({ tlsCert, tlsKey, tlsCa }: TlsFlags): TlsFiles | undefined {
  if (tlsCert === undefined && tlsKey === undefined && tlsCa === undefined) return undefined;
  if (tlsCa === undefined) {
    throw new CommandError(EXIT.usage, "nobody is known to believe", "name a file with --tls-ca");
  }
  if (tlsCert === undefined && tlsKey === undefined) return { ca: tlsCa };
  if (tlsCert !== undefined && tlsKey !== undefined) {
    return { ca: tlsCa, cert: tlsCert, key: tlsKey };
  }
  const problem = "a certificate and its key go together";
  throw new CommandError(EXIT.usage, problem, "name both, with --tls-cert and --tls-key");
}
