import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_CONTEXT } from "#src/core/model/causality/context.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
} from "#src/core/model/causality/record-codec.ts";
import { CausalRecord } from "#src/core/model/causality/record.ts";
import type { AntiEntropyMessage } from "#src/core/repair/anti-entropy/messages.ts";
import { pendingPairCount } from "#src/core/repair/anti-entropy/admin.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { DAMAGED } from "#src/core/storage/engine.ts";
import { keyHash, leafOf } from "#src/core/storage/merkle-tree.ts";
import type { Bugs, ClusterOptions } from "#src/core/repair/anti-entropy/cluster.fixture.ts";
import {
  RELIABLE,
  Cluster,
  LOSSY,
  taggedKey,
} from "#src/core/repair/anti-entropy/cluster.fixture.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

const MINUTE_MS = 60_000;

/** Starts a cluster whose replicas store the same `keys` keys. */
function identicalCluster(
  seed: number | string,
  keys: number,
  options: ClusterOptions = {},
): Cluster {
  const cluster = new Cluster(seed, options);
  const [first, ...others] = cluster.owners;
  for (let n = 0; n < keys; n++) {
    const delta = first!.put(taggedKey(n), `value ${n}`);
    for (const other of others) other.merge(cluster.partition, taggedKey(n), delta);
  }
  cluster.start();
  return cluster;
}

function movedKeys(cluster: Cluster): number {
  let keys = 0;
  for (const owner of cluster.owners) {
    for (const { keysMoved } of owner.finished()) keys += keysMoved;
  }
  return keys;
}

function unchangedKeys(cluster: Cluster): number {
  let keys = 0;
  for (const owner of cluster.owners) {
    for (const { keysUnchanged } of owner.finished()) keys += keysUnchanged;
  }
  return keys;
}

test("anti-entropy: identical replicas transfer no keys and exchange one small message each way", () => {
  const cluster = identicalCluster("same", 10_000, { owners: 2 });
  cluster.run(5_000);
  // Each of the 16 partitions is compared once, because the result counts for both sides.
  assert.ok(cluster.sent <= 2 * 2 * 16, `${cluster.sent} messages`);
  assert.equal(movedKeys(cluster), 0);
  assert.ok(cluster.sentBytes / cluster.sent <= 15, `${cluster.sentBytes / cluster.sent} bytes`);
  for (const owner of cluster.owners) {
    for (const { result, keysCompared } of owner.finished()) {
      assert.equal(result, "in-sync");
      assert.equal(keysCompared, 0);
    }
    const peer = cluster.owners.find(({ id }) => id !== owner.id)!.id;
    assert.notEqual(owner.repair.verifiedAt(cluster.partition, peer), undefined);
  }
  const { sent } = cluster;
  cluster.run(10 * MINUTE_MS);
  assert.ok(
    cluster.sent > sent && cluster.sent <= sent * 2,
    `${cluster.sent - sent} messages in the next interval`,
  );
});

/** Makes `count` of the first `of` keys differ between two replicas, in every possible way. */
function differ(cluster: Cluster, count: number, of: number): void {
  const [left, right] = cluster.owners;
  const numbers = Array.from({ length: of }, (_, n) => n);
  cluster.random.shuffle(numbers);
  for (const [index, n] of numbers.slice(0, count).entries()) {
    const [here, there] = index % 2 === 0 ? [left!, right!] : [right!, left!];
    const key = taggedKey(n);
    switch (cluster.random.integer(6)) {
      case 0:
        here.put(key, "newer");
        break;
      case 1:
        here.delete(key);
        break;
      case 2:
        here.put(key, "left");
        there.put(key, "right");
        break;
      case 3:
        here.put(key, "beside", EMPTY_CONTEXT);
        break;
      case 4:
        here.delete(key);
        there.put(key, "survives");
        break;
      default:
        // Only one of the two replicas has this key.
        here.put(taggedKey(of + n), "new");
    }
  }
}

