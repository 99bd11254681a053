/**
 * Checks the project rules that the compiler and the linter do not cover. It runs in `npm run
 * check` and as a test. Each rule is a pure function in scripts/tidy/.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { findBannedWords } from "./tidy/bans.ts";
import { formatFinding, type Finding } from "./tidy/finding.ts";
import { findForbiddenImports } from "./tidy/imports.ts";
import { findDeadLinks } from "./tidy/links.ts";
import {
  findMissingEntryPoints,
  findInstallScripts,
  findLockedHosts,
  findLooseVersions,
  findMissingPlatforms,
  findOtherPeerVersions,
  findUndeniedScripts,
  type Lock,
  type Manifest,
} from "./tidy/manifest.ts";
import {
  findBadName,
  findDuplicateTypeNames,
  findLargeFolders,
  findLongLines,
  findMissingHeader,
} from "./tidy/shape.ts";
import { readSource, type SourceText } from "./tidy/source-text.ts";

const SOURCE_RULES: readonly ((source: SourceText) => Finding[])[] = [
  findBannedWords,
  findForbiddenImports,
  findLongLines,
  findMissingHeader,
  findBadName,
];

const IGNORED_FOLDERS = new Set([
  ".git",
  "dist",
  "node_modules",
  "coverage",
  "fixtures",
  "generated",
]);

/** Checks the repository in the current folder, which must have been built. */
function tidy(): Finding[] {
  const paths = listFiles(".");
  const sources = paths
    .filter((path) => /^(src|console|test|bench|examples|scripts)\/.*\.tsx?$/.test(path))
    .map((path) => readSource(path, readFileSync(path, "utf8")));
  return [
    ...sources.flatMap((source) => SOURCE_RULES.flatMap((rule) => rule(source))),
    ...findLargeFolders(paths),
    ...findDuplicateTypeNames(sources),
    ...[".", "site"].flatMap(checkPackage),
    ...paths
      .filter((path) => path.endsWith(".md"))
      .flatMap((path) => findDeadLinks(path, readFileSync(path, "utf8"), readPage)),
  ];
}

function checkPackage(folder: string): Finding[] {
  const manifest = readManifest(folder);
  const lock = JSON.parse(readFileSync(join(folder, "package-lock.json"), "utf8")) as Lock;
  return [
    ...findMissingEntryPoints(manifest, existsSync),
    ...findLooseVersions(manifest),
    ...findOtherPeerVersions(manifest, readManifest(".")),
    // Users install only the root package.
    ...(folder === "." ? findInstallScripts(lock) : []),
    ...findUndeniedScripts(manifest, lock),
    ...findLockedHosts(lock),
    ...findMissingPlatforms(lock),
  ].map((finding) => ({ ...finding, path: join(folder, finding.path) }));
}

function readManifest(folder: string): Manifest {
  return JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as Manifest;
}

function readPage(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  return path.endsWith(".md") ? readFileSync(path, "utf8") : "";
}

function listFiles(folder: string): string[] {
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    if (IGNORED_FOLDERS.has(entry.name)) return [];
    const path = folder === "." ? entry.name : `${folder}/${entry.name}`;
    return entry.isDirectory() ? listFiles(path) : [path];
  });
}

function main(): void {
  const findings = tidy();
  for (const finding of findings) console.error(formatFinding(finding));
  if (findings.length === 0) return console.log("tidy: no problems");
  console.error(`tidy: ${findings.length} problems`);
  process.exitCode = 1;
}

main();
