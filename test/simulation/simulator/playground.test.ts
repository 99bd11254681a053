import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import type { PlaygroundAction } from "#src/sim/playground/actions.ts";
import { Player, type PlayerFrame } from "#src/sim/playground/player.ts";
import { SCENARIOS } from "#src/sim/playground/scenarios.ts";

const player = new Player();

/** Plays every step of a scenario, and returns the last frame and the kinds of message shown. */
function play(link: string, elapsedMs = 150): { frame: PlayerFrame; kinds: Set<string> } {
  const kinds = new Set<string>();
  let frame = player.handle({ kind: "open", link });
  for (const _ of frame.steps) {
    frame = player.handle({ kind: "act", action: { kind: "next" } });
    while (frame.isPlaying) {
      for (const { kind } of frame.flights) kinds.add(kind);
      frame = player.handle({ kind: "tick", elapsedMs });
    }
  }
  return { frame, kinds };
}

/** The messages that each technique must show, and a pattern for the outcomes of its steps. */
const EVIDENCE: Record<string, readonly [kinds: string, outcomes: RegExp]> = {
  hashing: ["stream-open stream-block", /(9|10) of 48 .* moved, and n5 now has \1\./],
  quorums: ["write write-ack read", /on n1 and n2.*stale value.*fails.*gets "milk, eggs"/],
  handoff: ["hint", /with hints on n\d.*After [12] delivered/],
  siblings: ["read-response", /2 siblings: "milk, (eggs|tea)" and "milk, (eggs|tea)".*one value/],
  "read-repair": ["digest-match read-response read-repair", /"milk, eggs", and n3 is repaired/],
  "anti-entropy": ["root-match branches-response stream-block", /transferred 1 of 25 keys/],
  gossip: ["probe indirect-probe gossip", /suspects n5.*dead.*alive/],
  delete: ["gc-collect", /still on n3.*No replica.*no space/],
  regions: [
    "write digest-match",
    /n5 and n6.*gets "milk".*own cart.*fails.*siblings on n1, .* and n6/,
  ],
  kademlia: ["find-node nodes", /found n32 and n30 .* querying \d of 40.*found n30 and n38/],
};

for (const { id, title } of SCENARIOS.slice(1)) {
  test(`playground: the scenario "${title}" shows its technique`, () => {
    const [messages, outcomes] = EVIDENCE[id]!;
    for (const seed of [1, 2]) {
      const { frame, kinds } = play(`scenario=${id}&seed=${seed}`);
      assert.deepEqual(new Set(frame.steps.map(({ state }) => state)), new Set(["done"]));
      assert.match(frame.steps.map(({ outcome }) => outcome).join(" "), outcomes);
      for (const kind of messages.split(" ")) assert.ok(kinds.has(kind), `${kind}, seed ${seed}`);
    }
  });
}

test("playground: the trace depends on the seed, and not on the frame rate", () => {
  const { traceHash } = play("scenario=handoff&seed=1", 7).frame;
  assert.equal(play("scenario=handoff&seed=1", 900).frame.traceHash, traceHash);
  assert.notEqual(play("scenario=handoff&seed=2").frame.traceHash, traceHash);
});

function randomAction(random: Random): PlaygroundAction {
  const [node, peer] = [`n${random.between(1, 6)}`, `n${random.between(1, 6)}`];
  const key = random.pick(["cart", "a:b,c&d=%", "ключ"]);
  const request = { client: random.pick(["alice", "bob"]), node, key };
  return random.pick<PlaygroundAction>([
    { kind: "put", ...request, value: `#${random.integer(100)} 🛒` },
    { kind: "put", ...request, value: "milk" },
    { kind: random.pick(["get", "delete"] as const), ...request },
    { kind: "quorum", r: random.between(1, 3), w: random.between(1, 3) },
    { kind: random.pick(["cut", "heal"] as const), node, peer },
    { kind: random.pick(["isolate", "crash", "restart", "restart", "join"] as const), node },
    { kind: "lookup", node, key },
    { kind: random.pick(["heal-all", "next"] as const) },
  ]);
}

test("playground: a link reproduces a session of arbitrary actions", () => {
  for (let seed = 0; seed < SCENARIOS.length; seed++) {
    const random = new Random(seed);
    const { id } = SCENARIOS[seed]!;
    let frame = player.handle({ kind: "open", link: `scenario=${id}&seed=${seed}` });
    for (let count = 0; count < 60; count++) {
      player.handle({ kind: "act", action: randomAction(random) });
      frame = player.handle({ kind: "tick", elapsedMs: random.integer(1_000) });
    }
    const replayed = player.handle({ kind: "open", link: frame.link });
    assert.equal(replayed.problem, undefined);
    for (const field of ["traceHash", "world", "steps", "log", "link"] as const) {
      assert.deepEqual(replayed[field], frame[field], `${field}, seed ${seed}`);
    }
  }
});

test("playground: an invalid link is reported and leaves the session as it was", () => {
  const { link } = player.handle({ kind: "open", link: "seed=5&time=10" });
  for (const [invalid, problem] of [
    ["scenario=constructor", /no such scenario/],
    ["__proto__=1", /unknown parameter/],
    ["seed=1.5", /seed must be/],
    ["n=99", /N must be/],
    ["time=1e12", /time must be/],
    ["actions=0:toString", /Action 1 is malformed/],
    ["actions=0:crash:%ff", /Action 1 is malformed/],
    ["actions=0:crash:n9", /no node n9/],
    ["actions=0:quorum:4:1", /R must be/],
    ["actions=0:next", /no step/],
    ["time=9&actions=5:heal-all,4:heal-all", /time of an action/],
    [`actions=0:get:alice:n1:${"k".repeat(41)}`, /1 to 40/],
    [`actions=${Array(501).fill("0:heal-all").join()}`, /at most 500/],
  ] as const) {
    const frame = player.handle({ kind: "open", link: invalid });
    assert.match(frame.problem ?? "", problem);
    assert.equal(frame.link, link);
  }
});

test("playground: a step stops at the next message, and a message on a cut link is lost", () => {
  player.handle({ kind: "open", link: "scenario=quorums&actions=0:cut:n1:n3,0:next" });
  const sent = player.handle({ kind: "pause" });
  assert.deepEqual(sent.flights.map(({ to, isLost }) => `${to} ${isLost}`).toSorted(), [
    "n2 false",
    "n3 true",
  ]);
  const stepped = player.handle({ kind: "step" });
  assert.ok(stepped.now >= 40 && stepped.now <= 43 && !stepped.isPlaying);
});

test("playground: a step whose outcome was prevented is reported as missed", () => {
  const link = "scenario=quorums&time=61000&actions=0:crash:n1,0:next";
  assert.equal(player.handle({ kind: "open", link }).steps[0]!.state, "missed");
});
