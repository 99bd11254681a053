import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { type RecordDigest, ABSENT_DIGEST } from "../model/causality/record-codec.ts";
import { type Key, keyOf } from "../model/keys/key.ts";
import { BRANCHES, LEAVES } from "./merkle-shape.ts";
import { keyHash, LeafHashes, leafOf, MerkleTree } from "./merkle-tree.ts";

const ALL_BRANCHES = Array.from({ length: BRANCHES }, (_, branch) => branch);

function treeOf(data: Iterable<readonly [Key, RecordDigest]>): MerkleTree {
  const tree = new MerkleTree();
  for (const [k, d] of data) tree.update(keyHash(k), ABSENT_DIGEST, d);
  return tree;
}

function differingLeaves(left: MerkleTree, right: MerkleTree): number {
  const leaves = new Set([...left.leaves.used(), ...right.leaves.used()]);
  const [ours, theirs] = [left.leafHashes(ALL_BRANCHES), right.leafHashes(ALL_BRANCHES)];
  return [...leaves].filter((leaf) => hashAt(ours, leaf) !== hashAt(theirs, leaf)).length;
}

function key(n: number): Key {
  return keyOf("b", `key-${n}`);
}

function digest(random: Random): RecordDigest {
  return { high: random.next(), low: random.next() };
}

test("merkle tree: write order does not matter, and overwritten entries leave no trace", () => {
  const random = new Random(1);
  const data = Array.from({ length: 500 }, (_, n) => [key(n), digest(random)] as const);
  const shuffled = [...data];
  random.shuffle(shuffled);
  const tree = new MerkleTree();
  for (const [k] of data) tree.update(keyHash(k), ABSENT_DIGEST, { high: 1, low: 2 });
  for (const [k, d] of shuffled) tree.update(keyHash(k), { high: 1, low: 2 }, d);
  assert.equal(differingLeaves(tree, treeOf(data)), 0);
  assert.deepEqual(tree.root, treeOf(data).root);
  for (const [k, d] of data) tree.update(keyHash(k), d, ABSENT_DIGEST);
  assert.deepEqual(tree.leaves.used(), []);
  assert.deepEqual(tree.root, { hi: 0, lo: 0 });
});

test("merkle tree: incremental updates match a tree built from the data, at every size", () => {
  const random = new Random(2);
  for (const keys of [3, 30, 300, 3000]) {
    const data = new Map<Key, RecordDigest>();
    const tree = new MerkleTree();
    for (let write = 0; write < keys * 4; write++) {
      const k = key(random.integer(keys));
      const before = data.get(k) ?? ABSENT_DIGEST;
      const after = random.integer(8) === 0 ? ABSENT_DIGEST : digest(random);
      tree.update(keyHash(k), before, after);
      if (after === ABSENT_DIGEST) data.delete(k);
      else data.set(k, after);
    }
    const expected = treeOf(data);
    assert.equal(differingLeaves(tree, expected), 0, `${keys} keys`);
    assert.deepEqual(tree.branchHashes(), expected.branchHashes());
    assert.deepEqual(tree.root, expected.root);
  }
});

test("merkle tree: a branch is the sum of its leaves, and the root is the sum of the branches", () => {
  const random = new Random(3);
  const tree = treeOf(Array.from({ length: 2000 }, (_, n) => [key(n), digest(random)] as const));
  const hashes = tree.branchHashes();
  const leaves = tree.leafHashes(ALL_BRANCHES);
  let root = 0n;
  for (const branch of ALL_BRANCHES) {
    let sum = 0n;
    for (let leaf = branch * 64; leaf < branch * 64 + 64; leaf++) sum += hashAt(leaves, leaf);
    assert.equal(hashAt(hashes, branch), BigInt.asUintN(64, sum));
    root += sum;
  }
  assert.equal((BigInt(tree.root.hi) << 32n) | BigInt(tree.root.lo), BigInt.asUintN(64, root));
});

