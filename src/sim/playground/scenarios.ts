/**
 * The guided scenarios. A step only takes actions that a user could take. It ends when the state of
 * the simulated nodes shows its outcome, and the outcome's text is built from that state.
 */
import type { SimulationOptions } from "../cluster/settings.ts";
import type { PlaygroundAction } from "./actions.ts";
import { counted } from "./narration.ts";
import { OverlayWorld } from "./overlay-world.ts";
import { RingWorld } from "./ring-world.ts";
import type { OverlaySnapshot, RingSnapshot, Topic, WorldSnapshot } from "./snapshot.ts";
import type { World } from "./world.ts";

export interface GuidedStep<S extends WorldSnapshot = WorldSnapshot> {
  readonly title: string;
  readonly text: string;
  actions(state: S): readonly PlaygroundAction[];
  /** Returns false until the outcome is reached. `count` counts events since the step began. */
  outcome(state: S, count: (kind: string) => number): string | false;
}

interface ScenarioSummary {
  readonly id: string;
  readonly title: string;
  readonly summary: string;
  /** The messages that the page shows at first. */
  readonly topics: readonly Topic[];
  /** The initial speed of playback. A scenario with many messages plays faster. */
  readonly speed: number;
}

export interface GuidedScenario extends ScenarioSummary {
  create(seed: number, replicas: number): World;
  readonly steps: readonly GuidedStep[];
}

const KEY = "cart";
const PRODUCTS = [
  "apples beans bread butter cheese cocoa coffee dates figs flour garlic grapes",
  "honey jam lemons lentils oats olives onions pasta pears rice salt sugar",
].flatMap((line) => line.split(" "));
const DATA_TOPICS: readonly Topic[] = ["request", "hint", "repair", "transfer"];
const NO_HINTS = { hintedHandoff: false };
const HEAL: PlaygroundAction = { kind: "heal-all" };

function onRing(
  {
    topics = DATA_TOPICS,
    speed = 1,
    ...about
  }: Pick<ScenarioSummary, "id" | "title" | "summary"> & Partial<ScenarioSummary>,
  options: Omit<SimulationOptions, "seed">,
  steps: readonly GuidedStep<RingSnapshot>[],
): GuidedScenario {
  const create = (seed: number, replicas: number): World =>
    new RingWorld({ ...options, seed, replicas });
  return { ...about, topics, speed, create, steps };
}

function put(client: string, node: string, value: string, key = KEY): PlaygroundAction {
  return { kind: "put", client, node, key, value };
}

function get(client: string, node: string): PlaygroundAction {
  return { kind: "get", client, node, key: KEY };
}

function fill(count: number): PlaygroundAction[] {
  return PRODUCTS.slice(0, count).map((key) => put("alice", "n1", "in stock", key));
}

/** Whether the latest request has this status, and no request is open. */
function ended({ requests }: RingSnapshot, status = "ok"): boolean {
  return requests.at(-1)?.status === status && requests.every((each) => each.status !== "open");
}

function settled(state: RingSnapshot): boolean {
  return ended(state) && state.keys.every(({ isConverged }) => isConverged);
}

function replicasOf({ keys }: RingSnapshot): readonly string[] {
  return keys.find(({ name }) => name === KEY)!.replicas;
}

function holdersOf({ nodes }: RingSnapshot, value: string): string[] {
  return nodes
    .filter(({ copies }) => copies.get(KEY)?.values.some(({ text }) => text === value))
    .map(({ id }) => id);
}

function listed(names: readonly string[]): string {
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;
}

/** The number of running nodes whose failure detector has n5 in this state. */
function votes({ nodes }: RingSnapshot, state: string): number {
  return nodes.filter(({ isUp, peers }) => isUp && peers.get("n5") === state).length;
}

const FIRST_WRITE: GuidedStep<RingSnapshot> = {
  title: "Write a cart",
  text: "Alice writes a value. The coordinator sends it to all N replicas and waits for W of them.",
  actions: () => [put("alice", "n1", "milk")],
  outcome: (state) => settled(state) && `The cart is on ${listed(holdersOf(state, "milk"))}.`,
};

const SANDBOX = onRing(
  {
    id: "sandbox",
    title: "Sandbox",
    summary: "Write from several clients, cut links and crash nodes. Or choose a guided scenario.",
  },
  { nodes: 6, members: 5 },
  [],
);

