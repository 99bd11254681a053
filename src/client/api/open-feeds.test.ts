import assert from "node:assert/strict";
import { test } from "node:test";
import { type OpenFeed, OpenFeeds } from "./open-feeds.ts";

test("feeds: beyond the memory limit, the token that holds the most loses its largest feed", () => {
  const feeds = new OpenFeeds();
  const ended: string[] = [];
  const open = (prefix: string, token: string, mib: number): OpenFeed => {
    const feed: OpenFeed = {
      prefix,
      end: (error) => Promise.resolve(void ended.push(`${prefix} ${error?.code}`)),
    };
    feeds.add(feed, token);
    feeds.resize(feed, mib * 2 ** 20);
    return feed;
  };
  feeds.delete(open("closed", "a", 30));
  open("large", "a", 30);
  open("first", "b", 20);
  open("second", "b", 14);
  assert.deepEqual(ended, []);
  open("third", "b", 1);
  assert.deepEqual(ended, ["first OVERLOADED"]);
});

test("feeds: watches have a limit of their own, which one token cannot use up for others", () => {
  const feeds = new OpenFeeds();
  let endedCount = 0;
  const end = async (): Promise<void> => {
    endedCount++;
  };
  const watch = (token: string): void => feeds.add({ prefix: "", isWatch: true, end }, token);
  for (let count = 0; count < 65_536; count++) watch("a");
  assert.throws(() => watch("a"), /65536 watches are open/);
  feeds.add({ prefix: "", end }, "a");
  assert.equal(endedCount, 0);
  watch("b");
  assert.equal(endedCount, 1);
});
