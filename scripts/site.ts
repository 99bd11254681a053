/**
 * Builds the documentation site, with the playground, into dist/site/. A broken link fails it.
 *
 *     npm run site                       for the root of a web server
 *     npm run site -- --base /gramme/    for a path below it
 *
 * The generator, VitePress, has its own package in site/, so that `npm ci` does not install it.
 */
import { execFileSync } from "node:child_process";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { findBrokenLinks, linksOf } from "./site/links.ts";
import { FOLDER_SUFFIX, TEXT_SUFFIX } from "./site/pages.ts";

const OUTPUT = "dist/site";

const { base } = parseArgs({ options: { base: { type: "string", default: "/" } } }).values;
if (!base.startsWith("/") || !base.endsWith("/")) {
  console.error(`--base must start and end with a slash, got "${base}"`);
  process.exit(2);
}

const inSite = { cwd: "site", stdio: "inherit" } as const;
execFileSync("npm", ["ci", "--ignore-scripts", "--no-audit", "--prefer-offline"], inSite);
const vitepress = ["node_modules/vitepress/bin/vitepress.js", "build"];
execFileSync(process.execPath, [...vitepress, "--base", base, "--outDir", resolve(OUTPUT)], inSite);
execFileSync(process.execPath, ["dist/scripts/playground.js", join(OUTPUT, "playground")]);

const links = [...readSite()].flatMap(([from, html]) => linksOf(from, html, base));
for (const path of new Set(links.map((link) => link.path))) {
  if (path.endsWith(FOLDER_SUFFIX)) publishFolder(path.slice(0, -FOLDER_SUFFIX.length));
  else if (path.endsWith(TEXT_SUFFIX)) publishFile(path.slice(0, -TEXT_SUFFIX.length));
}

const broken = findBrokenLinks(readSite(), base);
for (const message of broken) console.error(message);
if (broken.length > 0) process.exitCode = 1;
else console.log(`Wrote the site to ${OUTPUT}. Serve that folder over HTTP at the path ${base}`);

/** A file that does not exist is left out, so that the check reports the pages that link to it. */
function publishFile(path: string): void {
  if (!existsSync(path)) return;
  mkdirSync(join(OUTPUT, dirname(path)), { recursive: true });
  copyFileSync(path, join(OUTPUT, path + TEXT_SUFFIX));
}

function publishFolder(folder: string): void {
  const names = listFiles(folder);
  for (const name of names) publishFile(join(folder, name));
  const page = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<link rel="icon" href="${base}playground/icon.svg">
<title>${folder} | Gramme</title>
<body style="font: 16px/1.7 system-ui; margin: 2rem">
<a href="${base}">Gramme</a>
<h1>${folder}</h1>
<ul>
${names.map((name) => `<li><a href="${name}${TEXT_SUFFIX}">${name}</a>`).join("\n")}
</ul>
`;
  writeFileSync(join(OUTPUT, folder + FOLDER_SUFFIX), page);
}

function readSite(): Map<string, string> {
  const read = (path: string): string => readFileSync(join(OUTPUT, path), "utf8");
  return new Map(listFiles(OUTPUT).map((path) => [path, path.endsWith(".html") ? read(path) : ""]));
}

/** Skips what running an example leaves in its folder: hidden files and dependencies. */
function listFiles(folder: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((path) => !/(^|\/)(\.|node_modules\/)/.test(path))
    .filter((path) => statSync(join(folder, path)).isFile())
    .toSorted();
}
