/**
 * docs/how-to/coming-from.md translates words of other stores into ours. What it names of ours must be
 * there: each word is looked for on the page that describes its kind.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

const PROTO = "proto/gramme/v1";

interface Kind {
  readonly looks: RegExp;
  readonly pages: readonly string[];
}

const KINDS: Readonly<Record<string, Kind>> = {
  metric: { looks: /\bgramme_\w+/g, pages: ["metrics"] },
  flag: { looks: /(?<![\w-])--[a-z][\w-]*/g, pages: ["cli", "configuration"] },
  setting: {
    looks: /\b(?:config|limits|storage|http|grpc|tls)\.[a-z]\w*/g,
    pages: ["configuration"],
  },
  verb: { looks: /\bgramme [a-z]+/g, pages: ["cli", "../../README"] },
  call: { looks: /\b[a-z]\w*(?=[(<])/gi, pages: ["api", "collections"] },
  error: { looks: /\b[A-Z]+_[A-Z_]+\b/g, pages: ["api"] },
  route: { looks: /(?<![\w.])\/[\w/{}]+/g, pages: ["http"] },
};

/** The columns of ours: what stands between backticks to the right of the first. */
function ownWords(): string {
  const lines = read("../how-to/coming-from").split("\n");
  const rows = lines.filter((line) => line.startsWith("| ") && line !== "| there | here |");
  const cells = rows.map((row) =>
    row
      .split(/(?<!\\)\|/)
      .slice(2)
      .join(" "),
  );
  return [...cells.join("\n").matchAll(/`([^`]+)`/g)].map(([, word]) => word!).join("\n");
}

function read(page: string): string {
  return readFileSync(`docs/reference/${page}.md`, "utf8");
}

function wordsIn(text: string, looks: RegExp): ReadonlySet<string> {
  return new Set([...text.matchAll(looks)].map(([word]) => word));
}

/** As `KV.Put`. */
function methods(): ReadonlySet<string> {
  const files = readdirSync(PROTO).map((file) => readFileSync(`${PROTO}/${file}`, "utf8"));
  const services = [...files.join("\n").matchAll(/^service (\w+) \{(.*?)^\}/gms)];
  return new Set(
    services.flatMap(([, service, body]) =>
      [...body!.matchAll(/^ {2}rpc (\w+)/gm)].map(([, method]) => `${service}.${method}`),
    ),
  );
}

for (const [kind, { looks, pages }] of Object.entries(KINDS)) {
  test(`coming from: every ${kind} that it names is described`, () => {
    const named = wordsIn(ownWords(), looks);
    const known = wordsIn(pages.map(read).join("\n"), looks);
    assert.ok(named.size > 2, "some are named");
    assert.deepEqual(
      [...named].filter((word) => !known.has(word)),
      [],
    );
  });
}

test("coming from: every RPC that it names is in the schemas", () => {
  const named = wordsIn(ownWords(), /\b(?:KV|Replica|Admin|Kademlia)\.[A-Z]\w+/g);
  const known = methods();
  assert.ok(named.size > 10, "some are named");
  assert.deepEqual(
    [...named].filter((word) => !known.has(word)),
    [],
  );
});