test("anti-entropy: of 10,000 keys, exactly the differing ones are transferred, including tombstones", () => {
  for (const count of [1, 7, 60, 150]) {
    const cluster = identicalCluster(`differ ${count}`, 10_000, { owners: 2 });
    cluster.run(5_000);
    differ(cluster, count, 10_000);
    cluster.run(10_000);
    const { sent, sentBytes } = cluster;
    cluster.owners[0]!.repair.requestRepair(cluster.now, cluster.partition);
    cluster.run(30_000);
    assert.ok(cluster.areEqual, `${count}`);
    assert.equal(movedKeys(cluster), count);
    assert.equal(unchangedKeys(cluster), 0);
    const bytes = cluster.sentBytes - sentBytes;
    assert.ok(cluster.sent - sent < 30, `${cluster.sent - sent} messages`);
    assert.ok(bytes < 70_000 + count * 1000, `${count} keys: ${bytes} bytes`);
    let compared = 0;
    for (const owner of cluster.owners) {
      for (const { keysCompared } of owner.finished()) compared += keysCompared;
    }
    assert.ok(compared <= count * 8, `${count} keys: ${compared} compared`);
  }
});

test("anti-entropy: differences that exceed one round are repaired over several rounds", () => {
  const cluster = identicalCluster("many", 10_000, { owners: 2, config: { listingKeysMax: 200 } });
  cluster.run(5_000);
  differ(cluster, 2_000, 10_000);
  cluster.run(10_000);
  cluster.owners[0]!.repair.requestRepair(cluster.now);
  cluster.run(20 * MINUTE_MS);
  assert.ok(cluster.areEqual);
  assert.equal(movedKeys(cluster), 2_000);
  assert.equal(unchangedKeys(cluster), 0);
  const { done, total } = cluster.owners[0]!.repair.progress(cluster.now);
  assert.deepEqual([done, total], [16, 16]);
});

test("anti-entropy: a leaf that exceeds one listing is repaired over several rounds", () => {
  const listingKeysMax = 8;
  const cluster = new Cluster("large leaf", { owners: 2, config: { listingKeysMax } });
  const leaf = leafOf(keyHash(taggedKey(0)));
  const count = 40;
  for (let n = 0, written = 0; written < count; n++) {
    if (leafOf(keyHash(taggedKey(n))) !== leaf) continue;
    cluster.owners[written++ % 2]!.put(taggedKey(n), `${n}`);
  }
  cluster.start();
  cluster.run(60 * MINUTE_MS);
  assert.ok(cluster.areEqual);
  assert.deepEqual([movedKeys(cluster), unchangedKeys(cluster)], [count, 0]);
  for (const { keysCompared } of cluster.owners.flatMap((owner) => owner.finished())) {
    assert.ok(keysCompared <= 2 * listingKeysMax, `${keysCompared} keys in one round`);
  }
});

test("anti-entropy: large records are sent in separate messages", () => {
  const config = { messageBytesMax: 1_000 };
  const cluster = new Cluster("large", { owners: 2, config });
  const [left, right] = cluster.owners;
  for (let n = 0; n < 200; n++) {
    (n % 2 === 0 ? left! : right!).put(taggedKey(n), "x".repeat(700));
  }
  cluster.start();
  cluster.run(MINUTE_MS);
  assert.ok(cluster.areEqual);
  assert.equal(movedKeys(cluster), 200);
  assert.ok(cluster.largest.get("leaf-keys-response")! <= 1_100);
  assert.ok(cluster.largest.get("stream-block")! <= 2_000);
});

test("anti-entropy: duplicated and reordered messages transfer no key twice", () => {
  for (let seed = 0; seed < 10; seed++) {
    const network = { ...RELIABLE, duplication: 0.7, delayMs: 400 };
    const config = { messageBytesMax: 100, resendMs: 100 };
    const cluster = new Cluster(`doubled ${seed}`, { owners: 2, network, config });
    const [left, right] = cluster.owners;
    for (let n = 0; n < 60; n++) (n % 2 === 0 ? left! : right!).put(taggedKey(n), `value ${n}`);
    cluster.start();
    cluster.run(40 * MINUTE_MS);
    assert.ok(cluster.areEqual, `seed ${seed}`);
    assert.equal(movedKeys(cluster), 60, `seed ${seed}`);
    assert.equal(unchangedKeys(cluster), 0, `seed ${seed}`);
    const results = cluster.owners.flatMap((owner) => {
      return owner.finished().map(({ result }) => result);
    });
    // The first rounds start while the writes are still recent.
    const expected = new Set(["unstable", "repaired", "in-sync", "busy"]);
    for (const result of results) assert.ok(expected.has(result), result);
    for (let n = 0; n < 60; n++) {
      const [dot] = left!.get(taggedKey(n)).dots;
      assert.equal(new TextDecoder().decode(dot!.payload), `value ${n}`);
    }
  }
});

