import assert from "node:assert/strict";
import { test } from "node:test";
import { Command } from "commander";
import { nodeFlags, sharedSettings, toArgs, type NodeFlags } from "./node-flags.ts";

function parsed(args: readonly string[]): NodeFlags {
  return nodeFlags(new Command()).parse(args, { from: "user" }).opts();
}

const ARGS = [
  ...["--cluster", "shop", "--replicas", "2", "--partitions", "64", "--placement", "ring"],
  ...["--virtual-nodes", "8", "--r", "one", "--w", "2"],
  ...["--set", "config.requestTimeoutMs=500", "--set", "limits.drainMs=7"],
];

test("node flags: what is given becomes settings, what is not is not there", () => {
  assert.deepEqual(sharedSettings(parsed(ARGS)), {
    clusterId: "shop",
    replicas: 2,
    partitions: 64,
    placement: "ring",
    virtualNodes: 8,
    config: { r: "one", w: 2, requestTimeoutMs: 500 },
    limits: { drainMs: 7 },
  });
  assert.deepEqual(sharedSettings(parsed([])), { config: {}, limits: {} });
});

test("node flags: as words again they mean the same", () => {
  const again = parsed(toArgs(parsed(ARGS)));
  assert.deepEqual(sharedSettings(again), sharedSettings(parsed(ARGS)));
});

test("node flags: what is said of the directory is handed on to each node", () => {
  const args = ["--restored", "--trust-restored-data"];
  assert.deepEqual(toArgs(parsed(args)), args);
  const flags = { ...parsed(args), dataDir: "d" };
  assert.deepEqual(sharedSettings(flags).storage, {
    dir: "d",
    restored: true,
    trustRestoredData: true,
  });
});
