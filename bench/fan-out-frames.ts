/**
 * Frames for the two ceilings: real messages that contain a real record. `coded` frames are encoded
 * and decoded with the production codec. `copied` frames are encoded once, and only their request
 * id is rewritten and read.
 */
import { createConnection, type Socket } from "node:net";
import { assert } from "#src/core/base/assert.ts";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { parseSipKey } from "#src/core/base/siphash.ts";
import { encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { putDelta, REGISTER } from "#src/core/model/causality/record.ts";
import { registerPayload } from "#src/core/model/causality/register.ts";
import { sealContext } from "#src/core/model/causality/sealed-context.ts";
import { keyOf } from "#src/core/model/ring/key.ts";
import { nodeId } from "#src/core/model/ring/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import {
  forwardResponse,
  forwardRequest,
  read,
  digestMatch,
  write,
  writeAck,
} from "#src/core/protocol/messages.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { FRAME_KIND } from "#src/core/wire/frame.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import type { FrameSocket } from "#src/net/tcp/frame-socket.ts";

export type FanOutOperation = "put" | "get";

/** The index that the client sends in its handshake. Nodes send their own index. */
export const CLIENT_INDEX = 255;
export const NODE_COUNT = 3;
export const FRAME_LIMIT: number = 64 * 1024 * 1024;

/** Offset of the request id in every frame used here, after the length and kind. */
const ID_OFFSET = 5;
const WRITTEN_MS = 1_700_000_000_000;

export type Coding = "copied" | "coded";

/** Builds the message for one of the four hops of a fan-out, given a request id. */
type FrameSpec = (id: number) => Message;

export class FanOutFrames {
  readonly request: Frame;
  readonly toReplica: Frame;
  readonly fromReplica: Frame;
  readonly response: Frame;
  readonly #coding: Coding;

  constructor(operation: FanOutOperation, valueBytes: number, coding: Coding) {
    this.#coding = coding;
    const key = keyOf("bench", "key:00000000000000");
    const value = new Uint8Array(valueBytes).fill(7);
    const payload = registerPayload({ ms: WRITTEN_MS, tick: 0 }, value);
    const actor = { high: 0x1234_5678, low: -0x1234_5678, epoch: 1 };
    const record = putDelta([], { ...actor, n: 1, kind: REGISTER, path: "", payload });
    const delta = encodeRecord(record);
    const context = sealContext(parseSipKey(new Uint8Array(16)), key, record.context);
    const coordinator = nodeId("n1");
    const receipt = {
      coordinator,
      epoch: 1,
      needed: 2,
      answered: 3,
      stored: 3,
      hinted: 0,
      siblings: 1,
    };
    const stored: Outcome = { kind: "stored", context, receipt };
    const siblings = [{ value, writtenMs: WRITTEN_MS }];
    const found: Outcome = { kind: "found", siblings, context, receipt };
    const timeoutMs = 1_000;
    const digest = { high: 1, low: 2 };
    const isPut = operation === "put";
    const request = clientRequest(
      isPut ? { operation, key, timeoutMs, value } : { operation, key, timeoutMs },
    );
    this.request = new Frame((id) => forwardRequest({ ...request, id }));
    this.toReplica = new Frame((id) =>
      isPut ? write(id, 1, 0, timeoutMs, key, delta) : read(id, 1, timeoutMs, key, digest),
    );
    this.fromReplica = new Frame((id) => (isPut ? writeAck(id) : digestMatch(id)));
    this.response = new Frame((id) => forwardResponse(id, isPut ? stored : found));
  }

  send(frames: FrameSocket, frame: Frame, id: number): void {
    const { writer } = frames;
    if (this.#coding === "coded") return encodeMessage(writer, frame.frameSpec(id));
    const start = writer.length;
    writer.raw(frame.bytes);
    writer.patchU32(start + ID_OFFSET + 4, id);
  }

  /** Returns the request id in a frame body. Ids are small, so the upper 32 bits are zero. */
  idOf(kind: number, bytes: Uint8Array, start: number, end: number): number {
    if (this.#coding === "copied") return new ByteReader(bytes, start + 4, start + 8).i32();
    const message = decodeMessage(kind, bytes, start, end);
    if (message?.kind === "forward-request") return message.request.id;
    assert(message !== undefined && "id" in message, `unexpected frame of kind ${kind}`);
    return message.id;
  }
}

class Frame {
  readonly frameSpec: FrameSpec;
  readonly bytes: Uint8Array;

  constructor(frameSpec: FrameSpec) {
    const writer = new ByteWriter();
    encodeMessage(writer, frameSpec(1));
    this.frameSpec = frameSpec;
    this.bytes = writer.finish();
  }
}

export function connected(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = createConnection({ host: "127.0.0.1", port }, () => resolve(socket));
    socket.once("error", reject);
  });
}

/** Sends the first frame of a connection, which identifies the side that dialed. */
export function sendHandshake(frames: FrameSocket, index: number): void {
  frames.writer.raw(new Uint8Array([0, 0, 0, 2, FRAME_KIND.handshake, index]));
}