test("anti-entropy: keys that cannot be repaired do not block the others", () => {
  const cluster = identicalCluster("held up", 4_000, { owners: 2 });
  cluster.run(20_000);
  const [left, right] = cluster.owners;
  for (let n = 0; n < 2_000; n++) {
    right!.rejected.add(taggedKey(n));
    left!.put(taggedKey(n), "no room");
  }
  for (let n = 2_000; n < 2_050; n++) left!.put(taggedKey(n), "room");
  left!.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(20 * MINUTE_MS);
  for (let n = 2_000; n < 2_050; n++) {
    assert.deepEqual(right!.rows.get(taggedKey(n)), left!.rows.get(taggedKey(n)), `${n}`);
  }
});

test("anti-entropy: a round that takes too long ends, and the next round continues", () => {
  const config = { messageBytesMax: 100, roundTimeoutMs: 4_000, retryMs: 1_000 };
  const network = { ...RELIABLE, delayMs: 400 };
  const cluster = new Cluster("late", { owners: 2, config, network });
  for (let n = 0; n < 40; n++) cluster.owners[n % 2]!.put(taggedKey(n), `${n}`);
  cluster.start();
  cluster.run(MINUTE_MS);
  const finished = cluster.owners.flatMap((owner) => owner.finished());
  assert.ok(finished.some(({ result }) => result === "late"));
  assert.ok(finished.every(({ elapsedMs }) => elapsedMs <= 4_001));
  assert.ok(cluster.areEqual);
});

test("anti-entropy: no round stays open after the replicas converge", () => {
  const cluster = identicalCluster("open", 500, { owners: 3 });
  cluster.run(20_000);
  for (let n = 0; n < 50; n++) cluster.random.pick(cluster.owners).put(taggedKey(n), "new");
  for (const { repair } of cluster.owners) repair.requestRepair(cluster.now, cluster.partition);
  let mostOpen = 0;
  while (!cluster.areEqual) {
    cluster.run(10);
    for (const { repair } of cluster.owners) mostOpen = Math.max(mostOpen, repair.openRounds);
  }
  // This is shorter than the idle timeout of a responder session.
  cluster.run(8_000);
  assert.ok(mostOpen >= 1 && mostOpen <= 3, `${mostOpen} open`);
  for (const { repair } of cluster.owners) assert.equal(repair.openRounds, 0);
});

test("anti-entropy: a requested repair reports a pair as stuck if no copy of a row is readable", () => {
  const cluster = identicalCluster("no copy", 100, { owners: 2 });
  cluster.run(5_000);
  for (const owner of cluster.owners) owner.damage(taggedKey(3));
  cluster.run(5_000);
  const [owner] = cluster.owners;
  const command = { partition: cluster.partition, from: 0 };
  const requested = owner!.repair.execute(cluster.now, 9, { kind: "compare", ...command });
  assert.deepEqual([requested.pairs, pendingPairCount(requested), requested.generation], [1, 1, 9]);
  cluster.run(10_000);
  const statuses = owner!.repair.execute(cluster.now, 9, { kind: "status", ...command });
  assert.deepEqual(statuses.pending, { stuck: 1 });
});

test("anti-entropy: damaged rows are restored from the other replica", () => {
  const cluster = identicalCluster("damaged", 500, { owners: 2 });
  cluster.run(5_000);
  const [left, right] = cluster.owners;
  for (let n = 0; n < 20; n++) (n % 2 === 0 ? left! : right!).damage(taggedKey(n));
  cluster.owners[0]!.repair.requestRepair(cluster.now);
  cluster.run(MINUTE_MS);
  assert.ok(cluster.areEqual);
  assert.equal(movedKeys(cluster), 20);
});

