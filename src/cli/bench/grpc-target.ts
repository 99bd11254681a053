/** The gRPC benchmark target. It uses raw HTTP/2 streams and reads only the response status. */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from "node:http2";
import { type ReplicaCountSchema } from "../../gateway/grpc/generated/gramme/v1/call_pb.ts";
import {
  GetRequestSchema,
  PutRequestSchema,
} from "../../gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import {
  type OnResponse,
  type Workload,
  BUCKET,
  keyName,
  type BenchConnection,
  CONNECTION_LOST,
  connectionPool,
  type BenchTarget,
  type ConnectionOptions,
} from "./target.ts";
import { GRPC_LEVELS } from "../../gateway/grpc/levels.ts";

type FrameEncoder = (isPut: boolean, key: number) => Uint8Array;

const FRAME_PREFIX = new Uint8Array(5);

export function grpcTarget(
  options: ConnectionOptions,
  { bucket = BUCKET, keys: length, value, r, w }: Workload,
): BenchTarget {
  const put = create(PutRequestSchema, {
    value,
    ...(w !== "default" && { options: { w: consistencyOf(w) } }),
  });
  const get = create(GetRequestSchema, r === "default" ? {} : { options: { r: consistencyOf(r) } });
  const [putBytes, getBytes] = [toBinary(PutRequestSchema, put), toBinary(GetRequestSchema, get)];
  // Concatenated protobuf messages merge, and bucket and key have the same field numbers in both
  // requests.
  const encodedKeys = Array.from({ length }, (_, index) => {
    const keyFields = create(GetRequestSchema, {
      bucket,
      key: Buffer.from(keyName(index)),
    });
    return toBinary(GetRequestSchema, keyFields);
  });
  const encodeFrame: FrameEncoder = (isPut, key) => {
    const frame = Buffer.concat([FRAME_PREFIX, encodedKeys[key]!, isPut ? putBytes : getBytes]);
    frame.writeUInt32BE(frame.length - FRAME_PREFIX.length, 1);
    return frame;
  };
  return connectionPool(options, (next) => new GrpcConnection(encodeFrame, options, next));
}

function consistencyOf(
  level: Exclude<Workload["r"], "default">,
): MessageInitShape<typeof ReplicaCountSchema> {
  if (typeof level === "number") return { kind: { case: "count", value: level } };
  return { kind: { case: "level", value: GRPC_LEVELS[level] } };
}

class GrpcConnection implements BenchConnection {
  inFlight = 0;
  readonly #encodeFrame: FrameEncoder;
  readonly #options: ConnectionOptions;
  readonly #next: () => Address;
  #session: ClientHttp2Session | undefined = undefined;

  constructor(encodeFrame: FrameEncoder, options: ConnectionOptions, next: () => Address) {
    this.#encodeFrame = encodeFrame;
    this.#options = options;
    this.#next = next;
  }

  send(isPut: boolean, key: number, onResponse: OnResponse): void {
    const { token } = this.#options;
    const stream = this.#connected().request({
      ":method": "POST",
      ":path": isPut ? "/gramme.v1.KV/Put" : "/gramme.v1.KV/Get",
      "content-type": "application/grpc",
      te: "trailers",
      authorization: token && `Bearer ${token}`,
    });
    let failure: string | undefined = CONNECTION_LOST;
    const onHeaders = ({ "grpc-status": status }: IncomingHttpHeaders): void => {
      if (status !== undefined) failure = status === "0" ? undefined : `gRPC ${String(status)}`;
    };
    this.inFlight++;
    stream
      .on("response", onHeaders)
      .on("trailers", onHeaders)
      .on("error", () => {});
    stream.on("close", () => {
      this.inFlight--;
      onResponse(failure);
    });
    stream.resume().end(this.#encodeFrame(isPut, key));
  }

  close(): void {
    this.#session?.destroy();
  }

  #connected(): ClientHttp2Session {
    if (this.#session?.closed === false && !this.#session.destroyed) return this.#session;
    const { ca, timeoutMs } = this.#options;
    const session = connect(`${ca ? "https" : "http"}://${formatAddress(this.#next())}`, { ca });
    session.on("error", () => {}).setTimeout(timeoutMs, () => session.destroy());
    return (this.#session = session);
  }
}
