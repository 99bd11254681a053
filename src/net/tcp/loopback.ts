/**
 * Which hosts are this machine alone: who listens there is reached by nobody else, and who is asked
 * for by such a name was not found by a page in a browser.
 */
import { isIP } from "node:net";

/** Names of the loopback interface, and its addresses. */
export function isLoopback(host: string): boolean {
  const name = host.toLowerCase();
  if (name === "localhost" || name.endsWith(".localhost")) return true;
  return isIP(name) === 4 ? name.startsWith("127.") : name === "::1";
}
