/** Reads and checks the links in the HTML files of the documentation site. */

export interface SiteLink {
  /** The page that has the link. Paths are relative to the site's folder. */
  readonly from: string;
  readonly path: string;
  readonly anchor: string;
}

const ORIGIN = "http://site.invalid";

/** Returns the links that stay on the site's web server, where the site is at the path `base`. */
export function linksOf(from: string, html: string, base: string): SiteLink[] {
  return [...html.matchAll(/<\w[^<>]*? (?:href|src)="([^"]*)"/g)]
    .map(([, link]) => new URL(link!, ORIGIN + base + from))
    .filter(({ origin }) => origin === ORIGIN)
    .map(({ pathname, hash }) => {
      const path = decodeURIComponent(pathname).replace(/\/$/, "/index.html");
      return {
        from,
        path: path.startsWith(base) ? path.slice(base.length) : path,
        anchor: decodeURIComponent(hash.slice(1)),
      };
    });
}

/** `files` has the text of each page, and an empty text for every other file. */
export function findBrokenLinks(files: ReadonlyMap<string, string>, base: string): string[] {
  return [...files]
    .flatMap(([from, html]) => linksOf(from, html, base))
    .flatMap(({ from, path, anchor }) => {
      const target = files.get(path);
      if (target === undefined) return [`${from} links to ${path}, which does not exist`];
      if (anchor === "" || target.includes(` id="${anchor}"`)) return [];
      return [`${from} links to ${path}, which has no anchor #${anchor}`];
    });
}
