/**
 * Sends requests with boundary values to every port of real nodes. No request may stop a node,
 * cause an internal error, stay without a response, or block the event loop for long. See
 * "Request fuzzer" in docs/internals/testing.md.
 *
 * A run consists of episodes, each with its own seed and cluster. An episode consists of rounds, in
 * which requests for one port are sent together. After a failure, the episode is repeated with the
 * requests of its last round sent one by one, to find the request at fault.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { inspect } from "node:util";
import { Random } from "#src/core/base/random.ts";
import { FIRST_SEED } from "../../support/seeds.ts";
import { cpuMs } from "../../support/turn-meter.ts";
import { FieldValues, LARGE_KEYS, STORED_KEYS, type StoredKey } from "./field-values.ts";
import { FuzzedCluster, type FuzzedPort, type RoundResult } from "./fuzzed-cluster.ts";
import { GRPC_PORT } from "./grpc-requests.ts";
import { HTTP_PORT } from "./http-requests.ts";
import { FRAME_PORT, NATIVE_PORT } from "./native-requests.ts";
import { REDIS_PORT, restore, restoreLarge } from "./redis-requests.ts";

const REQUESTS = Number(process.env["GRAMME_FUZZ"] ?? 6_000);
/** The most CPU time that one request may take without letting other work run. */
const TURN_MS_MAX = 500;
const RESPONSE_MS_MAX = 90_000;
/** After a change to the layout, a request may wait for a member that does not exist. */
const ADMIN_IDLE_MS = 100;
/** A large request may take long if it lets other work run. Its episode ends after this time. */
const LARGE_CPU_MS = 1_500;

const PORTS: readonly FuzzedPort[] = [NATIVE_PORT, REDIS_PORT, FRAME_PORT, HTTP_PORT, GRPC_PORT];

interface Round {
  readonly port: FuzzedPort;
  readonly size: number;
  readonly isAdmin?: true;
  readonly isLarge?: true;
}

interface Episode {
  readonly seed: number;
  readonly nodes: 1 | 3;
  readonly wellFormedShare: number;
  readonly rounds: readonly Round[];
  /** The subject of all rounds. Without it, the rounds draw small keys. */
  readonly largeKey?: StoredKey;
}

interface Failure {
  readonly round: number;
  readonly requests: readonly unknown[];
  readonly cause: unknown;
}

type Totals = Map<FuzzedPort, RoundResult & { readonly cpuMs: number }>;

function roundsOf(counts: readonly number[], options: Partial<Round> = {}): Round[] {
  return PORTS.flatMap((port, at) => {
    return Array<Round>(counts[at]!).fill({ port, size: port.roundRequests, ...options });
  });
}

/** Cheap requests get the most rounds: those on the native port, and those on a single node. */
function boundaryEpisode(seed: number): Episode {
  const random = new Random(seed);
  const nodes = seed % 4 === 1 ? 3 : 1;
  const isShort = nodes === 3 || seed % 4 === 2;
  const data = roundsOf(isShort ? [5, 2, 1, 1, 1] : [480, 16, 4, 4, 4]);
  const admin = roundsOf([1, 1, 2, 1, 1], { isAdmin: true });
  random.shuffle(data);
  random.shuffle(admin);
  return { seed, nodes, wellFormedShare: isShort ? 0.75 : 0.05, rounds: [...data, ...admin] };
}

function largeEpisode(seed: number): Episode {
  const rounds = roundsOf([3, 6, 1, 1, 1], { size: 1, isLarge: true });
  new Random(seed).shuffle(rounds);
  return { seed, nodes: seed % 4 === 0 ? 3 : 1, wellFormedShare: 1, rounds };
}

/** The members of a collection are too slow to store for many requests, but a value is not. */
function largeKeyEpisode(seed: number): Episode {
  const largeKey = LARGE_KEYS[seed % LARGE_KEYS.length]!;
  const rounds = roundsOf([0, largeKey.dataType === "text" ? 120 : 30, 0, 0, 0], { size: 1 });
  return { seed, nodes: 1, wellFormedShare: 1, rounds, largeKey };
}

test("fuzz: boundary values in requests stop no node", async (t) => {
  const totals: Totals = new Map();
  for (let seed = FIRST_SEED; !isComplete(totals); seed++) {
    await check(boundaryEpisode(seed), totals);
  }
  report(t, totals);
  for (const [{ name }, { succeeded }] of totals) {
    assert.ok(succeeded > 0, `${name}: every request failed, so the generator is out of date`);
  }
});

test("fuzz: huge and repeated fields block no node", async (t) => {
  const totals: Totals = new Map();
  for (let episode = 0; episode < REQUESTS / 500_000; episode++) {
    await check(largeEpisode(FIRST_SEED + episode), totals);
  }
  report(t, totals);
});

test("fuzz: commands on large collections and values block no node", async (t) => {
  const totals: Totals = new Map();
  for (let episode = 0; episode < Math.max(LARGE_KEYS.length, REQUESTS / 100_000); episode++) {
    await check(largeKeyEpisode(FIRST_SEED + episode), totals);
  }
  report(t, totals);
});

