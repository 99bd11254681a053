/**
 * Resolves host names and SRV records. Results are not cached, because addresses change, and every
 * lookup times out within a few seconds. The sources, in order:
 *
 *     10.0.0.5, ::1       an IP address needs no lookup
 *     the hosts file      overrides DNS
 *     localhost           the loopback addresses
 *     DNS                 A and AAAA queries, which need no thread
 *     the system          search domains, mDNS and so on
 *
 * The system resolver blocks a thread of the pool that disk I/O also uses, for half a minute if no
 * server responds. It is therefore tried last, and for one name at a time.
 */
import { lookup as systemLookup, promises as dns } from "node:dns";
import { readFile } from "node:fs/promises";
import { isIP, type LookupFunction } from "node:net";
import type { Address } from "../../net/tcp/address.ts";
import type { Seed } from "../config/seed.ts";
import { orderSrvTargets, type SrvTarget } from "./srv-order.ts";

/** Looks up names. Both methods reject with an error that has a code, such as ENOTFOUND. */
export interface NameResolver {
  /** Returns the IP addresses in the order in which to try them. */
  addresses(name: string): Promise<readonly string[]>;
  targets(service: string): Promise<readonly SrvTarget[]>;
}

/** Maximum addresses per name, which is enough for any cluster. */
const ADDRESSES_MAX = 1_024;
/** Maximum targets per SRV record. They are all resolved concurrently. */
const TARGETS_MAX = 256;
const DNS_TIMEOUT_MS = 2_500;
const DNS_ATTEMPT_TIMEOUT_MS = 1_000;
const SYSTEM_TIMEOUT_MS = 2_000;
const HOSTS_FILE =
  process.platform === "win32" ? "C:\\Windows\\System32\\drivers\\etc\\hosts" : "/etc/hosts";
const LOOPBACK = ["127.0.0.1", "::1"] as const;

/** Returns the endpoints of a seed in the order in which to try them. Errors include the name. */
export async function resolveSeed(
  seed: Seed,
  source: NameResolver,
  random: () => number,
): Promise<readonly Address[]> {
  if (seed.kind === "host") {
    return withPort(seed.address, await resolveHost(seed.address.host, source));
  }
  const targets = await withDnsError(seed.name, source.targets(seed.name));
  const ordered = orderSrvTargets(targets.slice(0, TARGETS_MAX), random);
  const results = await Promise.allSettled(
    ordered.map(async ({ name, port }) =>
      withPort({ host: name, port }, await resolveHost(name, source)),
    ),
  );
  const endpoints = results.flatMap((result) =>
    result.status === "fulfilled" ? result.value : [],
  );
  const problems = results.flatMap((result) =>
    result.status === "rejected" ? [result.reason as unknown] : [],
  );
  // Fail only if no target could be resolved.
  if (endpoints.length === 0 && problems.length > 0) throw problems[0];
  const texts = new Set<string>();
  return endpoints.slice(0, ADDRESSES_MAX).filter(({ host, port }) => {
    const text = `${host} ${port}`;
    return !texts.has(text) && texts.add(text);
  });
}

/** Adapts a resolver to the `lookup` option of `net.connect`. */
export function createLookup(source: NameResolver): LookupFunction {
  return (name, options, callback) => {
    resolveHost(name, source).then(
      (addresses) => {
        const all = addresses.map((address) => ({ address, family: isIP(address) }));
        if (options.all === true) return callback(null, all);
        return callback(null, all[0]!.address, all[0]!.family);
      },
      (error: NodeJS.ErrnoException) => callback(error, []),
    );
  };
}

/** Resolves names with this machine's configuration, or with the given DNS servers. */
export class DnsResolver implements NameResolver {
  /** Static, because all nodes in a process share the thread pool. */
  static #isSystemLookupPending = false;
  readonly #servers: readonly string[] | undefined;

  constructor(servers?: readonly string[]) {
    this.#servers = servers;
  }

  async addresses(name: string): Promise<readonly string[]> {
    const fromHostsFile = await lookupHostsFile(name);
    if (fromHostsFile.length > 0) return fromHostsFile;
    if (name === "localhost" || name.endsWith(".localhost")) return LOOPBACK;
    try {
      return await this.#fromDns(name);
    } catch (error) {
      if (DnsResolver.#isSystemLookupPending || this.#servers !== undefined) throw error;
      return this.#fromSystem(name);
    }
  }

  async targets(service: string): Promise<readonly SrvTarget[]> {
    return withTimeout(DNS_TIMEOUT_MS, this.#resolver().resolveSrv(service));
  }

  async #fromDns(name: string): Promise<readonly string[]> {
    const resolver = this.#resolver();
    const results = await withTimeout(
      DNS_TIMEOUT_MS,
      Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]),
    );
    const found = results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
    if (found.length > 0) return found;
    const [ipv4] = results;
    throw ipv4.status === "rejected" ? ipv4.reason : new DnsError("ENODATA");
  }

  #fromSystem(name: string): Promise<readonly string[]> {
    DnsResolver.#isSystemLookupPending = true;
    const found = new Promise<readonly string[]>((resolve, reject) => {
      systemLookup(name, { all: true }, (error, all) => {
        DnsResolver.#isSystemLookupPending = false;
        if (error !== null) reject(error);
        else resolve(all.map(({ address }) => address));
      });
    });
    return withTimeout(SYSTEM_TIMEOUT_MS, found);
  }

  /** A new resolver per lookup picks up changes to the machine's DNS configuration. */
  #resolver(): dns.Resolver {
    const resolver = new dns.Resolver({ timeout: DNS_ATTEMPT_TIMEOUT_MS, tries: 2 });
    if (this.#servers !== undefined) resolver.setServers(this.#servers);
    return resolver;
  }
}

class DnsError extends Error {
  readonly code: string;

  constructor(code: string, message: string = code, cause?: unknown) {
    super(message, { cause });
    this.code = code;
  }
}

async function resolveHost(name: string, source: NameResolver): Promise<readonly string[]> {
  if (isIP(name) !== 0) return [name];
  const addresses = await withDnsError(name, source.addresses(name));
  if (addresses.length > 0) return addresses.slice(0, ADDRESSES_MAX);
  throw new DnsError("ENODATA", `DNS: ${name} has no address (ENODATA)`);
}

function withPort({ port }: Address, addresses: readonly string[]): readonly Address[] {
  return addresses.map((host) => ({ host, port }));
}

/** Adds the name to the error message of a failed lookup. */
async function withDnsError<T>(name: string, result: Promise<T>): Promise<T> {
  try {
    return await result;
  } catch (error) {
    const code = String((error as NodeJS.ErrnoException).code ?? "EAI_FAIL");
    throw new DnsError(code, `DNS: cannot resolve ${name} (${code})`, error);
  }
}

async function lookupHostsFile(name: string): Promise<readonly string[]> {
  const text = await readFile(HOSTS_FILE, "utf8").catch(() => "");
  const addresses: string[] = [];
  for (const line of text.split("\n")) {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    if (isIP(address) !== 0 && names.includes(name)) addresses.push(address);
  }
  return addresses;
}

function withTimeout<T>(ms: number, result: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new DnsError("ETIMEOUT")), ms);
    result.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