function hashAt(hashes: Uint32Array, at: number): bigint {
  return (BigInt(hashes[at * 2]!) << 32n) | BigInt(hashes[at * 2 + 1]!);
}

test("merkle tree: a copy has the same hashes, and does not follow later updates", () => {
  const random = new Random(4);
  for (const keys of [0, 10, 3000]) {
    const data = Array.from({ length: keys }, (_, n) => [key(n), digest(random)] as const);
    const tree = treeOf(data);
    const copy = tree.copy();
    assert.deepEqual(copy.root, tree.root);
    tree.update(keyHash(key(keys)), ABSENT_DIGEST, digest(random));
    assert.deepEqual(copy.leafHashes(ALL_BRANCHES), treeOf(data).leafHashes(ALL_BRANCHES));
  }
});

test("merkle tree: a key counted twice does not cancel out, as it would with XOR", () => {
  const tree = treeOf([
    [key(1), { high: 1, low: 1 }],
    [key(1), { high: 1, low: 1 }],
  ]);
  assert.equal(tree.leaves.used().length, 1);
});

test("merkle tree: swapping two records or flipping one digest bit changes the tree", () => {
  const a = { high: 1, low: 1 };
  const b = { high: 2, low: 2 };
  const tree = treeOf([
    [key(1), a],
    [key(2), b],
  ]);
  const swapped = treeOf([
    [key(1), b],
    [key(2), a],
  ]);
  assert.notDeepEqual(tree.root, swapped.root);
  for (let bit = 0; bit < 32; bit++) {
    const changed = { high: 1 ^ (1 << bit), low: 1 };
    assert.equal(
      differingLeaves(
        tree,
        treeOf([
          [key(1), changed],
          [key(2), b],
        ]),
      ),
      1,
    );
  }
});

test("merkle tree: a key affects only its own leaf", () => {
  for (let n = 0; n < 50; n++) {
    const tree = treeOf([[key(n), { high: 1, low: 1 }]]);
    assert.deepEqual(tree.leaves.used(), [leafOf(keyHash(key(n)))]);
  }
});

test("merkle tree: keys are distributed evenly over the leaves", () => {
  const counts = new Uint32Array(LEAVES);
  const perLeaf = 16;
  for (let n = 0; n < LEAVES * perLeaf; n++) counts[leafOf(keyHash(key(n)))]! += 1;
  let chiSquare = 0;
  for (const count of counts) chiSquare += (count - perLeaf) ** 2 / perLeaf;
  // With 4095 degrees of freedom, the mean is 4095 and the standard deviation is about 90.
  assert.ok(Math.abs(chiSquare - 4095) < 6 * 90.5, `${chiSquare}`);
});

test("leaf hashes: sums wrap at 2^64, and memory grows with the leaves in use", () => {
  const hashes = new LeafHashes();
  assert.equal(hashes.bytes, 0);
  hashes.add(5, 0xffff_ffff, 0xffff_ffff);
  hashes.add(5, 0, 1);
  assert.deepEqual([hashes.high(5), hashes.low(5)], [0, 0]);
  hashes.subtract(5, 0, 1);
  assert.deepEqual([hashes.high(5), hashes.low(5)], [0xffff_ffff, 0xffff_ffff]);
  assert.equal(hashes.bytes, 96);
  const sizes = new Set<number>();
  for (let leaf = 0; leaf < LEAVES; leaf++) {
    if (leaf !== 5) hashes.add(leaf, leaf, 1);
    sizes.add(hashes.bytes);
  }
  assert.deepEqual([...sizes], [96, 192, 384, 768, 1536, 3072, 6144, 12288, 32768]);
  for (let leaf = 0; leaf < LEAVES; leaf++) {
    if (leaf !== 5) assert.deepEqual([hashes.high(leaf), hashes.low(leaf)], [leaf, 1]);
  }
});