test("anti-entropy: a row that no replica can read prevents verification, but causes bounded work", () => {
  const cluster = identicalCluster("stuck", 100, { owners: 2 });
  cluster.run(5_000);
  for (const owner of cluster.owners) owner.damage(taggedKey(3));
  cluster.run(1_000);
  const { sent } = cluster;
  const since = cluster.now;
  cluster.owners[0]!.repair.requestRepair(cluster.now);
  cluster.run(10 * MINUTE_MS);
  for (const [index, { repair }] of cluster.owners.entries()) {
    const peer = cluster.owners[1 - index]!.id;
    assert.ok(repair.verifiedAt(cluster.partition, peer)! < since);
  }
  assert.ok(cluster.sent - sent < 400, `${cluster.sent - sent} messages`);
  assert.deepEqual(cluster.owners[0]!.repair.progress(cluster.now).done, 15);
});

/** Writes at random replicas. Every write reaches the other replicas before its timeout. */
function busyWriting(cluster: Cluster, forMs: number, everyMs: number): void {
  for (const end = cluster.now + forMs; cluster.now < end; cluster.run(everyMs)) {
    const owner = cluster.random.pick(cluster.owners);
    const key = taggedKey(cluster.random.integer(300));
    cluster.replicate(owner, key, owner.put(key, `at ${cluster.now}`));
  }
}

function inFlightWrites(config: ClusterOptions["config"]): Cluster {
  const network = { ...RELIABLE, delayMs: 20, writeDelayMs: 950 };
  const options = { network, config: { intervalMs: 1_000, ...config } };
  const cluster = identicalCluster("on their way", 300, options);
  busyWriting(cluster, MINUTE_MS, 20);
  return cluster;
}

test("anti-entropy: writes in flight are not repaired", () => {
  const cluster = inFlightWrites({});
  const results = cluster.owners.flatMap((owner) => owner.finished().map(({ result }) => result));
  assert.ok(results.filter((result) => result === "unstable").length > 20, "rounds have run");
  assert.equal(movedKeys(cluster), 0);
});

test("anti-entropy: an old difference is repaired although its leaf is never quiet", () => {
  const cluster = identicalCluster("hot leaf", 0, { owners: 2 });
  const [first, second] = cluster.owners;
  const [cold, leaf] = [taggedKey(0), leafOf(keyHash(taggedKey(0)))];
  let hot = 1;
  while (leafOf(keyHash(taggedKey(hot))) !== leaf) hot++;
  first!.put(cold, "missed");
  // The thorough round is due after ten minutes, and then only once in every ten.
  for (const end = cluster.now + 15 * MINUTE_MS; cluster.now < end; cluster.run(1_000)) {
    cluster.replicate(first!, taggedKey(hot), first!.put(taggedKey(hot), `at ${cluster.now}`));
  }
  assert.equal(second!.get(cold).dots.length, 1);
});

test("anti-entropy: without the recent-write filter, writes in flight are repaired", () => {
  const cluster = inFlightWrites({ recentMs: 1 });
  assert.ok(movedKeys(cluster) > 0);
});

test("anti-entropy: a round does not wait for writes to settle", () => {
  const cluster = identicalCluster("no wait", 10_000, { owners: 2 });
  cluster.run(5_000);
  differ(cluster, 2_000, 10_000);
  cluster.run(10_000);
  cluster.owners[0]!.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(1_900);
  // A few keys collide with repaired ones in the recent-write filter, and are repaired later.
  assert.ok(movedKeys(cluster) > 1_980, `${movedKeys(cluster)} keys`);
  cluster.run(10_000);
  assert.ok(cluster.areEqual);
});

