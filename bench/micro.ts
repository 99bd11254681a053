/**
 * Microbenchmarks for the steps of a request, without sockets: record join, codec, digest, quorum
 * tracking, replica lookup and context sealing. Check these first when `stores` regresses.
 */
import { assert } from "#src/core/base/assert.ts";
import { parseSipKey } from "#src/core/base/hashes/siphash.ts";
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { createEntry } from "#src/core/model/causality/context.ts";
import { decodeRecord, digestOf, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { type Dot, putDelta, CausalRecord, REGISTER } from "#src/core/model/causality/record.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import { openContext, sealContext } from "#src/core/model/causality/sealed-context.ts";
import { QuorumTracker } from "#src/core/quorum/quorum.ts";
import { balancedPlacement } from "#src/core/model/ring/placement/balanced-placement.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { planLayout } from "#src/core/model/ring/placement/placement.ts";
import { benchWire } from "./wire.ts";

export interface MicroResult {
  readonly name: string;
  readonly nanosecondsPerOperation: number;
}

const OPERATIONS = 200_000;
/** The best trial counts, because other load on the machine can only slow a trial down. */
const TRIALS = 7;

export function benchMicro(): readonly MicroResult[] {
  return [
    ...benchRecords(),
    ...benchQuorum(),
    ...benchLayout(),
    ...benchContexts(),
    ...benchWire(),
  ];
}

function benchRecords(): readonly MicroResult[] {
  const [first, second, third] = [actor(1), actor(2), actor(3)] as const;
  const seen: CausalContext = [
    createEntry(first, 7),
    createEntry(second, 4),
    createEntry(third, 2),
  ];
  const held = new CausalRecord(seen, [dotOf(first, 7)]);
  const newer = putDelta(seen, dotOf(first, 8));
  const concurrent = putDelta([createEntry(first, 6)], dotOf(second, 5));
  const bytes = encodeRecord(held);
  return [
    measured("join: a newer write", () => held.join(newer)),
    measured("join: a concurrent write", () => held.join(concurrent)),
    measured("join: no change", () => held.join(held)),
    measured("record: encode", () => encodeRecord(held)),
    measured("record: decode", () => decodeRecord(bytes)),
    measured("record: digest of its bytes", () => digestOf(bytes)),
  ];
}

function benchQuorum(): readonly MicroResult[] {
  return [
    measured("quorum: 2 of 3 accept", () => {
      const tally = new QuorumTracker(3, 2);
      tally.accept(0);
      tally.accept(2);
      return tally.isMet;
    }),
  ];
}

function benchLayout(): readonly MicroResult[] {
  const nodes = Array.from({ length: 5 }, (_, index) => ({
    id: nodeId(`n${index}`),
    address: `10.0.0.${index + 1}:7400`,
    weight: 1,
    zone: "",
  }));
  const spec = { epoch: 1, clusterId: "bench", replicas: 3, partitionCount: 256, nodes };
  const layout = planLayout(balancedPlacement, spec);
  assert(!("problem" in layout), "five nodes form a valid layout");
  const keys = Array.from({ length: 64 }, (_, index) => keyOf("carts", `user:${index * 7_919}`));
  let next = 0;
  return [measured("layout: owners of a key", () => layout.ownersOf(keys[next++ & 63]!))];
}

function benchContexts(): readonly MicroResult[] {
  const secret = parseSipKey(new Uint8Array(16).fill(9));
  const key = keyOf("carts", "user:000000000007");
  const context: CausalContext = [createEntry(actor(1), 7), createEntry(actor(2), 4)];
  const token = sealContext(secret, key, context);
  return [
    measured("context: seal", () => sealContext(secret, key, context)),
    measured("context: open", () => openContext(secret, key, token, 256)),
  ];
}

function actor(number: number): { high: number; low: number; epoch: number } {
  return { high: 0x1234_5678 + number, low: -0x1234_5678, epoch: 1 };
}

function dotOf(of: ReturnType<typeof actor>, n: number): Dot {
  const payload = registerPayload({ ms: 1.79e12, tick: 0 }, new Uint8Array(100).fill(7));
  return { ...of, n, kind: REGISTER, path: "", payload };
}

/** Results are stored here so that the compiler cannot eliminate the operation. */
let sink: unknown = undefined;

function measured(name: string, operation: () => unknown): MicroResult {
  let best = Infinity;
  for (let trial = 0; trial < TRIALS; trial++) {
    const startedAt = performance.now();
    for (let count = 0; count < OPERATIONS; count++) sink = operation();
    best = Math.min(best, performance.now() - startedAt);
  }
  if (sink === measured) throw new Error("unreachable: no operation returns this function");
  return { name, nanosecondsPerOperation: (best * 1e6) / OPERATIONS };
}
