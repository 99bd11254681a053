/**
 * Import rules: imports point down the layer table. Type-only imports count like any other. Tests
 * may import any layer.
 */
import { posix } from "node:path";
import { type Finding, isTest } from "./finding.ts";
import { lineOf, type SourceText } from "./source-text.ts";

/**
 * The layers inside each folder, from top to bottom. A layer may import the rows below its own.
 * Layers in the same row do not import each other. `*` stands for the folder's own files, except
 * those that have a row of their own.
 */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  src: [
    "cli",
    "*",
    "embedded",
    "adapters app-sim backup conformance gateway rich-json",
    "kademlia",
    "server client",
    "net sim",
    "core",
  ],
  "src/cli": [
    "*",
    "dev",
    "bench kademlia convert transfer",
    "node backup inspect cluster security",
    "kv",
    "shared",
  ],
  "src/backup": ["archive", "storage"],
  "src/gateway": ["http grpc", "redis", "backend", "auth"],
  "src/gateway/redis": ["*", "commands", "session", "lua", "resp", "tasks"],
  "src/server": ["lifecycle", "transport telemetry", "admin", "runtime", "config", "disk", "*"],
  "src/client": ["*", "remote", "api", "journal", "scan", "request"],
  "src/net": ["tls *", "time-slice.ts", "generated", "tcp", "auth", "fs"],
  "src/sim": ["*", "playground", "subsystems", "cluster", "storage"],
  "src/core": [
    "wire",
    "node feed",
    "routing",
    "cross-partition",
    "dynamo commit-log cluster repair replica",
    "plans",
    "quorum journal",
    "kademlia retry stream",
    "protocol",
    "commands storage",
    "codec",
    "model",
    "base",
  ],
  "src/core/cluster": ["membership rebalance identity clocks startup", "register"],
  "src/core/routing": ["coordinator.ts", "* load"],
  "src/core/repair": ["anti-entropy tombstone-gc"],
  "src/core/dynamo": ["* handoff"],
  "src/core/quorum": ["reads", "*"],
  "src/core/replica": ["* collections key-watch secondary-index size-limit"],
  "src/core/model": ["ring crdt", "buckets", "keys causality *"],
};

/** The packages that each part of `src/` may import, in addition to `node:` modules. */
const PACKAGES: readonly (readonly [folder: string, packages: RegExp])[] = [
  ["src/", /^(valibot|@valibot\/to-json-schema)$/],
  ["src/cli/", /^commander$/],
  ["src/cli/bench/", /^@bufbuild\/protobuf/],
  ["src/cli/transfer/", /^csv-(parse|stringify)/],
  ["src/gateway/grpc/", /^(@bufbuild\/protobuf|@connectrpc\/connect)/],
  ["src/net/", /^@opentelemetry\/api$/],
  ["src/rich-json/", /^superjson$/],
  ["src/client/api/queues/", /^croner$/],
  ["src/server/config/", /^yaml$/],
  ["src/server/disk/", /^(lmdb|@harperfast\/rocksdb-js)$/],
];

/** These layers are deterministic, so they import no packages and no Node.js modules. */
const PURE = /^src\/(core|sim)\//;

export interface Import {
  readonly specifier: string;
  readonly line: number;
}

export function listImports(source: SourceText): Import[] {
  // The code view keeps the quotes but blanks strings and comments, so every match is real code.
  const pattern = /\b(?:from|import)\s*\(?\s*(["'])( *)\1/g;
  return [...source.code.matchAll(pattern)].map((match) => {
    const end = match.index + match[0].length - 1;
    const specifier = source.text.slice(end - (match[2] ?? "").length, end);
    return { specifier, line: lineOf(source.code, match.index) };
  });
}

export function findForbiddenImports(source: SourceText): Finding[] {
  return listImports(source).flatMap(({ specifier, line }) => {
    const message = checkImport(source.path, specifier) ?? checkConsole(source, specifier);
    return message === undefined ? [] : [{ path: source.path, line, message }];
  });
}

function checkImport(path: string, specifier: string): string | undefined {
  const target = resolve(path, specifier);
  const isProduct = path.startsWith("src/") && !isTest(path);
  if (target === undefined) {
    if (!isProduct || mayImportPackage(path, specifier)) return undefined;
    return `this folder may not import the package "${specifier}"`;
  }
  if (!/\.(tsx?|json)$/.test(target)) return `"${specifier}" must end in .ts`;
  if (path.startsWith("examples/") && target.startsWith("src/")) {
    return `examples use the public API: import "gramme", not "${specifier}"`;
  }
  if (!isProduct) return undefined;
  if (target.startsWith("src/sim/") && !/^src\/(sim|app-sim|cli)\//.test(path)) {
    return `only the CLI and app-sim may import the simulator ("${specifier}")`;
  }
  return checkLayers(path, target);
}

/** The console is a client of the HTTP API. Only the playground runs the simulator's code. */
function checkConsole({ path, text }: SourceText, specifier: string): string | undefined {
  if (!/^console\/(?!playground\/)/.test(path)) return undefined;
  if (!resolve(path, specifier)?.startsWith("src/")) return undefined;
  const others = text.replace(/^import type [^;]*;/gm, "");
  if (!others.includes(`"${specifier}"`)) return undefined;
  return `the console may import only types from src/ ("${specifier}")`;
}

function mayImportPackage(path: string, specifier: string): boolean {
  if (PURE.test(path)) return false;
  if (specifier.startsWith("node:")) return true;
  return PACKAGES.some(([folder, packages]) => path.startsWith(folder) && packages.test(specifier));
}

/** Compares the two files in the innermost folder that contains both. */
function checkLayers(path: string, target: string): string | undefined {
  const [from, to] = [layersOf(path), layersOf(target)];
  const depth = from.findIndex((name, index) => name !== to[index]);
  if (depth === -1) return undefined;
  const folder = from.slice(0, depth).join("/");
  const rows = LAYERS[folder];
  if (rows === undefined) return undefined;
  const rowOf = (names: readonly string[]): number =>
    rows.findIndex((row) => row.split(" ").includes(names[depth]!));
  if (rowOf(from) === -1 || rowOf(to) === -1) {
    const unknown = (rowOf(from) === -1 ? from : to)[depth];
    return `${folder}/${unknown} is not a known layer: add it to scripts/tidy/imports.ts`;
  }
  if (rowOf(from) < rowOf(to)) return undefined;
  return `${folder}/${from[depth]} may not import ${folder}/${to[depth]} (${target})`;
}

/** Returns the folders of a file, followed by its layer in the innermost one. */
function layersOf(path: string): readonly string[] {
  const [folder, name] = [posix.dirname(path), posix.basename(path)];
  return [...folder.split("/"), LAYERS[folder]?.includes(name) ? name : "*"];
}

/** Returns the imported file's path from the repository root, or undefined for a package. */
function resolve(from: string, specifier: string): string | undefined {
  if (specifier.startsWith("#src/")) return specifier.slice(1);
  return specifier.startsWith(".") ? posix.join(posix.dirname(from), specifier) : undefined;
}
