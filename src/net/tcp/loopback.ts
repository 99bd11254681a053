/**
 * Detects loopback hosts. A loopback listener is unreachable from other machines, and a request for
 * a loopback host name cannot be the result of DNS rebinding in a browser.
 */
import { isIP } from "node:net";

/** Whether the host is a loopback name or address. */
export function isLoopback(host: string): boolean {
  const name = host.toLowerCase();
  if (name === "localhost" || name.endsWith(".localhost")) return true;
  return isIP(name) === 4 ? name.startsWith("127.") : name === "::1";
}