const HASHING = onRing(
  {
    id: "hashing",
    title: "Consistent hashing",
    summary: "When a node joins, it takes its share of the partitions, and the rest stay in place.",
    speed: 4,
  },
  { nodes: 5, members: 4 },
  [
    {
      title: "Write 12 keys",
      text: "The hash of a key selects one of 16 partitions, and each partition has N replicas.",
      actions: () => fill(12),
      outcome: (state) =>
        settled(state) &&
        `The keys fall into ${new Set(state.keys.map((key) => key.partition)).size} partitions.`,
    },
    {
      title: "Add n5",
      text: "The members agree on a new layout, and n5 copies the partitions that it will own.",
      actions: () => [{ kind: "join", node: "n5" }],
      outcome: ({ owners, isChanging }, count) =>
        !isChanging &&
        owners.flat().includes("n5") &&
        `${count("partition-received")} of ${owners.flat().length} partition replicas have ` +
          `moved, and n5 now has ${owners.flat().filter((node) => node === "n5").length}.`,
    },
  ],
);

const QUORUMS = onRing(
  {
    id: "quorums",
    title: "Quorums",
    summary: "With R + W > N, every read reaches at least one replica that has the latest write.",
  },
  { nodes: 3, config: NO_HINTS },
  [
    FIRST_WRITE,
    {
      title: "Write without n3",
      text: "The links of n3 are cut. The other two replicas are enough for W=2.",
      actions: () => [{ kind: "isolate", node: "n3" }, put("alice", "n1", "milk, eggs")],
      outcome: (state) =>
        ended(state) && `The new cart is on ${listed(holdersOf(state, "milk, eggs"))}.`,
    },
    {
      title: "Read n3 with R=1",
      text: "R + W is now 3, so the read and the write need not have a replica in common.",
      actions: () => [{ kind: "quorum", r: 1, w: 2 }, get("bob", "n3")],
      outcome: (state) =>
        ended(state) &&
        state.requests.at(-1)!.values[0] === "milk" &&
        'Bob gets the stale value "milk".',
    },
    {
      title: "Read n3 with R=2",
      text: "n3 cannot reach a second replica.",
      actions: () => [{ kind: "quorum", r: 2, w: 2 }, get("bob", "n3")],
      outcome: (state) => ended(state, "fail") && "The read fails instead of returning stale data.",
    },
    {
      title: "Read n2 with R=2",
      text: "The majority side has a quorum.",
      actions: () => [get("bob", "n2")],
      outcome: (state) => ended(state) && `Bob gets ${state.requests.at(-1)!.result}.`,
    },
  ],
);

const HANDOFF = onRing(
  {
    id: "handoff",
    title: "Hinted handoff",
    summary: "In a sloppy quorum, fallback nodes store the writes of replicas that are down.",
  },
  { nodes: 5 },
  [
    FIRST_WRITE,
    {
      title: "Crash two replicas and write",
      text: "One replica is not enough for W=2, so the coordinator also writes to fallback nodes.",
      actions: (state) => {
        const [first, ...others] = replicasOf(state);
        const crashes = others.map((node) => ({ kind: "crash", node }) as const);
        return [...crashes, put("alice", first!, "milk, eggs")];
      },
      outcome: (state) => {
        const fallbacks = state.nodes.filter(({ hints }) => hints.length > 0).map(({ id }) => id);
        if (!ended(state) || fallbacks.length === 0) return false;
        return `The write has succeeded, with hints on ${listed(fallbacks)}.`;
      },
    },
    {
      title: "Restart the replicas",
      text: "A fallback delivers its hint when the replica returns, and then removes the hint.",
      actions: (state) => replicasOf(state).map((node) => ({ kind: "restart", node })),
      outcome: (state, count) =>
        settled(state) &&
        state.nodes.every(({ hints }) => hints.length === 0) &&
        `After ${counted(count("hint-delivered"), "delivered hint")}, all replicas are equal.`,
    },
  ],
);

const SIBLINGS = onRing(
  {
    id: "siblings",
    title: "Siblings",
    summary: "Two clients change one shopping cart during a partition, and neither write is lost.",
  },
  { nodes: 3 },
  [
    FIRST_WRITE,
    {
      title: "Bob reads the cart",
      text: "A read returns a context, which identifies the versions that a later write replaces.",
      actions: () => [get("bob", "n3")],
      outcome: (state) => ended(state) && `Bob gets ${state.requests.at(-1)!.result}.`,
    },
    {
      title: "Cut n3 off and write on both sides",
      text: "With W=1, both sides accept a write. Alice adds eggs, and Bob adds tea.",
      actions: () => [
        { kind: "isolate", node: "n3" },
        { kind: "quorum", r: 2, w: 1 },
        put("alice", "n1", "milk, eggs"),
        put("bob", "n3", "milk, tea"),
      ],
      outcome: (state) =>
        ended(state) &&
        holdersOf(state, "milk, eggs").length > 1 &&
        "Each side has its own version of the cart.",
    },
    {
      title: "Heal and read",
      text: "Neither version vector includes the other, so the replicas keep both values.",
      actions: () => [HEAL, { kind: "quorum", r: 3, w: 2 }, get("alice", "n1")],
      outcome: (state) =>
        settled(state) &&
        state.requests.at(-1)!.values.length > 1 &&
        `Alice gets ${state.requests.at(-1)!.result}.`,
    },
    {
      title: "Merge the siblings",
      text: "Alice writes the merged cart with the context of her read, which covers both values.",
      actions: () => [put("alice", "n1", "milk, eggs, tea")],
      outcome: (state) =>
        settled(state) &&
        state.nodes.every(({ copies }) => copies.get(KEY)?.values.length === 1) &&
        "Every replica has one value again.",
    },
  ],
);

