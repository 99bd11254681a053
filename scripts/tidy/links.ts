/**
 * Checks that relative links in Markdown pages point to existing files and headings. External links
 * are not checked, because that would make the result depend on the network.
 */
import type { Finding } from "./finding.ts";
import { lineOf } from "./source-text.ts";

/** `read` returns the text of a page, "" for any other path, or undefined if it is missing. */
export function findDeadLinks(
  path: string,
  text: string,
  read: (path: string) => string | undefined,
): Finding[] {
  const prose = text.replace(/^ *(```|~~~)[^]*?^ *\1|`[^`\n]+`/gm, (code) =>
    code.replace(/[^\n]/g, " "),
  );
  const links = /\]\(\s*<?([^)\s>]+)|\b(?:href|src)="([^"]+)"|^\[[^\]]+\]:\s*(\S+)/gm;
  return [...prose.matchAll(links)].flatMap((match) => {
    const target = match[1] ?? match[2] ?? match[3] ?? "";
    if (/^[a-z][a-z0-9+.-]*:/i.test(target)) return [];
    const [name = "", anchor] = target.split("#");
    const file = name === "" ? path : resolve(path, decodeURIComponent(name));
    const page = file === undefined ? undefined : read(file);
    if (page !== undefined && (anchor === undefined || anchorsOf(page).includes(anchor))) return [];
    return [{ path, line: lineOf(text, match.index), message: `"${target}" does not exist` }];
  });
}

/** Returns the anchor that GitHub generates for a heading. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w -]/g, "")
    .replaceAll(" ", "-");
}

function anchorsOf(page: string): string[] {
  return [...page.matchAll(/^#+ (.*)$/gm)].map(([, heading]) => anchorOf(heading!));
}

function resolve(from: string, target: string): string | undefined {
  const parts = target.startsWith("/") ? [] : from.split("/").slice(0, -1);
  for (const part of target.split("/")) {
    if (part === "..") {
      if (parts.pop() === undefined) return undefined;
    } else if (part !== "." && part !== "") parts.push(part);
  }
  return parts.length === 0 ? "." : parts.join("/");
}