/** Injects lost writes, replica outages and corrupted rows, then lets the cluster recover. */
function chaos(seed: number, bugs: Bugs = {}): Cluster {
  const config = { retryMs: 2_000, intervalMs: 60_000, roundTimeoutMs: 60_000 };
  const cluster = new Cluster(`turmoil ${seed}`, { network: LOSSY, config, bugs });
  const { random, owners } = cluster;
  cluster.start();
  for (let step = 0; step < 150; step++) {
    const owner = random.pick(owners);
    const key = taggedKey(random.integer(60));
    const draw = random.integer(20);
    if (draw === 0) owner.damage(key);
    else if (draw === 1) cluster.down.add(owner.id);
    else if (draw < 6) cluster.replicate(owner, key, owner.delete(key));
    else if (draw < 9) cluster.replicate(owner, key, owner.put(key, "beside", EMPTY_CONTEXT));
    else cluster.replicate(owner, key, owner.put(key, `${seed} ${step}`));
    if (random.integer(10) === 0) recover(cluster);
    cluster.run(random.integer(300));
  }
  recover(cluster);
  cluster.network = { ...RELIABLE, loss: 0.05, duplication: 0.05 };
  cluster.run(MINUTE_MS);
  for (const { repair } of owners) repair.requestRepair(cluster.now);
  cluster.run(5 * MINUTE_MS);
  return cluster;
}

function recover(cluster: Cluster): void {
  const back = [...cluster.down];
  cluster.down.clear();
  for (const peer of back) {
    for (const { id, repair } of cluster.owners) {
      if (id === peer) for (const other of cluster.owners) repair.onPeerUp(cluster.now, other.id);
      else repair.onPeerUp(cluster.now, peer);
    }
  }
}

/** Keys whose copies were all damaged are exempt, because no copy is left to restore them from. */
function isRepaired(cluster: Cluster): boolean {
  const keys = new Set(cluster.owners.flatMap(({ rows }) => [...rows.keys()]));
  return [...keys].every((key) => {
    const rows = cluster.owners.map(({ rows: own }) => own.get(key));
    if (rows.every((row) => row === undefined || row === DAMAGED)) return true;
    const [first] = rows;
    return rows.every((row) => {
      if (first === undefined || first === DAMAGED) return false;
      return row !== undefined && row !== DAMAGED && Buffer.compare(first, row) === 0;
    });
  });
}

test("anti-entropy: replicas converge after message loss, outages and corruption", () => {
  for (let seed = 0; seed < scaled(40); seed++) {
    const cluster = chaos(seed);
    assert.ok(isRepaired(cluster), `seed ${seed}`);
    for (const { repair } of cluster.owners) {
      const { done, total, etaMs } = repair.progress(cluster.now);
      if (cluster.areEqual) assert.deepEqual([done, total, etaMs], [32, 32, 0], `seed ${seed}`);
    }
  }
});

/** Counts the runs, out of eight, in which the replicas do not converge. */
function violations(bugs: Bugs): number {
  let count = 0;
  for (let seed = 0; seed < 8; seed++) if (!isRepaired(chaos(seed, bugs))) count++;
  return count;
}

test("injected bug: a digest without sibling dots hides differences, and is detected", () => {
  // After a faulty merge, two copies can have the same version vector but different dots.
  const vectorOnly = (row: Uint8Array): ReturnType<typeof digestOf> => {
    return digestOf(encodeRecord(new CausalRecord(decodeRecord(row)!.context, [])));
  };
  for (const [digest, expected] of [
    [digestOf, true],
    [vectorOnly, false],
  ] as const) {
    const cluster = identicalCluster("dots", 50, { owners: 2, bugs: { digest } });
    const [left] = cluster.owners;
    const row = left!.get(taggedKey(7));
    left!.setRow(taggedKey(7), encodeRecord(new CausalRecord(row.context, [])));
    cluster.run(5_000);
    left!.repair.requestRepair(cluster.now);
    cluster.run(MINUTE_MS);
    assert.equal(cluster.areEqual, expected);
  }
});

test("injected bug: skipping tombstones is detected", () => {
  const digest = (row: Uint8Array): ReturnType<typeof digestOf> => {
    return decodeRecord(row)!.isTombstone ? ABSENT_DIGEST : digestOf(row);
  };
  assert.ok(violations({ digest }) > 0);
});