const READ_REPAIR = onRing(
  {
    id: "read-repair",
    title: "Read repair",
    summary: "A read updates the stale replicas that it finds. Hints are turned off here.",
  },
  { nodes: 3, config: NO_HINTS },
  [
    FIRST_WRITE,
    {
      title: "Make n3 miss a write",
      text: "The link from the coordinator to n3 is cut while Alice writes.",
      actions: () => [{ kind: "cut", node: "n1", peer: "n3" }, put("alice", "n1", "milk, eggs")],
      outcome: (state) =>
        ended(state) && holdersOf(state, "milk").includes("n3") && "n3 still has the old cart.",
    },
    {
      title: "Heal and read with R=3",
      text: "The coordinator sends a digest of its copy. Only a replica that differs returns data.",
      actions: () => [HEAL, { kind: "quorum", r: 3, w: 2 }, get("bob", "n1")],
      outcome: (state, count) =>
        settled(state) &&
        count("read-repaired") > 0 &&
        `Bob gets ${state.requests.at(-1)!.result}, and n3 is repaired.`,
    },
  ],
);

const ANTI_ENTROPY = onRing(
  {
    id: "anti-entropy",
    title: "Merkle anti-entropy",
    summary: "Replicas compare hash trees to repair keys that nobody reads. Hints are turned off.",
    topics: [...DATA_TOPICS, "anti-entropy"],
    speed: 4,
  },
  { nodes: 3, config: NO_HINTS },
  [
    {
      title: "Write 24 keys",
      text: "Each replica keeps one Merkle tree per partition, and updates it with every write.",
      actions: () => fill(24),
      outcome: (state) => settled(state) && `All replicas have the ${state.keys.length} keys.`,
    },
    {
      title: "Crash n3 and write one more",
      text: "The write succeeds on the other two replicas.",
      actions: () => [{ kind: "crash", node: "n3" }, put("alice", "n1", "milk")],
      outcome: (state, count) =>
        ended(state) && count("peer-lost") > 1 && "n3 lacks one key, and no node knows which.",
    },
    {
      title: "Restart n3",
      text: "The nodes compare root hashes, and descend only into the branches that differ.",
      actions: () => [{ kind: "restart", node: "n3" }],
      outcome: (state, count) =>
        settled(state) &&
        count("keys-moved") > 0 &&
        `Anti-entropy has transferred ${count("keys-moved")} of ${state.keys.length} keys.`,
    },
  ],
);

const GOSSIP = onRing(
  {
    id: "gossip",
    title: "Failure detection",
    summary: "Nodes probe each other at random, and spread what they find by gossip (SWIM).",
    topics: ["gossip"],
    speed: 2,
  },
  { nodes: 5 },
  [
    {
      title: "Crash n5",
      text: "When a probe gets no response, the sender asks other nodes to probe n5 as well.",
      actions: () => [{ kind: "crash", node: "n5" }],
      outcome: (state) => votes(state, "suspect") > 0 && "The first node suspects n5.",
    },
    {
      title: "Wait for the verdict",
      text: "The suspicion spreads by gossip. n5 has a few seconds to refute it.",
      actions: () => [],
      outcome: (state) => votes(state, "dead") === 4 && "All four nodes consider n5 dead.",
    },
    {
      title: "Restart n5",
      text: "n5 returns with a higher generation, which overrides the verdict.",
      actions: () => [{ kind: "restart", node: "n5" }],
      outcome: (state) => votes(state, "alive") === 4 && "All four nodes consider n5 alive.",
    },
  ],
);

