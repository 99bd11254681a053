import assert from "node:assert/strict";
import { test } from "node:test";
import { FROM_NOW, type NewsTold } from "../../core/wire/news-codec.ts";
import { checkSettings, firstLayout } from "../config/cluster-settings.ts";
import { NewsBoard } from "./news-board.ts";

const LAYOUT = firstLayout(checkSettings({ id: "n0", listen: "127.0.0.1:1", partitions: 16 }));
const HOST = { layout: () => LAYOUT, onFact: () => () => {} };

function ask(board: NewsBoard, from: number): Promise<NewsTold> {
  return new Promise((tell) => board.ask({ kind: "news-ask", id: 0, from, under: "a" }, tell));
}

test("news: an answer that was lost is told again, until it is forgotten", async () => {
  const board = new NewsBoard(HOST);
  const { next } = await ask(board, FROM_NOW);
  const waiting = ask(board, next);
  for (const topic of ["a1", "b", "a2"]) board.post({ topic, body: new Uint8Array(0) });
  const told = await waiting;
  assert.deepEqual([told.items.map(({ topic }) => topic), told.hasGap], [["a1", "a2"], false]);
  assert.deepEqual(await ask(board, next), told);
  const body = new Uint8Array(1024 * 1024);
  for (let i = 0; i < 40; i++) board.post({ topic: "b", body });
  assert.ok((await ask(board, next)).hasGap);
  assert.ok((await ask(new NewsBoard(HOST), next)).hasGap, "after a restart");
});
