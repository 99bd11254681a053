/** Tests the gRPC gateway of real processes, including from a client in another language. */
import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import {
  ServerReflection,
  type ServerReflectionRequestSchema,
} from "#src/gateway/grpc/generated/grpc/reflection/v1/reflection_pb.ts";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { at, freeBasePort } from "../../support/ports.ts";
import { eventually } from "../../support/eventually.ts";
import { pythonWith } from "../../support/programs.ts";
import { Replica } from "#src/gateway/grpc/generated/gramme/v1/replica_pb.ts";

type ReflectionRequest = MessageInitShape<typeof ServerReflectionRequestSchema>;

const CLIENT = "test/support/grpc-client.py";

const { path: python, skip } = pythonWith(
  "grpc, google.protobuf",
  "python3-grpcio python3-protobuf",
);

/** Fetches the schemas through server reflection, in dependency order. */
async function schemasOf(address: string): Promise<Uint8Array> {
  const reflection = createClient(
    ServerReflection,
    createGrpcTransport({ baseUrl: `http://${address}` }),
  );
  const files = new Map<string, Uint8Array>();
  const requests = async function* (): AsyncGenerator<ReflectionRequest> {
    for (const value of ["gramme.v1.KV", "gramme.v1.Counters.Add", "grpc.health.v1.Health"]) {
      yield { messageRequest: { case: "fileContainingSymbol", value } };
    }
  };
  for await (const { messageResponse } of reflection.serverReflectionInfo(requests())) {
    assert.equal(messageResponse.case, "fileDescriptorResponse");
    for (const bytes of messageResponse.value.fileDescriptorProto.toReversed()) {
      files.set(fromBinary(FileDescriptorProtoSchema, bytes).name, bytes);
    }
  }
  const file = [...files.values()].map((bytes) => fromBinary(FileDescriptorProtoSchema, bytes));
  return toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file }));
}

async function callFromPython(
  schemas: Uint8Array,
  address: string,
  calls: readonly (readonly [string, object])[],
): Promise<unknown[]> {
  const args = calls.flatMap(([path, request]) => [path, JSON.stringify(request)]);
  const running = promisify(execFile)(python, [CLIENT, address, ...args]);
  running.child.stdin!.end(schemas);
  const lines = (await running).stdout.trim().split("\n");
  return lines.map((line) => JSON.parse(line) as unknown);
}

test("grpc: a Python client receives results and errors", { skip }, async () => {
  const port = await freeBasePort(3);
  const dev = await Dev.start(["--memory", "--grpc-port", `${port}`]);
  try {
    const [address, other] = [at(port), at(port + 1)];
    const schemas = await schemasOf(address);
    const key = Buffer.from("greeting").toString("base64");
    const value = Buffer.from("hello").toString("base64");
    const [health, put, get, count] = (await callFromPython(schemas, address, [
      ["grpc.health.v1.Health/Check", {}],
      ["gramme.v1.KV/Put", { key, value, options: { w: { level: "LEVEL_ALL" } } }],
      ["gramme.v1.KV/Get", { key }],
      ["gramme.v1.Counters/Add", { location: { key: "AA==" }, amount: 2 }],
    ])) as [string, { values?: string[]; receipt?: { stored: number } }][];
    assert.deepEqual(health, ["OK", { status: "SERVING" }]);
    assert.deepEqual([put![0], put![1].receipt?.stored], ["OK", 3]);
    assert.deepEqual([get![0], get![1].values], ["OK", [value]]);
    assert.deepEqual(count, ["OK", { value: 2 }]);
    const [scan] = await callFromPython(schemas, other, [["gramme.v1.KV/Scan", { prefix: key }]]);
    assert.deepEqual(scan, ["OK", { entries: [{ key, value }] }]);
    assert.equal((await dev.run(["get", "greeting"])).stdout, "hello\n");

    const pids = await dev.pids();
    for (const id of ["n1", "n2"]) process.kill(pids.get(id)!, "SIGKILL");
    // Requests that were in flight during the kill fail with a different error.
    await eventually("too few replicas", async () => {
      const alone = await callFromPython(schemas, address, [
        ["gramme.v1.KV/Put", { key, value, options: { timeoutMs: 500 } }],
        ["gramme.v1.KV/Get", { key, options: { consistency: "LEVEL_ONE" } }],
      ]);
      const [[status, detail], [found]] = alone as [[string, string], [string]];
      assert.match(`${status} ${detail}`, /^UNAVAILABLE QUORUM_NOT_MET: .*needed 2, got 1/);
      assert.equal(found, "OK");
    });
  } finally {
    await dev.stop();
  }
});

test("grpc: a public address requires --grpc-allow-anonymous", async () => {
  const args = ["start", "--id", "n0", "--listen", "127.0.0.1:0"];
  const rejected = await gramme([...args, "--grpc", "0.0.0.0:0"]);
  assert.equal(rejected.code, 2);
  assert.match(rejected.stderr, /could read and write all data.*\n.*--grpc-allow-anonymous/);
  assert.equal((await gramme([...args, "--grpc-allow-anonymous"])).code, 2);
});

test("grpc: equal replicas have equal trees, and a write changes one branch", async (t) => {
  const port = await freeBasePort(2);
  const dev = await Dev.start(["--memory", "--grpc-port", `${port}`], 2);
  t.after(() => dev.stop());
  const replicas = [port, port + 1].map((each) =>
    createClient(Replica, createGrpcTransport({ baseUrl: `http://${at(each)}` })),
  );
  const { partition } = await replicas[0]!.get({ key: Buffer.from("a") });
  const trees = (): Promise<{ root: bigint; branches: bigint[] }[]> =>
    Promise.all(replicas.map((replica) => replica.getTree({ partition })));
  const [before] = await trees();
  await dev.run(["put", "a", "1"]);
  const [one, other] = await trees();
  assert.deepEqual(one, other);
  assert.notEqual(one!.root, before!.root);
  assert.equal(one!.branches.filter((sum, index) => sum !== before!.branches[index]).length, 1);
});

test("grpc: the only replica of a partition has a tree too", async (t) => {
  const port = await freeBasePort(1);
  const dev = await Dev.start(["--memory", "--grpc-port", `${port}`], 1);
  t.after(() => dev.stop());
  const replica = createClient(Replica, createGrpcTransport({ baseUrl: `http://${at(port)}` }));
  const { partition } = await replica.get({ key: Buffer.from("a") });
  const before = await replica.getTree({ partition });
  await dev.run(["put", "a", "1"]);
  assert.notEqual((await replica.getTree({ partition })).root, before.root);
});