function isComplete(totals: Totals): boolean {
  return [...totals.values()].reduce((sum, { handled }) => sum + handled, 0) >= REQUESTS;
}

function report(t: TestContext, totals: Totals): void {
  for (const [{ name }, { handled, succeeded, cpuMs: spentMs }] of totals) {
    const seconds = (spentMs / 1_000).toFixed(1);
    t.diagnostic(
      `${name}: ${handled} requests, ${succeeded} without an error, ${seconds} s of CPU`,
    );
  }
}

class BlockedError extends Error {}

async function check(episode: Episode, totals: Totals): Promise<void> {
  const first = await run(episode, totals, undefined);
  if (first === undefined) return;
  const isolated = await run(episode, new Map(), first.round);
  // A long turn may also be the sum of a round's requests, or a pause of the garbage collector.
  if (isolated === undefined && first.cause instanceof BlockedError) return;
  const { round, requests, cause } = isolated ?? first;
  const { port } = episode.rounds[round]!;
  const options = { depth: 8, maxArrayLength: 12, maxStringLength: 600 };
  const shown = requests.map((request) => inspect(port.describe(request), options));
  throw new Error(
    `--first-seed ${episode.seed} fails in round ${round} with ${inspect(cause)}\n` +
      `after ${requests.length} request(s) to the ${port.name} port:\n${shown.join("\n")}`,
  );
}

/** With `isolatedRound`, sends the requests of that round one by one, and stops after it. */
async function run(
  { seed, nodes, wellFormedShare, rounds, largeKey }: Episode,
  totals: Totals,
  isolatedRound: number | undefined,
): Promise<Failure | undefined> {
  const random = new Random(seed).fork("requests");
  const values = new FieldValues(random, random.chance(0.5) ? "{t}" : "");
  values.wellFormedShare = wellFormedShare;
  if (largeKey !== undefined) values.subject = largeKey;
  await using cluster = await FuzzedCluster.start(nodes);
  for (const key of STORED_KEYS) await restore(cluster.nodes[0]!, values.keyPrefix + key.name, key);
  for (const [round, { port, size, isAdmin = false, isLarge = false }] of rounds.entries()) {
    const target = random.pick(cluster.nodes);
    if (largeKey !== undefined) {
      await restoreLarge(target, values.keyPrefix + largeKey.name, largeKey);
    }
    const startMs = cpuMs();
    // Few requests change the key if most are rejected, and restoring it is expensive.
    const isNewSubject = largeKey === undefined && (wellFormedShare > 0.5 || round % 8 === 0);
    if (isNewSubject) values.subject = random.pick(STORED_KEYS);
    const { subject } = values;
    values.isAdmin = isAdmin;
    const drawn = Array.from({ length: size }, () => {
      for (;;) {
        values.isLarge = isLarge;
        values.startRequest();
        const request = port.draw(values, target);
        if (!values.isLarge) return request;
      }
    });
    const { idleTime } = performance.nodeTiming;
    const mayBeLong = isLarge || largeKey !== undefined;
    const isOver = (): boolean => {
      if (mayBeLong) return cpuMs() - startMs > LARGE_CPU_MS;
      return isAdmin && performance.nodeTiming.idleTime - idleTime > ADMIN_IDLE_MS;
    };
    let requests = drawn;
    try {
      if (isNewSubject && !isAdmin) {
        await watch(cluster, restore(target, values.keyPrefix + subject.name, subject), isOver);
      }
      for (requests of round === isolatedRound ? drawn.map((request) => [request]) : [drawn]) {
        cluster.takeLongestTurnMs();
        const result = await watch(cluster, port.send(requests, target), isOver);
        const turnMs = Math.round(cluster.takeLongestTurnMs());
        if (turnMs > TURN_MS_MAX) throw new BlockedError(`a turn took ${turnMs} ms of CPU time`);
        if (result === undefined && mayBeLong) return undefined;
        const before = totals.get(port) ?? { handled: 0, succeeded: 0, cpuMs: 0 };
        totals.set(port, {
          handled: before.handled + (result?.handled ?? 0),
          succeeded: before.succeeded + (result?.succeeded ?? 0),
          cpuMs: before.cpuMs + cpuMs() - startMs,
        });
      }
    } catch (cause) {
      return { round, requests, cause: cluster.error ?? cause };
    }
    if (isolatedRound === undefined ? isComplete(totals) : round === isolatedRound) break;
  }
  return undefined;
}

/** Waits for the work, and rejects if the cluster fails. Returns undefined once `isOver` holds. */
async function watch<T>(
  cluster: FuzzedCluster,
  work: Promise<T>,
  isOver: () => boolean,
): Promise<T | undefined> {
  const startedAt = performance.now();
  let timer: NodeJS.Timeout | undefined;
  const interrupted = new Promise<undefined>((resolve, reject) => {
    timer = setInterval(() => {
      if (cluster.error !== undefined || isOver()) resolve(undefined);
      if (performance.now() - startedAt > RESPONSE_MS_MAX) reject(new Error("no response arrived"));
    }, 10);
  });
  const result = await Promise.race([work, interrupted]).finally(() => clearInterval(timer));
  assert.ifError(cluster.error);
  return result;
}