const DELETE = onRing(
  {
    id: "delete",
    title: "Deletes stay deleted",
    summary: "A tombstone remains until every replica has it, so an old copy cannot come back.",
    topics: [...DATA_TOPICS, "gc"],
  },
  { nodes: 3 },
  [
    FIRST_WRITE,
    {
      title: "Crash n3 and delete",
      text: "The delete replaces the value with a tombstone, which keeps the version vector.",
      actions: () => [
        { kind: "crash", node: "n3" },
        { kind: "delete", client: "alice", node: "n1", key: KEY },
      ],
      outcome: (state) =>
        ended(state) && `The old value is still on ${listed(holdersOf(state, "milk"))}.`,
    },
    {
      title: "Restart n3",
      text: "The tombstone's version vector covers the old value, so the tombstone wins the merge.",
      actions: () => [{ kind: "restart", node: "n3" }],
      outcome: (state) => holdersOf(state, "milk").length === 0 && "No replica has the old value.",
    },
    {
      title: "Wait for tombstone GC",
      text: "The replicas confirm that no copy of the value remains, and remove the tombstone.",
      actions: () => [],
      outcome: ({ nodes }) =>
        nodes.every(({ copies }) => !copies.has(KEY)) && "The key takes no space on any node.",
    },
  ],
);

const EU = ["n1", "n2", "n3"];
const US = ["n4", "n5", "n6"];

const REGIONS = onRing(
  {
    id: "regions",
    title: "Two regions",
    summary: "Each region has its own replicas, so a local quorum never waits for the other one.",
  },
  { nodes: 6, regions: [...EU.map(() => "eu"), ...US.map(() => "us")] },
  [
    {
      title: "Write in eu",
      text: "Two replicas in eu are enough. One message goes to us, where a replica passes it on.",
      actions: () => [put("alice", "n1", "milk")],
      outcome: (state, count) => FIRST_WRITE.outcome(state, count),
    },
    {
      title: "Bob reads in us",
      text: "A local read queries only the replicas in its own region.",
      actions: () => [get("bob", "n4")],
      outcome: (state) => ended(state) && `Bob gets ${state.requests.at(-1)!.result}.`,
    },
    {
      title: "Cut the regions apart and write",
      text: "Alice adds eggs in eu, and Bob adds tea in us. Each side still has a local quorum.",
      actions: () => [
        ...EU.flatMap((node) => US.map((peer) => ({ kind: "cut", node, peer }) as const)),
        put("alice", "n1", "milk, eggs"),
        put("bob", "n4", "milk, tea"),
      ],
      outcome: (state) =>
        ended(state) &&
        holdersOf(state, "milk").length === 0 &&
        "Both writes have succeeded, and each region has its own cart.",
    },
    {
      title: "Read with each-quorum",
      text: "This level needs a majority of the replicas in every region.",
      actions: () => [{ kind: "quorum", r: "each-quorum", w: "local-quorum" }, get("bob", "n4")],
      outcome: (state) => ended(state, "fail") && "The read fails instead of missing a write.",
    },
    {
      title: "Heal the link",
      text: "Each region delivers the write that the other has missed.",
      actions: () => [HEAL, { kind: "quorum", r: "local-quorum", w: "local-quorum" }],
      outcome: (state) =>
        state.keys.every(({ isConverged }) => isConverged) &&
        `Both carts are siblings on ${listed(holdersOf(state, "milk, tea"))}.`,
    },
  ],
);

function lookupOutcome({ lookup, nodes }: OverlaySnapshot): string | false {
  if (lookup?.result === undefined) return false;
  const { closest, hops } = lookup.result;
  const cost = `${counted(hops, "hop")}, by querying ${lookup.queried.length} of ${nodes.length}`;
  return `${lookup.node} has found ${listed(closest)} in ${cost} nodes.`;
}

const LOOKUP_STEPS: readonly GuidedStep<OverlaySnapshot>[] = [
  {
    title: "Look up a key",
    text: "Each queried node returns the contacts whose IDs are closest to the key's ID by XOR.",
    actions: () => [{ kind: "lookup", node: "n5", key: KEY }],
    outcome: lookupOutcome,
  },
  {
    title: "Crash the closest node and repeat",
    text: "A query that times out is skipped, and the lookup continues with the next contact.",
    actions: ({ lookup }) => [
      ...(lookup?.result?.closest ?? [])
        .slice(0, 1)
        .map((node) => ({ kind: "crash", node }) as const),
      { kind: "lookup", node: "n5", key: KEY },
    ],
    outcome: lookupOutcome,
  },
];

const KADEMLIA: GuidedScenario = {
  id: "kademlia",
  title: "Kademlia lookup",
  summary: "Each of 40 nodes knows only a few others, and finds any key in O(log n) hops.",
  topics: ["request"],
  speed: 1,
  create: (seed) => new OverlayWorld(seed),
  steps: LOOKUP_STEPS,
};

export const SCENARIOS: readonly GuidedScenario[] = [
  SANDBOX,
  HASHING,
  QUORUMS,
  HANDOFF,
  SIBLINGS,
  READ_REPAIR,
  ANTI_ENTROPY,
  GOSSIP,
  DELETE,
  REGIONS,
  KADEMLIA,
];
