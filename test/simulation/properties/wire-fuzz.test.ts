/**
 * Fuzzes every frame decoder with mutated fixtures and random bytes.
 *
 * A decoder must never throw. Accepted input must re-encode to the same bytes, which also shows
 * that the decoded value is no larger than the input. Set GRAMME_FUZZ=1000000 to try that many
 * inputs per decoder. Inputs are deterministic, and a longer run starts with the inputs of a
 * shorter one.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import {
  decodeAdmin,
  decodeStatusRequest,
  decodeStatusResponse,
  encodeAdmin,
  encodeStatusRequest,
  encodeStatusResponse,
} from "#src/core/wire/admin.ts";
import { decodeAuth, encodeAuth } from "#src/core/wire/auth-codec.ts";
import { decodeBulkResponse, decodeBulkRequest, encodeBulk } from "#src/core/wire/bulk-codec.ts";
import { FRAME_KIND, FrameReader } from "#src/core/wire/frame.ts";
import { decodeHandshake, encodeHandshake } from "#src/core/wire/handshake.ts";
import { decodeMessage, encodeMessage } from "#src/core/wire/message-codec.ts";
import { INPUTS, MARGIN, Mutator } from "#src/core/wire/mutator.fixture.ts";
import { readFixtures } from "#src/core/wire/payload-codec.fixture.ts";
import { decodeRejection, encodeRejection } from "#src/core/wire/rejection.ts";
import { decodeFormatVersion, encodeFormatVersion } from "#src/core/wire/format-version.ts";
import { decodeRouting, encodeRouting } from "#src/core/wire/routing-codec.ts";
import { PEER_MESSAGES } from "#src/core/wire/peer-messages.ts";

const HEAD_BYTES = 5;

const bodies: ReadonlyMap<number, readonly Uint8Array[]> = bodiesByKind();

function bodiesByKind(): Map<number, Uint8Array[]> {
  const byKind = new Map<number, Uint8Array[]>();
  for (const fixture of readFixtures("v1.hex").values()) {
    const frame = Uint8Array.from(fixture);
    const kind = frame[HEAD_BYTES - 1]!;
    byKind.set(kind, [...(byKind.get(kind) ?? []), frame.subarray(HEAD_BYTES)]);
  }
  return byKind;
}

/** Decodes the input and encodes the result again. Returns false if decoding failed. */
type Reencode = (writer: ByteWriter, bytes: Uint8Array, start: number, end: number) => boolean;

function messageReencoder(kind: number): Reencode {
  return (writer, bytes, start, end) => {
    const message = decodeMessage(kind, bytes, start, end);
    if (message !== undefined) encodeMessage(writer, message);
    return message !== undefined;
  };
}

function bulkReencoder(
  kind: number,
  decode: typeof decodeBulkRequest | typeof decodeBulkResponse,
): Reencode {
  return (writer, bytes, start, end) => {
    const frame = decode(kind, bytes, start, end);
    if (frame !== undefined) encodeBulk(writer, frame);
    return frame !== undefined;
  };
}

function authReencoder(kind: number): Reencode {
  return (writer, bytes, start, end) => {
    const message = decodeAuth(kind, bytes, start, end);
    if (message !== undefined) encodeAuth(writer, message);
    return message !== undefined;
  };
}

function routingReencoder(kind: number): Reencode {
  return (writer, bytes, start, end) => {
    const message = decodeRouting(kind, bytes, start, end);
    if (message !== undefined) encodeRouting(writer, message);
    return message !== undefined;
  };
}

function adminReencoder(kind: "adminRequest" | "adminResponse"): Reencode {
  return (writer, bytes, start, end) => {
    const frame = decodeAdmin(kind, bytes, start, end);
    if (frame !== undefined) encodeAdmin(writer, kind, frame);
    return frame !== undefined;
  };
}

