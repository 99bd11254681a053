/**
 * Gives names under `.cluster.test` two meanings in the process that imports this module. Nodes,
 * which query DNS themselves, get 127.0.0.1. Clients, which use the system resolver, get 127.0.0.2.
 */
import dns from "node:dns";

export const OUTSIDE_HOST = "127.0.0.2";
/** The environment that applies this module to a child process. */
export const SPLIT_DNS_ENV: Readonly<Record<string, string>> = {
  NODE_OPTIONS: `--import=${import.meta.url}`,
};

const { lookup } = dns;
Object.assign(dns, {
  lookup: (name: string, ...rest: unknown[]): unknown =>
    Reflect.apply(lookup, dns, [name.endsWith(".cluster.test") ? OUTSIDE_HOST : name, ...rest]),
});
Object.assign(dns.promises.Resolver.prototype, {
  resolve4: (name: string) => Promise.resolve(name.endsWith(".cluster.test") ? ["127.0.0.1"] : []),
  resolve6: () => Promise.resolve([]),
});
