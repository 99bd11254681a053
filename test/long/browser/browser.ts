/**
 * Drives Chromium for the browser tests. A test fails if its page logs an error, throws, violates
 * the Content-Security-Policy or requests another origin.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { CHROMIUM, launchChromium } from "./chromium.ts";

interface PageOptions extends BrowserContextOptions {
  /** Chromium logs every failed request. This matches "STATUS URL" of those that are expected. */
  readonly expectedFailures?: RegExp;
}

interface AxeViolation {
  readonly id: string;
  readonly impact: string;
  readonly nodes: readonly { readonly html: string; readonly failureSummary: string }[];
}

const ACTION_TIMEOUT_MS = 30_000;

let browser: Promise<Browser> | undefined;
after(async () => (await browser)?.close());

/** Defines a test that gets a new page. The tests of a file share one browser. */
export function browserTest(
  title: string,
  body: (page: Page) => Promise<void>,
  { expectedFailures, ...options }: PageOptions = {},
): void {
  void test(title, { skip: CHROMIUM.skip }, async () => {
    browser ??= launchChromium();
    const viewport = { width: 1280, height: 800 };
    const context = await (await browser).newContext({ viewport, ...options });
    context.setDefaultTimeout(ACTION_TIMEOUT_MS);
    const problems: string[] = [];
    context.on("weberror", (error) => problems.push(String(error.error().stack)));
    context.on("console", (message) => {
      if (message.type() !== "error") return;
      const text = message.text();
      const failure = /^Failed to load resource: .*?(\b\d{3}\b|net::\w+)/.exec(text)?.[1];
      const problem = `${failure ?? text} ${message.location().url}`;
      if (failure === undefined || !expectedFailures?.test(problem)) problems.push(problem);
    });
    context.on("request", (request) => {
      const isExternal = /^https?:\/\/(?!127\.0\.0\.1[:/]|localhost[:/])/.test(request.url());
      if (isExternal) problems.push(`external request: ${request.url()}`);
    });
    const page = await context.newPage();
    try {
      await body(page);
      assert.deepEqual(problems, []);
    } catch (error) {
      const text = await page.innerText("body", { timeout: 2_000 }).catch(() => "");
      console.error(`${title}\n${problems.join("\n")}\n${text.slice(0, 3_000)}`);
      throw error;
    } finally {
      await context.close();
    }
  });
}

/** Fails if axe finds a serious or critical problem in the current state of the page. */
export async function assertAccessible(page: Page): Promise<void> {
  if (await page.evaluate("typeof axe === 'undefined'")) {
    const path = createRequire(import.meta.url).resolve("axe-core/axe.min.js");
    await page.evaluate(readFileSync(path, "utf8"));
  }
  const violations = await page.evaluate<readonly AxeViolation[]>(
    "axe.run({ preload: false, resultTypes: ['violations'] }).then((all) => all.violations)",
  );
  const serious = violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .map(({ id, nodes: [first] }) => `${id}: ${first?.html} ${first?.failureSummary}`);
  assert.deepEqual(serious, []);
}