/** The frames that are not messages of the core. */
const REENCODERS: Readonly<Record<string, Reencode>> = {
  handshake: (writer, bytes, start, end) => {
    const handshake = decodeHandshake(bytes, start, end);
    if (handshake !== undefined) encodeHandshake(writer, handshake);
    return handshake !== undefined;
  },
  rejection: (writer, bytes, start, end) => {
    const rejection = decodeRejection(bytes, start, end);
    if (rejection !== undefined) encodeRejection(writer, rejection);
    return rejection !== undefined;
  },
  challenge: authReencoder(FRAME_KIND.challenge),
  proof: authReencoder(FRAME_KIND.proof),
  token: authReencoder(FRAME_KIND.token),
  tokenAccepted: authReencoder(FRAME_KIND.tokenAccepted),
  forbidden: authReencoder(FRAME_KIND.forbidden),
  relayRequest: routingReencoder(FRAME_KIND.relayRequest),
  relayAccepted: routingReencoder(FRAME_KIND.relayAccepted),
  endpoints: routingReencoder(FRAME_KIND.endpoints),
  formatVersion: (writer, bytes, start, end) => {
    const version = decodeFormatVersion(bytes, start, end);
    if (version !== undefined) encodeFormatVersion(writer, version);
    return version !== undefined;
  },
  statusRequest: (writer, _bytes, start, end) => {
    if (!decodeStatusRequest(start, end)) return false;
    encodeStatusRequest(writer);
    return true;
  },
  statusResponse: (writer, bytes, start, end) => {
    const json = decodeStatusResponse(bytes, start, end);
    return json !== undefined && encodeStatusResponse(writer, json);
  },
  rowsRequest: bulkReencoder(FRAME_KIND.rowsRequest, decodeBulkRequest),
  keysRequest: bulkReencoder(FRAME_KIND.keysRequest, decodeBulkRequest),
  pubSubRequest: bulkReencoder(FRAME_KIND.pubSubRequest, decodeBulkRequest),
  pubSubResponse: bulkReencoder(FRAME_KIND.pubSubResponse, decodeBulkResponse),
  rowsResponse: bulkReencoder(FRAME_KIND.rowsResponse, decodeBulkResponse),
  blocksResponse: bulkReencoder(FRAME_KIND.blocksResponse, decodeBulkResponse),
  mergeRequest: bulkReencoder(FRAME_KIND.mergeRequest, decodeBulkRequest),
  mergeResponse: bulkReencoder(FRAME_KIND.mergeResponse, decodeBulkResponse),
  bulkRejected: bulkReencoder(FRAME_KIND.bulkRejected, decodeBulkResponse),
  recordRequest: bulkReencoder(FRAME_KIND.recordRequest, decodeBulkRequest),
  indexRequest: bulkReencoder(FRAME_KIND.indexRequest, decodeBulkRequest),
  indexResponse: bulkReencoder(FRAME_KIND.indexResponse, decodeBulkResponse),
  journalRequest: bulkReencoder(FRAME_KIND.journalRequest, decodeBulkRequest),
  journalResponse: bulkReencoder(FRAME_KIND.journalResponse, decodeBulkResponse),
  adminRequest: adminReencoder("adminRequest"),
  adminResponse: adminReencoder("adminResponse"),
};

/** A handshake or rejection may have trailing fields that this version ignores. */
const MAY_BE_LONGER: ReadonlySet<number> = new Set([FRAME_KIND.handshake, FRAME_KIND.rejection]);

for (const [name, kind] of Object.entries({ ...FRAME_KIND, ...PEER_MESSAGES.codes() })) {
  test(`fuzz: ${name}`, { timeout: 60_000 + INPUTS }, () => {
    const reencode = REENCODERS[name] ?? messageReencoder(kind);
    const mutator = new Mutator(new Random(`fuzz ${name}`), bodies.get(kind)!);
    const writer = new ByteWriter();
    let accepted = 0;
    for (let input = 0; input < INPUTS; input++) {
      mutator.next();
      const { bytes, end } = mutator;
      writer.reset();
      if (!tryReencode(reencode, writer, mutator)) continue;
      accepted++;
      const length = MAY_BE_LONGER.has(kind) ? writer.length - HEAD_BYTES : end - MARGIN;
      if (!sameBody(writer, bytes, length)) {
        const form = Buffer.from(writer.finish()).toString("hex");
        assert.fail(`two encodings of one value: ${hexOf(mutator)} and ${form}`);
      }
    }
    // Too few accepted inputs would mean that only the first field was tested. A status response
    // accepts any short input.
    const acceptedMax = name === "statusResponse" ? INPUTS : INPUTS - 1;
    const seen = accepted >= INPUTS / 100 && accepted <= acceptedMax;
    assert.ok(seen, `${accepted} of ${INPUTS} inputs were well formed`);
  });
}

test("fuzz: frames", () => {
  const random = new Random("fuzz frames");
  const streams = [...bodies.entries()].flatMap(([kind, originals]) =>
    originals.map((body) => Uint8Array.of(0, 0, 0, body.length + 1, kind, ...body)),
  );
  const mutator = new Mutator(random, streams);
  for (let input = 0; input < INPUTS; input++) {
    const reader = new FrameReader(300);
    let bodyBytes = 0;
    let streamBytes = 0;
    for (let pieces = random.between(1, 4); pieces > 0; pieces--) {
      mutator.next();
      streamBytes += mutator.end - MARGIN;
      reader.push(mutator.bytes.subarray(MARGIN, mutator.end), (_kind, bytes, start, end) => {
        assert.ok(start <= end && end <= bytes.length);
        bodyBytes += end - start;
        return true;
      });
    }
    assert.ok(bodyBytes <= streamBytes);
  }
});

function tryReencode(reencode: Reencode, writer: ByteWriter, mutator: Mutator): boolean {
  try {
    return reencode(writer, mutator.bytes, MARGIN, mutator.end);
  } catch (error) {
    throw new Error(`the decoder threw on ${hexOf(mutator)}`, { cause: error });
  }
}

function sameBody(writer: ByteWriter, bytes: Uint8Array, length: number): boolean {
  if (writer.length - HEAD_BYTES !== length) return false;
  for (let i = 0; i < length; i++) {
    if (writer.bytes[HEAD_BYTES + i] !== bytes[MARGIN + i]) return false;
  }
  return true;
}

function hexOf(mutator: Mutator): string {
  return Buffer.from(mutator.bytes.subarray(MARGIN, mutator.end)).toString("hex");
}
