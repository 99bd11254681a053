/**
 * Configures VitePress for scripts/site.ts. The pages are the Markdown files of the repository, at
 * the same paths. This file is JavaScript because VitePress is absent when `tsc` runs.
 *
 * A link to an HTML file that VitePress did not write needs a `target`, which bypasses its router.
 */
import { fileURLToPath } from "node:url";
import {
  createSidebar,
  FOLDER_SUFFIX,
  pathInSite,
  siteLink,
} from "../../dist/scripts/site/pages.js";
import { anchorOf } from "../../dist/scripts/tidy/links.js";

const vue = fileURLToPath(new URL("../node_modules/vue", import.meta.url));

/** The pages have code of 100 columns and wide tables, which the default theme is too narrow for. */
const STYLE = `
  :root:root { --vp-layout-max-width: 1640px; --vp-code-font-size: 0.8125em; }
  #app .VPDoc .content-container { max-width: 860px; }
  #app .vp-doc :is(th, td) { padding: 6px 10px; }
  #app .VPHero :is(.text, .tagline) { max-width: 900px; }`;

/** Points the relative links of a page to the places that their targets have in the site. */
function rewriteLinks({ tokens, env }) {
  for (const token of tokens.flatMap(({ children }) => children ?? [])) {
    // Vue would otherwise evaluate double braces in code spans.
    if (token.type === "code_inline") token.attrSet("v-pre", "");
    if (token.type !== "link_open") continue;
    const link = siteLink(env.relativePath, token.attrGet("href"));
    token.attrSet("href", link);
    if (link.endsWith(FOLDER_SUFFIX)) token.attrSet("target", "_self");
  }
}

export default {
  title: "Gramme",
  description: "A leaderless, replicated key-value store for TypeScript",
  srcDir: "..",
  cacheDir: "node_modules/.cache",
  rewrites: pathInSite,
  // VitePress checks only links to pages. scripts/site.ts also checks anchors and other files.
  ignoreDeadLinks: true,
  // Every page would otherwise contain the data of the whole sidebar.
  metaChunk: true,
  transformHead: ({ siteData: { base } }) => [
    ["link", { rel: "icon", href: `${base}playground/icon.svg` }],
    ["style", {}, STYLE],
  ],
  markdown: {
    anchor: { slugify: anchorOf },
    attrs: { disable: true },
    config: (markdown) => markdown.core.ruler.push("site-links", rewriteLinks),
  },
  themeConfig: {
    logo: "/playground/icon.svg",
    nav: [
      { text: "Overview", link: "/overview" },
      { text: "Quick start", link: "/docs/tutorial/quick-start" },
      { text: "All pages", link: "/docs/" },
      { text: "Playground", link: "/playground/", target: "_self" },
      { text: "Changelog", link: "/CHANGELOG" },
    ],
    sidebar: createSidebar(),
    outline: [2, 3],
    search: { provider: "local", options: { detailedView: true } },
  },
  vite: {
    // The search index is large, but a browser loads it only for a search.
    build: { chunkSizeWarningLimit: 2_000 },
    // Vite would otherwise choose the imports of Vue's dependencies by the project's own packages.
    ssr: { noExternal: true },
    // The pages are outside site/, so they would not find Vue by themselves.
    resolve: {
      alias: [{ find: /^vue(\/server-renderer)?$/, replacement: `${vue}$1` }],
    },
  },
};
