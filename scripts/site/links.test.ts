import assert from "node:assert/strict";
import { test } from "node:test";
import { findBrokenLinks } from "./links.ts";

function check(html: string): string[] {
  const files = { "docs/a.html": html, "index.html": '<h2 id="install">', "ring.png": "" };
  return findBrokenLinks(new Map(Object.entries(files)), "/base/");
}

test("site: relative, absolute and external links are accepted", () => {
  for (const link of ["../#install", "/base/index.html", "a.html", "#", "https://example.com/b"]) {
    assert.deepEqual(check(`<a class="link" href="${link}">`), []);
  }
  assert.deepEqual(check('<img src="/base/ring.png"> <code>&lt;a href="b.html"</code>'), []);
});

test("site: a missing page, image or anchor, and a link without the base path are broken", () => {
  assert.deepEqual(check('<a href="b.html"><img src="ring.png"><a href="../#x"><a href="/">'), [
    "docs/a.html links to docs/b.html, which does not exist",
    "docs/a.html links to docs/ring.png, which does not exist",
    "docs/a.html links to index.html, which has no anchor #x",
    "docs/a.html links to /index.html, which does not exist",
  ]);
});
