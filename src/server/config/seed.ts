/**
 * Parses seeds: the addresses or DNS names through which a node discovers other members.
 *
 *     db1.example.com:7400                all addresses of a name
 *     db1                                 the same, with the default port
 *     10.0.0.5:7400, [::1]:7400           one address
 *     srv:_gramme._tcp.example.com        an SRV record with names, ports and their order
 */
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";

export type Seed =
  | { readonly kind: "host"; readonly address: Address }
  | { readonly kind: "service"; readonly name: string };

/** The default port of a node. */
export const PORT_DEFAULT = 7_400;

const SERVICE = /^srv:(?![0-9]+$)/;
const SERVICE_NAME = /^(?=.{1,253}$)[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*\.?$/;
/** Matches a host name or a bracketed IPv6 address that has no port. */
const WITHOUT_PORT = /^(?:[^:]+|\[[^\]]*\])$/;

/** Returns the seed, or a description of the syntax error. */
export function parseSeed(text: string): Seed | { readonly problem: string } {
  if (SERVICE.test(text)) {
    const name = text.slice("srv:".length);
    if (SERVICE_NAME.test(name)) return { kind: "service", name };
    return { problem: `an SRV name must look like _gramme._tcp.example.com, got "${name}"` };
  }
  const address = parseAddress(WITHOUT_PORT.test(text) ? `${text}:${PORT_DEFAULT}` : text);
  if ("problem" in address) return address;
  if (address.port === 0) return { problem: "cannot connect to port 0" };
  return { kind: "host", address };
}

/** Returns the canonical form of a seed. */
export function formatSeed(seed: Seed): string {
  return seed.kind === "service" ? `srv:${seed.name}` : formatAddress(seed.address);
}
