import assert from "node:assert/strict";
import type { LookupAddress } from "node:dns";
import { test } from "node:test";
import {
  resolveSeed,
  createLookup,
  type NameResolver,
  DnsResolver,
  searchOrder,
} from "./dns-resolver.ts";
import { parseSeed, type Seed } from "../config/seed.ts";
import type { SrvTarget } from "./srv-order.ts";

const HOSTS: Readonly<Record<string, readonly string[]>> = {
  db: ["10.0.0.1", "2001:db8::1"],
  db1: ["10.0.0.1"],
  db2: ["10.0.0.2"],
  none: [],
};
const TARGETS: readonly SrvTarget[] = [
  { name: "db2", port: 2, priority: 2, weight: 0 },
  { name: "db1", port: 1, priority: 1, weight: 0 },
  { name: "gone", port: 1, priority: 1, weight: 5 },
  { name: "db", port: 1, priority: 3, weight: 0 },
];

const FAKE: NameResolver = {
  addresses: (name) => found(HOSTS[name]),
  targets: (name) => found(name === "_gramme._tcp.db" ? TARGETS : undefined),
};

function found<T>(result: T | undefined): Promise<T> {
  if (result !== undefined) return Promise.resolve(result);
  return Promise.reject(Object.assign(new Error("queryA ENOTFOUND"), { code: "ENOTFOUND" }));
}

function seed(text: string): Seed {
  const parsed = parseSeed(text);
  assert.ok(!("problem" in parsed));
  return parsed;
}

async function endpoints(text: string): Promise<readonly string[]> {
  const all = await resolveSeed(seed(text), FAKE, () => 0);
  return all.map(({ host, port }) => `${host} ${port}`);
}

test("dns: returns all addresses of a name in order, and an IP address unchanged", async () => {
  assert.deepEqual(await endpoints("db:9"), ["10.0.0.1 9", "2001:db8::1 9"]);
  assert.deepEqual(await endpoints("[::1]:9"), ["::1 9"]);
  assert.deepEqual(await endpoints("10.9.9.9:9"), ["10.9.9.9 9"]);
});

test("dns: returns SRV targets in order, without duplicates or unresolvable names", async () => {
  const expected = ["10.0.0.1 1", "10.0.0.2 2", "2001:db8::1 1"];
  assert.deepEqual(await endpoints("srv:_gramme._tcp.db"), expected);
});

test("dns: an error includes the name and the code", async () => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ["nowhere:9", /^DNS: cannot resolve nowhere \(ENOTFOUND\)$/],
    ["none:9", /^DNS: none has no address \(ENODATA\)$/],
    ["srv:_other._tcp.db", /^DNS: cannot resolve _other\._tcp\.db \(ENOTFOUND\)$/],
  ];
  for (const [text, message] of cases) {
    await assert.rejects(endpoints(text), ({ message: said }: Error) => message.test(said));
  }
});

test("dns: the socket lookup returns one address or all of them", async () => {
  const lookup = createLookup(FAKE);
  const queried = (name: string, all: boolean): Promise<unknown> =>
    new Promise((resolve) => {
      lookup(name, { all }, (error, result: string | LookupAddress[], family) => {
        resolve(error === null ? [result, family] : error.message);
      });
    });
  assert.deepEqual(await queried("db", false), ["10.0.0.1", 4]);
  const both = [
    { address: "10.0.0.1", family: 4 },
    { address: "2001:db8::1", family: 6 },
  ];
  assert.deepEqual(await queried("db", true), [both, undefined]);
  assert.equal(await queried("nowhere", true), "DNS: cannot resolve nowhere (ENOTFOUND)");
});

test("dns: resolves localhost without a server", async () => {
  const names = new DnsResolver(["127.0.0.1:1"]);
  assert.ok((await names.addresses("localhost")).includes("127.0.0.1"));
  assert.deepEqual(await names.addresses("db.localhost"), ["127.0.0.1", "::1"]);
});

test("dns: search domains apply in the order of resolv.conf", () => {
  const config = "domain old\nsearch a.local b.local. # note\noptions edns0 ndots:2\n";
  assert.deepEqual(searchOrder("x.y", config), ["x.y.a.local", "x.y.b.local", "x.y"]);
  assert.deepEqual(searchOrder("x.y.z", config), ["x.y.z", "x.y.z.a.local", "x.y.z.b.local"]);
  assert.equal(searchOrder("x.a.local", `${config}options ndots:5`)[0], "x.a.local");
  assert.deepEqual(searchOrder("x.", config), ["x."]);
  assert.deepEqual(searchOrder("x", ""), ["x"]);
});
