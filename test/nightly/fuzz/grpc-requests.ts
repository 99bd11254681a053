/** Calls for the gRPC port, drawn from the descriptors of its services. */
import { connect } from "node:http2";
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { Admin } from "#src/gateway/grpc/generated/gramme/v1/admin_pb.ts";
import { Catalogue } from "#src/gateway/grpc/generated/gramme/v1/catalogue_pb.ts";
import { SERVICES } from "#src/gateway/grpc/services.ts";
import { bytesOf, type FieldValues } from "./field-values.ts";
import type { FuzzedPort } from "./fuzzed-cluster.ts";

interface Call {
  readonly path: string;
  readonly isStream: boolean;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
}

const METHODS = SERVICES.flatMap(({ methods }) => methods);
const DATA_METHODS = METHODS.filter(({ parent }) => parent !== Admin && parent !== Catalogue);
/** A stream may send nothing until a key changes, so the client cancels it after this time. */
const STREAM_MS = 10;
const DEPTH_MAX = 6;
/** A unary call is served directly, unless `grpc-encoding` or an invalid header selects Connect. */
const HEADERS = [{}, {}, { "grpc-accept-encoding": "gzip" }, { "grpc-encoding": "gzip" }];
const TIMEOUTS = ["0n", "1n", "1m", "60S", "99999999H", "999999999S", "-1m", ""];

/** Writes the wire format directly, because the generated encoder rejects values out of range. */
function messageFor(values: FieldValues, { fields }: DescMessage, depth = 0): Uint8Array {
  const encoded: Uint8Array[][] = [];
  for (const field of depth < DEPTH_MAX ? fields : []) {
    const isUsual = !/options|context|version|tuple|absent/.test(field.name);
    const isSet = field.oneof
      ? values.oneIn(field.oneof.fields.length)
      : isUsual !== values.isWrong();
    if (!isSet) continue;
    const item = (): Uint8Array => fieldFor(values, field, depth);
    encoded.push(field.fieldKind === "list" ? values.list(item) : [item()]);
  }
  return Buffer.concat(encoded.flat());
}

function fieldFor(values: FieldValues, field: DescField, depth: number): Uint8Array {
  const writer = new BinaryWriter();
  const { number, scalar, message, name } = field;
  const delimited = (bytes: Uint8Array): Uint8Array => {
    return writer.tag(number, WireType.LengthDelimited).bytes(bytes).finish();
  };
  if (field.fieldKind === "map") {
    const entry = new BinaryWriter().tag(1, WireType.LengthDelimited);
    entry
      .bytes(bytesOf(values.text("east")))
      .tag(2, WireType.Varint)
      .uint64(values.unsigned());
    return delimited(entry.finish());
  }
  if (message !== undefined) return delimited(messageFor(values, message, depth + 1));
  if (scalar === ScalarType.STRING || scalar === ScalarType.BYTES) {
    return delimited(bytesOf(values.textNamed(name)));
  }
  if (scalar === ScalarType.DOUBLE) {
    return writer.tag(number, WireType.Bit64).double(values.number()).finish();
  }
  const integer = values.isWrong() ? values.pick([-1n, 2n ** 63n - 1n, -(2n ** 63n)]) : undefined;
  return writer
    .tag(number, WireType.Varint)
    .int64(integer ?? values.unsigned())
    .finish();
}

export const GRPC_PORT: FuzzedPort<Call> = {
  name: "gRPC",
  roundRequests: 64,
  draw(values) {
    const { parent, name, input, methodKind } = values.pick(
      values.isAdmin ? METHODS : DATA_METHODS,
    );
    const intact = messageFor(values, input);
    const message = values.isWrong() ? values.corrupt(intact) : intact;
    const body = Buffer.concat([Buffer.alloc(5), message]);
    body.writeUInt32BE(message.length, 1);
    const deadline = values.isWrong() && { "grpc-timeout": values.pick(TIMEOUTS) };
    return {
      path: `/${parent.typeName}/${name}`,
      isStream: methodKind !== "unary",
      headers: { ...values.pick(HEADERS), ...deadline },
      body: values.isWrong() && values.oneIn(4) ? values.corrupt(body) : body,
    };
  },
  describe: (call) => ({ ...call, body: Buffer.from(call.body).toString("hex") }),
  async send(calls, { grpc }) {
    const session = connect(`http://${grpc.address}`).on("error", () => {});
    let succeeded = 0;
    const send = async ({ path, isStream, headers, body }: Call): Promise<void> => {
      const usual = { ":method": "POST", ":path": path, "content-type": "application/grpc" };
      const stream = session.request({ ...usual, ...headers }).on("error", () => {});
      stream.on("trailers", (trailers: Record<string, string>) => {
        if (trailers["grpc-status"] === "0") succeeded++;
      });
      stream.resume().end(body, () => {
        if (isStream) setTimeout(() => stream.destroy(), STREAM_MS);
      });
      await new Promise((resolve) => stream.once("close", resolve));
    };
    await Promise.all(calls.map(send));
    session.destroy();
    return { handled: calls.length, succeeded };
  },
};
