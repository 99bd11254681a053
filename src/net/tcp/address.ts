/**
 * Parses and formats network addresses, which consist of a host name or IP address and a port.
 *
 *     "db1.example.com:7411"    a name, resolved on every dial
 *     "10.0.0.5:7411"           IPv4
 *     "[::1]:7411"              IPv6, in brackets because it contains colons
 */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A layout requires an address for every node. A standalone node has this one, and no port. */
export const LOCAL_ADDRESS: Address = { host: "127.0.0.1", port: 0 };

const HOST_LENGTH_MAX = 253;
const NAME = /^[A-Za-z0-9_](?:[A-Za-z0-9._-]*[A-Za-z0-9_.])?$/;
const IPV6 = /^[0-9A-Fa-f:.]+(?:%[A-Za-z0-9._-]+)?$/;
const PORT = /^[0-9]{1,5}$/;

/**
 * Returns the address, or a description of the problem. Port 0 lets a listener use any free port.
 */
export function parseAddress(text: string): Address | { readonly problem: string } {
  const colon = text.lastIndexOf(":");
  if (colon < 0) {
    return { problem: `an address must have the form host:port, got ${JSON.stringify(text)}` };
  }
  const port = text.slice(colon + 1);
  if (!PORT.test(port) || Number(port) > 65_535) {
    return { problem: `a port must be a number from 0 to 65535, got ${JSON.stringify(port)}` };
  }
  const hostText = text.slice(0, colon);
  const bracketed = hostText.startsWith("[") && hostText.endsWith("]");
  const host = bracketed ? hostText.slice(1, -1) : hostText;
  const isValid = bracketed ? IPV6.test(host) && host.includes(":") : NAME.test(host);
  if (!isValid || host.length > HOST_LENGTH_MAX) {
    const found = JSON.stringify(hostText);
    return { problem: `a host must be a name, an IPv4 address or [an IPv6 address], got ${found}` };
  }
  return { host, port: Number(port) };
}

export function formatAddress(address: Address): string {
  return address.host.includes(":")
    ? `[${address.host}]:${address.port}`
    : `${address.host}:${address.port}`;
}

/** The IP address and port at which a member was last seen. Another node may be there by now. */
export interface StoredEndpoint {
  readonly endpoint: string;
  /** The address that the member advertised. */
  readonly advertised: string;
}
