/**
 * A leaderboard with 2,000 players. A sorted set keeps them in score order, so the top of the
 * board, one player's rank and any page cost about the same however many players there are.
 */
import { open } from "gramme";

await using db = await open({ memory: true });
const board = db.bucket("boards").sortedSet("season-1");

for (let n = 0; n < 2_000; n++) await board.set(`player-${n}`, n);

// Concurrent increments all count, even if they go through different nodes.
await Promise.all([board.add("ada", 1_000), board.add("ada", 990.5)]);

console.log("players:", await board.size());
console.log("top:", JSON.stringify(await board.entries({ reverse: true, limit: 2 })));

// Ranks count from 0.
const rank = (await board.rank("ada", { reverse: true }))!;
console.log("ada is number", rank + 1);
const neighbors = await board.entries({ reverse: true, offset: Math.max(rank - 1, 0), limit: 3 });
console.log("around ada:", neighbors.map(([player]) => player).join(", "));

console.log("with at least 1,500 points:", await board.count({ min: 1_500 }));

// A cursor is a string, so a web page can pass it back to get the next page.
const first = await board.page({ reverse: true, limit: 20 });
const second = await board.page({ reverse: true, limit: 20, cursor: first.cursor });
console.log("page 2 starts with", second.items[0]?.[0]);
