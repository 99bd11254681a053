/**
 * Resolves host names and SRV records. Results are not cached, because addresses change, and every
 * lookup times out within a few seconds. The sources, in order:
 *
 *     10.0.0.5, ::1       an IP address needs no lookup
 *     the hosts file      overrides DNS
 *     localhost           the loopback addresses
 *     DNS                 A and AAAA queries, with the search domains of resolv.conf
 *     the system          mDNS and so on
 *
 * DNS queries need no thread and can be canceled. The system resolver blocks a thread of the pool
 * that disk I/O also uses, and delays the exit of the process. It is therefore tried last, for one
 * name at a time, and not while the DNS servers are failing.
 */
import { promises as dns } from "node:dns";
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
  /** Rejects the pending lookups, so that they do not keep the process alive. */
  cancel?(): void;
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
const RESOLV_CONF = "/etc/resolv.conf";
/** These errors show that the system resolver would not wait for a DNS server. */
const PROMPT_FAILURES: ReadonlySet<string> = new Set(["ENOTFOUND", "ENODATA", "ECONNREFUSED"]);
const CANCELED = "ECANCELLED";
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
  static #systemQueue: Promise<unknown> = Promise.resolve();
  readonly #servers: readonly string[] | undefined;
  readonly #configPath: string;
  readonly #lookups: Set<AbortController> = new Set();

  constructor(servers?: readonly string[], configPath: string = RESOLV_CONF) {
    this.#servers = servers;
    this.#configPath = configPath;
  }

  addresses(name: string): Promise<readonly string[]> {
    return this.#cancelable(async (signal) => {
      const fromHostsFile = await lookupHostsFile(name);
      if (fromHostsFile.length > 0) return fromHostsFile;
      if (name === "localhost" || name.endsWith(".localhost")) return LOOPBACK;
      try {
        return await this.#search(name, signal, resolveAddresses);
      } catch (error) {
        if (this.#servers !== undefined || !PROMPT_FAILURES.has(codeOf(error))) throw error;
        return this.#fromSystem(name, signal);
      }
    });
  }

  targets(service: string): Promise<readonly SrvTarget[]> {
    return this.#cancelable((signal) =>
      this.#search(service, signal, (resolver, name) => resolver.resolveSrv(name)),
    );
  }

  cancel(): void {
    for (const lookup of this.#lookups) lookup.abort(new DnsError(CANCELED));
  }

  #cancelable<T>(run: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const lookup = new AbortController();
    this.#lookups.add(lookup);
    return run(lookup.signal).finally(() => this.#lookups.delete(lookup));
  }

  /** Tries the name in each search domain. After a timeout, only the name itself is still tried. */
  async #search<T>(name: string, signal: AbortSignal, query: DnsQuery<T>): Promise<T> {
    const config = await readFile(this.#configPath, "utf8").catch(() => "");
    let failure: unknown;
    for (const candidate of searchOrder(name, config)) {
      if (codeOf(failure) === "ETIMEOUT" && candidate !== name) continue;
      signal.throwIfAborted();
      try {
        return await this.#query(candidate, signal, query);
      } catch (error) {
        if (failure === undefined || PROMPT_FAILURES.has(codeOf(failure))) failure = error;
      }
    }
    signal.throwIfAborted();
    throw failure;
  }

  /** A new resolver per query picks up changes to the machine's DNS configuration. */
  async #query<T>(name: string, signal: AbortSignal, query: DnsQuery<T>): Promise<T> {
    const resolver = new dns.Resolver({ timeout: DNS_ATTEMPT_TIMEOUT_MS, tries: 2 });
    if (this.#servers !== undefined) resolver.setServers(this.#servers);
    const cancel = (): void => resolver.cancel();
    const timer = setTimeout(cancel, DNS_TIMEOUT_MS);
    signal.addEventListener("abort", cancel);
    try {
      return await query(resolver, name);
    } catch (error) {
      throw codeOf(error) === CANCELED ? new DnsError("ETIMEOUT") : error;
    } finally {
      clearTimeout(timer);
      signal.removeEventListener("abort", cancel);
    }
  }

  /** Waits for earlier lookups. One that times out in the queue is never started. */
  #fromSystem(name: string, signal: AbortSignal): Promise<readonly string[]> {
    return new Promise((resolve, reject) => {
      let isAbandoned = false;
      const abandon = (error: Error): void => {
        isAbandoned = true;
        clearTimeout(timer);
        reject(error);
      };
      const timer = setTimeout(() => abandon(new DnsError("ETIMEOUT")), SYSTEM_TIMEOUT_MS);
      signal.addEventListener("abort", () => abandon(new DnsError(CANCELED)));
      const run = async (): Promise<void> => {
        if (isAbandoned) return;
        const all = await dns.lookup(name, { all: true });
        clearTimeout(timer);
        resolve(all.map(({ address }) => address));
      };
      DnsResolver.#systemQueue = DnsResolver.#systemQueue.then(run).catch(abandon);
    });
  }
}

type DnsQuery<T> = (resolver: dns.Resolver, name: string) => Promise<T>;

/**
 * Returns the names to query, given the text of resolv.conf. As in the C library, a name with at
 * least `ndots` dots is tried by itself first. So is a name that already ends with a search domain.
 */
export function searchOrder(name: string, config: string): readonly string[] {
  if (name.endsWith(".")) return [name];
  let domains: readonly string[] = [];
  let ndots = 1;
  for (const line of config.split("\n")) {
    const [keyword, ...values] = line
      .replace(/[#;].*/, "")
      .trim()
      .split(/\s+/);
    if (keyword === "search" || keyword === "domain") {
      domains = values.map((domain) => domain.replace(/\.$/, "")).filter((domain) => domain !== "");
    }
    if (keyword === "options") ndots = Number(/\bndots:(\d+)/.exec(values.join(" "))?.[1] ?? ndots);
  }
  const expanded = domains.map((domain) => `${name}.${domain}`);
  const isQualified =
    name.split(".").length > ndots || domains.some((domain) => name.endsWith(`.${domain}`));
  return isQualified ? [name, ...expanded] : [...expanded, name];
}

async function resolveAddresses(resolver: dns.Resolver, name: string): Promise<readonly string[]> {
  const results = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
  const found = results.flatMap((result) => (result.status === "fulfilled" ? result.value : []));
  if (found.length > 0) return found;
  const [ipv4] = results;
  throw ipv4.status === "rejected" ? ipv4.reason : new DnsError("ENODATA");
}

function codeOf(error: unknown): string {
  return String((error as NodeJS.ErrnoException | undefined)?.code ?? "EAI_FAIL");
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
    const code = codeOf(error);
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
