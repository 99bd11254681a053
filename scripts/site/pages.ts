/**
 * Maps the files of the repository to the documentation site. A Markdown file becomes a page. Any
 * other file that a page links to is published as plain text, and a folder as a list of its files.
 */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { posix } from "node:path";
import { fileURLToPath } from "node:url";

export const TEXT_SUFFIX = ".txt";
export const FOLDER_SUFFIX = "/files.html";

/** This module runs from dist/scripts/site/, and VitePress has another working directory. */
const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

interface SidebarItem {
  readonly text: string;
  readonly link?: string;
  readonly collapsed?: boolean;
  readonly items?: readonly SidebarItem[];
}

/** A web server looks for index.html, where a repository has README.md. */
export function pathInSite(path: string): string {
  if (path === "site/home.md") return "index.md";
  if (path === "README.md") return "overview.md";
  return path.replace(/(^|\/)README\.md$/, "$1index.md");
}

/** Translates a link of the page at the path `from`. A folder of pages opens its first page. */
export function siteLink(from: string, link: string): string {
  if (/^([a-z][a-z0-9+.-]*:|#)/i.test(link)) return link;
  const [name = "", ...anchor] = link.split("#");
  const path = posix.join(posix.dirname(from), name);
  if (name.endsWith(".md")) return [`/${pathInSite(path)}`, ...anchor].join("#");
  if (!statSync(ROOT + path, { throwIfNoEntry: false })?.isDirectory()) return name + TEXT_SUFFIX;
  const [page] = pagesIn(path);
  return posix.join(name, page === undefined ? FOLDER_SUFFIX : pathInSite(posix.basename(page)));
}

/** The sidebar follows docs/README.md: its headings, the labels of its lists, and its links. */
export function createSidebar(): SidebarItem[] {
  const sections = readFileSync(`${ROOT}docs/README.md`, "utf8").split(/^## /m).slice(1);
  return sections.map((section, index) => ({
    text: section.slice(0, section.indexOf("\n")),
    collapsed: index > 0,
    items: section.split(/^- /m).flatMap((part) => {
      const label = /^([^[\n]+): /.exec(part)?.[1];
      const links = [...part.matchAll(/\]\(([^)#]+\.md)\)/g)];
      const items = links.map(([, target]) => itemOf(posix.join("docs", target!)));
      return label === undefined ? items : [group(label, items)];
    }),
  }));
}

function group(text: string, items: readonly SidebarItem[]): SidebarItem {
  return { text: withoutBackticks(text), collapsed: true, items };
}

function itemOf(path: string): SidebarItem {
  const title = /^# (.*)/.exec(readFileSync(ROOT + path, "utf8"))?.[1];
  if (title === undefined) throw new Error(`${path} must start with a heading`);
  return { text: withoutBackticks(title), link: `/${pathInSite(path)}` };
}

function withoutBackticks(text: string): string {
  return text.replaceAll("`", "");
}

function pagesIn(folder: string): string[] {
  return readdirSync(ROOT + folder)
    .filter((name) => name.endsWith(".md"))
    .map((name) => posix.join(folder, name))
    .toSorted();
}