test("injected bug: treating a damaged row as absent is detected", () => {
  // The row would still be repaired, but the other replica would not learn that it is missing, and
  // trees that ignore it would report a match that has not been verified.
  const cluster = identicalCluster("rotten", 50, { owners: 2, bugs: { isDamagedAbsent: true } });
  for (const owner of cluster.owners) owner.damage(taggedKey(7));
  cluster.run(5_000);
  const since = cluster.now;
  cluster.owners[0]!.repair.requestRepair(cluster.now);
  cluster.run(MINUTE_MS);
  const verified = cluster.owners[0]!.repair.verifiedAt(cluster.partition, cluster.owners[1]!.id)!;
  assert.ok(verified > since, "verified as in sync, although no replica can read the key");
});

test("anti-entropy: one round transfers records in both directions", () => {
  const cluster = identicalCluster("both ways", 100, { owners: 2 });
  cluster.run(5_000);
  const [left, right] = cluster.owners;
  left!.put(taggedKey(1), "left");
  right!.put(taggedKey(2), "right");
  cluster.run(10_000);
  left!.repair.requestRepair(cluster.now);
  cluster.run(4_000);
  assert.ok(cluster.areEqual);
  assert.ok(left!.finished().some(({ keysMoved }) => keysMoved === 2));
});

test("anti-entropy: a large repair takes few round trips", () => {
  const roundTripMs = 30;
  const network = { ...RELIABLE, delayMs: roundTripMs };
  const cluster = identicalCluster("far", 0, { owners: 2, network });
  cluster.run(5_000);
  for (let n = 0; n < 4_000; n++) cluster.owners[n % 2]!.put(taggedKey(n), "x".repeat(250));
  cluster.run(10_000);
  cluster.owners[0]!.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(20 * roundTripMs);
  assert.ok(cluster.areEqual);
});

test("anti-entropy: a key recently written on either side is left for a later round", () => {
  for (const writer of [0, 1]) {
    const config = { recentMs: 5_000 };
    const cluster = identicalCluster(`recent ${writer}`, 200, { owners: 2, config });
    cluster.run(20_000);
    cluster.owners[writer]!.put(taggedKey(7), "just now");
    cluster.owners[0]!.repair.requestRepair(cluster.now, cluster.partition);
    cluster.run(3_000);
    // The initiator skips a leaf that it wrote itself, before any key is listed.
    const { result, keysRecent, keysMoved } = cluster.owners[0]!.finished().at(-1)!;
    assert.deepEqual([result, keysRecent, keysMoved], ["unstable", writer, 0]);
    cluster.run(20_000);
    assert.ok(cluster.areEqual);
  }
});

test("anti-entropy: an initiator with a long scan keeps the round open", () => {
  const cluster = identicalCluster("long scan", 200, { owners: 2, config: { sliceRows: 20 } });
  cluster.run(20_000);
  const [left, right] = cluster.owners;
  right!.put(taggedKey(7), "new");
  cluster.run(10_000);
  left!.repair.requestRepair(cluster.now, cluster.partition);
  const scanLeaves = left!.scanLeaves.bind(left);
  // The initiator becomes busy after the first slice.
  left!.scanLeaves = (partition, leaves, from, limit) => {
    left!.isBusy = from === undefined;
    return scanLeaves(partition, leaves, from, limit);
  };
  cluster.run(100);
  assert.ok(left!.isBusy);
  cluster.run(MINUTE_MS);
  left!.isBusy = false;
  cluster.run(1_000);
  const { result, elapsedMs } = left!.finished().findLast(({ keysMoved }) => keysMoved > 0)!;
  assert.ok(result === "repaired" && elapsedMs > MINUTE_MS, result);
  assert.ok(cluster.areEqual);
});

test("anti-entropy: a peer that reconnects is compared immediately", () => {
  const cluster = identicalCluster("back", 200, { owners: 2 });
  cluster.run(30_000);
  const [left, right] = cluster.owners;
  cluster.down.add(right!.id);
  left!.repair.onPeerLost(cluster.now, right!.id);
  for (let n = 0; n < 10; n++) left!.put(taggedKey(n), "while it was away");
  cluster.run(MINUTE_MS);
  recover(cluster);
  cluster.run(5_000);
  assert.ok(cluster.areEqual);
  assert.equal(movedKeys(cluster), 10);
});

