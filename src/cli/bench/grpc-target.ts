/** Load by gRPC, on bare streams of HTTP/2: of an answer the status is read, and nothing else. */
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from "node:http2";
import { Level, type OwnersSchema } from "../../gateway/grpc/generated/gramme/v1/call_pb.ts";
import { GetRequestSchema, PutRequestSchema } from "../../gateway/grpc/generated/gramme/v1/kv_pb.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import {
  type Answered,
  type Asked,
  BUCKET,
  keyName,
  type Lane,
  LOST,
  overLanes,
  type Target,
  type Way,
} from "./target.ts";

type Framing = (isPut: boolean, key: number) => Uint8Array;

const LEVELS = { one: Level.ONE, quorum: Level.QUORUM, all: Level.ALL };
const HEAD = new Uint8Array(5);

export function grpcTarget(way: Way, { keys: length, value, r, w }: Asked): Target {
  const put = create(PutRequestSchema, {
    value,
    ...(w !== "default" && { terms: { w: ownersOf(w) } }),
  });
  const get = create(GetRequestSchema, r === "default" ? {} : { terms: { r: ownersOf(r) } });
  const [ofPut, ofGet] = [toBinary(PutRequestSchema, put), toBinary(GetRequestSchema, get)];
  // Two messages after each other are one, and bucket and key have the same numbers in both.
  const places = Array.from({ length }, (_, index) => {
    const place = create(GetRequestSchema, { bucket: BUCKET, key: Buffer.from(keyName(index)) });
    return toBinary(GetRequestSchema, place);
  });
  const frameOf: Framing = (isPut, key) => {
    const frame = Buffer.concat([HEAD, places[key]!, isPut ? ofPut : ofGet]);
    frame.writeUInt32BE(frame.length - HEAD.length, 1);
    return frame;
  };
  return overLanes(way, (next) => new GrpcLane(frameOf, way, next));
}

function ownersOf(level: Exclude<Asked["r"], "default">): MessageInitShape<typeof OwnersSchema> {
  if (typeof level === "number") return { owners: { case: "count", value: level } };
  return { owners: { case: "level", value: LEVELS[level] } };
}

class GrpcLane implements Lane {
  open = 0;
  readonly #frameOf: Framing;
  readonly #way: Way;
  readonly #next: () => Address;
  #session: ClientHttp2Session | undefined = undefined;

  constructor(frameOf: Framing, way: Way, next: () => Address) {
    this.#frameOf = frameOf;
    this.#way = way;
    this.#next = next;
  }

  send(isPut: boolean, key: number, answered: Answered): void {
    const { token } = this.#way;
    const stream = this.#connected().request({
      ":method": "POST",
      ":path": isPut ? "/gramme.v1.KV/Put" : "/gramme.v1.KV/Get",
      "content-type": "application/grpc",
      te: "trailers",
      authorization: token && `Bearer ${token}`,
    });
    let failure: string | undefined = LOST;
    const onHeaders = ({ "grpc-status": status }: IncomingHttpHeaders): void => {
      if (status !== undefined) failure = status === "0" ? undefined : `gRPC ${String(status)}`;
    };
    this.open++;
    stream
      .on("response", onHeaders)
      .on("trailers", onHeaders)
      .on("error", () => {});
    stream.on("close", () => {
      this.open--;
      answered(failure);
    });
    stream.resume().end(this.#frameOf(isPut, key));
  }

  close(): void {
    this.#session?.destroy();
  }

  #connected(): ClientHttp2Session {
    if (this.#session?.closed === false && !this.#session.destroyed) return this.#session;
    const { ca, timeoutMs } = this.#way;
    const session = connect(`${ca ? "https" : "http"}://${formatAddress(this.#next())}`, { ca });
    session.on("error", () => {}).setTimeout(timeoutMs, () => session.destroy());
    return (this.#session = session);
  }
}
