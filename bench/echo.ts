/**
 * The baseline process for the gateway benchmark. Plain `node:http` and `@grpc/grpc-js` servers
 * respond to the same requests with the same message types, without a store.
 */
import { createServer } from "node:http";
import { create, type DescMethodUnary, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Server, ServerCredentials, type sendUnaryData } from "@grpc/grpc-js";
import { KV } from "#src/gateway/grpc/generated/gramme/v1/kv_pb.ts";

const [httpPort, grpcPort, valueBytes = 0] = process.argv.slice(2).map(Number);
const value = Buffer.alloc(valueBytes, "g");
const receipt = { coordinator: "n0", epoch: 1, needed: 1, answered: 1, stored: 1, siblings: 1 };
const context = new Uint8Array(24);

createServer((request, response) => {
  if (request.method === "GET") return void response.end(value);
  const chunks: Buffer[] = [];
  request.on("data", (chunk: Buffer) => chunks.push(chunk));
  request.on("end", () => response.end(Buffer.concat(chunks)));
}).listen(httpPort, "127.0.0.1");

const grpc = new Server();
registerMethod(KV.method.get, { values: [value], context, receipt });
registerMethod(KV.method.put, { context, receipt });
grpc.bindAsync(`127.0.0.1:${grpcPort}`, ServerCredentials.createInsecure(), () => process.send!(0));
process.on("message", () => {
  const { user, system } = process.cpuUsage();
  process.send!((user + system) / 1_000);
});
process.once("disconnect", () => process.exit());

function registerMethod(
  { name, input, output }: DescMethodUnary,
  result: Record<string, unknown>,
): void {
  grpc.register(
    `/${KV.typeName}/${name}`,
    (_call: unknown, done: sendUnaryData<typeof result>) => done(null, result),
    (message: typeof result) => Buffer.from(toBinary(output, create(output, message))),
    (bytes) => fromBinary(input, bytes),
    "unary",
  );
}
