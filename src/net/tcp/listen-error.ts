/** Tells the failure to open a port from other system errors, and explains it. */

/** The system calls that Node.js makes to open a port. */
const LISTEN_CALLS: ReadonlySet<unknown> = new Set(["getaddrinfo", "bind", "listen"]);

const CAUSES: ReadonlyMap<string, string> = new Map([
  ["EADDRINUSE", "the port is in use"],
  ["EACCES", "this user may not open that port"],
  ["EADDRNOTAVAIL", "the address does not belong to this machine"],
  ["ENOTFOUND", "the host name is unknown"],
  ["EAI_AGAIN", "the DNS server did not respond"],
  ["EAFNOSUPPORT", "this machine does not support that version of IP"],
  ["EMFILE", "this process has reached its limit of open files"],
]);

/** Returns a cause such as "the port is in use (EADDRINUSE)", or undefined for any other error. */
export function listenErrorCause(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const { syscall, code = "" } = error as NodeJS.ErrnoException;
  if (!LISTEN_CALLS.has(syscall)) return undefined;
  return `${CAUSES.get(code) ?? "the system refuses the address"} (${code})`;
}
