/** The faults and planned operations of a run of transactions, and the order in which they come. */
import assert from "node:assert/strict";
import { rmSync, statfsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { GrammeError, type Store } from "gramme/client";
import type { Random } from "#src/core/base/random.ts";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import { gramme } from "../../../support/clusters/cli.ts";
import { eventually } from "../../../support/eventually.ts";
import { MIB, type SmallDisks } from "../../../support/faults/small-disks.ts";
import { at } from "../../../support/ports.ts";
import { launchSpare, membersOf, NODE_FAULTS } from "../exactly-once/run-faults.ts";
import { type DefaultNodes, STEP_WITHIN_MS } from "../nodes.ts";
import { ACCOUNT_BUCKETS, LIST_BUCKETS } from "./workload.ts";

export interface Fault {
  /** A name in `FAULTS`. */
  readonly kind: string;
  readonly ms: number;
}

export interface FaultEnv extends DefaultNodes {
  readonly db: Store;
  readonly random: Random;
  /** Set if the run has the fault `full-disk`. */
  readonly disks: SmallDisks | undefined;
}

type Inject = (env: FaultEnv, node: number, ms: number) => Promise<void>;

export const BUCKETS: readonly string[] = [...ACCOUNT_BUCKETS, ...LIST_BUCKETS];
/** A run starts with these buckets in one group, unless it shards all buckets. */
export const GROUPED: readonly string[] = [ACCOUNT_BUCKETS[0]!, LIST_BUCKETS[0]!];
/** These move into a second group and back, so that a group can also be a participant. */
const MOVING: readonly string[] = [ACCOUNT_BUCKETS[1]!, LIST_BUCKETS[1]!];
export const DISK_BYTES: number = 1_024 * MIB;
const BALLAST_BYTES = 16 * MIB;

export const FAULTS: Readonly<Record<string, Inject>> = {
  ...Object.fromEntries(
    Object.entries(NODE_FAULTS).map(([kind, inject]): [string, Inject] => [
      kind,
      ({ cluster }, node, ms) => inject(cluster, node, ms),
    ]),
  ),
  async "lose-disk"({ cluster }, node, ms) {
    await cluster.kill(node);
    rmSync(cluster.directory(node), { recursive: true });
    await sleep(ms);
    await cluster.start(node);
  },
  /** The disk shrinks first, so that the file which fills it can be small. */
  async "full-disk"(env, node, ms) {
    const disk = dirname(env.cluster.directory(node));
    const { blocks, bfree, bsize } = statfsSync(disk);
    env.disks!.resize(disk, (blocks - bfree) * bsize + BALLAST_BYTES);
    const [ballast, zeros] = [join(disk, "ballast"), Buffer.alloc(2 * BALLAST_BYTES)];
    await assert.rejects(writeFile(ballast, zeros), { code: "ENOSPC" });
    const untilFull = (isFull: boolean): Promise<void> => {
      const check = async (): Promise<void> => {
        const { problems } = await viewOf(env, node);
        assert.equal(problems.map(({ code }) => code).includes("disk-full"), isFull);
      };
      return eventually(`the disk is ${isFull ? "full" : "free"}`, check, STEP_WITHIN_MS);
    };
    await untilFull(true);
    await sleep(ms);
    rmSync(ballast);
    env.disks!.resize(disk, DISK_BYTES);
    await untilFull(false);
  },
  "kill-two": (env, node, ms) => {
    const others = membersOf(env.cluster).filter((each) => each !== node);
    return killTogether(env, [node, env.random.pick(others)], ms);
  },
  "kill-all": (env, _, ms) => killTogether(env, membersOf(env.cluster), ms),
  async join(env) {
    const { cluster } = env;
    const spare = await launchSpare(cluster, cluster.addresses[membersOf(cluster)[0]!]!);
    await applyLayout(env, spare, ["--add", `n${spare}=${cluster.addresses[spare]}`]);
  },
  /** The newest member stays, so that `launchSpare` never uses a name again. */
  async remove(env, wanted) {
    const members = membersOf(env.cluster);
    const node = wanted === members.at(-1) ? members[0]! : wanted;
    await applyLayout(env, node, ["--remove", `n${node}`]);
    assert.equal(await env.cluster.ended(node), 0);
  },
  move,
  /** A move needs every member, so the cluster may cancel it. */
  async "kill-in-move"(env, node, ms) {
    const moved = move(env).catch((error: unknown) => {
      if (!GrammeError.is(error, "QUORUM_NOT_MET")) throw error;
    });
    const killed = sleep(env.random.integer(300)).then(() => killTogether(env, [node], ms));
    await Promise.all([moved, killed]);
  },
  /** Takes the next bucket out of its group. */
  async shard({ db }) {
    const name = BUCKETS.find((each) => db.bucket(each).settings().group)!;
    await db.bucket(name).configure({ group: false });
  },
};

/** Only during these may a call fail. */
export const OF_SEVERAL_NODES: ReadonlySet<string> = new Set(["kill-two", "kill-all"]);
export const WITH_NEW_NODE: ReadonlySet<string> = new Set(["join", "replace"]);

/** A run repeats these 25 kinds. Each removal follows a join, so the cluster keeps its size. */
export const DEFAULT_KINDS: readonly string[] = [
  ...["kill", "pause", "partition", "move", "lose-disk", "cut-inbound", "full-disk", "join"],
  ...["remove", "kill-two", "cut-outbound", "restart", "kill-in-move", "replace", "kill-all"],
  ...["pause", "kill", "move", "lose-disk", "partition", "kill", "pause", "move", "kill", "pause"],
];

/** This outlasts the deadline of a call, that of a silent connection, and that of a move. */
export const LONG_MS = 15_000;
const SHORT_MS = { min: 200, max: 1_800 };
/** The first fault of each of these kinds is long. */
const LONG_KINDS: ReadonlySet<string> = new Set(["kill", "pause", "partition", "kill-two"]);

export function planFaults(
  random: Random,
  count: number,
  kinds: readonly string[] = DEFAULT_KINDS,
  longMs: number = LONG_MS,
): readonly Fault[] {
  return Array.from({ length: count }, (_, index) => {
    const kind = kinds[index % kinds.length]!;
    const isLong = LONG_KINDS.has(kind) && kinds.indexOf(kind) === index;
    return { kind, ms: isLong ? longMs : random.between(SHORT_MS.min, SHORT_MS.max) };
  });
}

async function viewOf({ httpPorts }: DefaultNodes, node: number): Promise<ClusterView> {
  return (await (await fetch(`http://${at(httpPorts[node]!)}/v1/cluster`)).json()) as ClusterView;
}

async function move({ db, random }: FaultEnv): Promise<void> {
  const bucket = db.bucket(random.pick(MOVING));
  await bucket.configure({ group: !bucket.settings().group && "second" });
}

async function killTogether(
  { cluster }: FaultEnv,
  nodes: readonly number[],
  ms: number,
): Promise<void> {
  await cluster.kill(...nodes);
  await sleep(ms);
  await Promise.all(nodes.map((node) => cluster.start(node)));
}

/** Sends the change to a member other than the node that it concerns. */
async function applyLayout(
  { cluster }: FaultEnv,
  node: number,
  change: readonly string[],
): Promise<void> {
  const other = cluster.addresses[membersOf(cluster).find((each) => each !== node)!]!;
  const args = ["layout", "apply", ...change, "--node", other];
  const { code, stderr } = await gramme(args, { withinMs: STEP_WITHIN_MS });
  assert.equal(code, 0, stderr);
}