test("anti-entropy: a busy node starts no round, and resumes when it is idle", () => {
  const cluster = identicalCluster("busy", 100, { owners: 2 });
  const [left, right] = cluster.owners;
  left!.isBusy = true;
  right!.isBusy = true;
  left!.put(taggedKey(1), "new");
  cluster.run(100);
  left!.repair.requestRepair(cluster.now);
  const { sent } = cluster;
  cluster.run(MINUTE_MS);
  assert.equal(cluster.sent, sent);
  left!.isBusy = false;
  right!.isBusy = false;
  cluster.run(10_000);
  assert.ok(cluster.areEqual);
});

test("anti-entropy: scan slices, rounds and record transfers are charged to the scheduler", () => {
  const cluster = identicalCluster("paced", 2_000, { owners: 2 });
  cluster.run(MINUTE_MS);
  const [left, right] = cluster.owners;
  assert.ok(left!.chargedRows > 0 && left!.chargedRows < 2_000, "equal replicas list no keys");
  const before = left!.chargedRows + right!.chargedRows;
  for (let n = 0; n < 10; n++) left!.put(taggedKey(n), "new");
  cluster.run(20 * MINUTE_MS);
  assert.ok(cluster.areEqual);
  assert.ok(left!.chargedRows + right!.chargedRows >= before + 2 * 2_000);
});

test("anti-entropy: a stale layout epoch is rejected, and a new layout ends open rounds", () => {
  const cluster = identicalCluster("epochs", 100, { owners: 2 });
  cluster.run(5_000);
  const [left] = cluster.owners;
  left!.put(taggedKey(1), "new");
  cluster.run(5_000);
  left!.repair.requestRepair(cluster.now, cluster.partition);
  cluster.run(0);
  cluster.setLayout(2);
  assert.equal(left!.finished().at(-1)?.result, "moved");
  left!.repair.receive(cluster.now, cluster.owners[1]!.id, {
    kind: "root-request",
    gcEpoch: 0,
    id: 77,
    epoch: 1,
    partition: cluster.partition,
    rootHigh: 0,
    rootLow: 0,
  });
  assert.deepEqual(left!.events.at(-1), {
    kind: "anti-entropy-declined",
    peer: cluster.owners[1]!.id,
    partition: cluster.partition,
    reason: "stale-epoch",
  });
  left!.repair.requestRepair(cluster.now);
  cluster.run(MINUTE_MS);
  assert.ok(cluster.areEqual);
});

test("anti-entropy: a responder limits its sessions, keeps one per peer, and drops finished ones", () => {
  const cluster = identicalCluster("few", 50, { owners: 5 });
  cluster.run(30_000);
  const [first, ...others] = cluster.owners;
  const request = (from: number, id: number): void => {
    const { partition } = cluster;
    const roots = { epoch: 1, partition, rootHigh: 1, rootLow: id };
    first!.repair.receive(cluster.now, others[from]!.id, {
      kind: "root-request",
      gcEpoch: 0,
      id,
      ...roots,
    });
  };
  const declined = (): number => {
    return first!.events.filter(({ kind }) => kind === "anti-entropy-declined").length;
  };
  const before = declined();
  request(0, 1);
  request(0, 2);
  request(0, 1);
  request(1, 1);
  assert.equal(declined(), before);
  request(2, 1);
  assert.equal(declined(), before + 1);
  // The initiators do not know these rounds and respond with `round-done`.
  cluster.run(1_000);
  request(2, 2);
  assert.equal(declined(), before + 1);
});

test("anti-entropy: a responder serves only its open rounds and its epoch, and responds to duplicates", () => {
  const cluster = identicalCluster("questions", 50, { owners: 2 });
  cluster.run(30_000);
  const [first, second] = cluster.owners;
  const { partition } = cluster;
  const id = 5;
  const responseTo = (request: AntiEntropyMessage): AntiEntropyMessage => {
    first!.repair.receive(cluster.now, second!.id, request);
    return cluster.lastSent!;
  };
  const ended = { kind: "round-rejected", id, reason: "ended", epoch: 1 } as const;
  assert.deepEqual(responseTo({ kind: "leaves-request", id, pass: 1, branches: [3] }), ended);
  const roots = {
    kind: "root-request",
    gcEpoch: 0,
    id,
    partition,
    rootHigh: 1,
    rootLow: 1,
  } as const;
  const hashes = first!.tree(partition).branchHashes();
  for (let times = 0; times < 2; times++) {
    assert.deepEqual(responseTo({ ...roots, epoch: 1 }), { kind: "branches-response", id, hashes });
  }
  cluster.setLayout(2);
  const stale = { kind: "round-rejected", id, reason: "stale-epoch", epoch: 2 } as const;
  assert.deepEqual(responseTo({ kind: "leaves-request", id, pass: 1, branches: [3] }), stale);
  assert.deepEqual(responseTo({ ...roots, epoch: 1 }), stale);
  const elsewhere = { ...roots, epoch: 2, partition: 16 };
  assert.deepEqual(responseTo(elsewhere), { ...stale, reason: "not-owner" });
});

test("anti-entropy: a responder stores no key of another partition", () => {
  const cluster = identicalCluster("foreign", 50, { owners: 2 });
  cluster.run(30_000);
  const [first, second] = cluster.owners;
  const roots = {
    id: 5,
    gcEpoch: 0,
    epoch: 1,
    partition: cluster.partition,
    rootHigh: 1,
    rootLow: 1,
  };
  // The response is lost, because the other replica would end a round that it does not know.
  cluster.network = { ...RELIABLE, loss: 1 };
  first!.repair.receive(cluster.now, second!.id, { kind: "root-request", ...roots });
  cluster.network = RELIABLE;
  const record = first!.rows.get(taggedKey(1)) as Uint8Array;
  const address = { to: first!.id, subjectKind: "leaves", tag: roots.id } as const;
  const push = second!.node.pushes.open<Key>(cluster.now, address, {
    job: { readyAt: 0, charge: () => {} },
    read: (_now, key) => ({ key, record }),
  });
  const results = [taggedKey(50), keyOf("b", "another tag")].map((key) => {
    push.add(cluster.now, key);
    cluster.run(50);
    return first!.rows.has(key);
  });
  assert.deepEqual([...results, first!.repair.openRounds], [true, false, 0]);
});

test("anti-entropy: a responder drops an idle session", () => {
  const cluster = identicalCluster("idle", 50, { owners: 2, network: { ...RELIABLE, loss: 1 } });
  cluster.owners[1]!.isBusy = true;
  const [first, second] = cluster.owners;
  const { partition } = cluster;
  const roots = { epoch: 1, partition, rootHigh: 1, rootLow: 1 };
  first!.repair.receive(cluster.now, second!.id, {
    kind: "root-request",
    gcEpoch: 0,
    id: 9,
    ...roots,
  });
  cluster.run(20_000);
  first!.repair.receive(cluster.now, second!.id, {
    kind: "leaf-keys-request",
    id: 9,
    from: 0,
    leaves: [1],
  });
  const { lastSent } = cluster;
  assert.deepEqual(lastSent, { kind: "round-rejected", id: 9, reason: "ended", epoch: 1 });
});

test("anti-entropy: a response with another round ID or from another peer is ignored", () => {
  const cluster = identicalCluster("stray", 50, { owners: 3, network: { ...RELIABLE, loss: 1 } });
  const [left, ...others] = cluster.owners;
  cluster.run(100);
  const finished = left!.finished().length;
  for (const { id: peer } of others) {
    for (const id of [0, 2 ** 48]) {
      left!.repair.receive(cluster.now, peer, { kind: "root-match", id });
    }
  }
  assert.equal(left!.finished().length, finished);
  assert.equal(left!.repair.openRounds, 1);
});

test("anti-entropy: an unresponsive peer ends the round, and the pair is retried with backoff", () => {
  const cluster = identicalCluster("unresponsive", 50, {
    owners: 2,
    network: { ...RELIABLE, loss: 1 },
  });
  cluster.run(10 * MINUTE_MS);
  const results = cluster.owners[0]!.finished();
  assert.ok(results.length > 10 && results.length < 70, `${results.length} tries`);
  assert.ok(results.every(({ result }) => result === "unresponsive"));
  assert.ok(cluster.owners[0]!.repair.progress(cluster.now).total === 0);
});
