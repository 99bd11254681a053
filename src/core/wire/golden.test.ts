/**
 * Checks the codecs against the fixtures, which define the wire format. These bytes must always
 * stay readable, and must be written identically within a protocol version. A failure here means
 * that the format changed: add a new protocol version and leave the existing fixtures as they are.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { utf8Encode } from "../base/utf8.ts";
import { membershipEnvelope, probeNack } from "../cluster/membership/messages.ts";
import {
  rebalanceEnvelope,
  LAYOUT_REQUEST,
  layoutResponse,
} from "../cluster/rebalance/messages.ts";
import { createEntry } from "../model/causality/context.ts";
import { withKeyspaceEvents, withPause } from "../model/ring/changes/change-steps.ts";
import { tupleKeyOf } from "../model/keys/tuple.ts";
import { keyOf } from "../model/keys/key.ts";
import { Catalogue } from "../model/buckets/catalogue.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/node-id.ts";
import type { Message } from "../node/messages.ts";
import { type CoreReceipt, failed } from "../protocol/outcomes.ts";
import { callOf } from "../commands/command.ts";
import { HGET, HSET } from "../commands/hashes.ts";
import { CLEAR } from "../commands/keys.ts";
import { OK, REPLY } from "../commands/reply.ts";
import { commandItem } from "../protocol/atomic-batch.ts";
import { clientRequest, commandRequest } from "../protocol/requests.ts";
import { antiEntropyEnvelope } from "../repair/anti-entropy/messages.ts";
import type { CollectionMessage } from "../replica/collections/messages.ts";
import { gcEnvelope } from "../repair/tombstone-gc/messages.ts";
import { sizeLimitEnvelope } from "../replica/size-limit/messages.ts";
import {
  decodeAdmin,
  decodeStatusResponse,
  encodeAdmin,
  encodeStatusRequest,
  encodeStatusResponse,
} from "./admin.ts";
import {
  type BulkResponse,
  type BulkRequest,
  decodeBulkResponse,
  decodeBulkRequest,
  encodeBulk,
} from "./bulk-codec.ts";
import { decodeAuth, encodeAuth } from "./auth-codec.ts";
import { FRAME_KIND, FrameReader } from "./frame.ts";
import {
  type HandshakeMessage,
  decodeHandshake,
  encodeHandshake,
  PROTOCOL_MAX,
} from "./handshake.ts";
import { decodeMessage, encodeMessage } from "./message-codec.ts";
import { readFixtures } from "./payload-codec.fixture.ts";
import { type ConnectionRejection, decodeRejection, encodeRejection } from "./rejection.ts";
import { decodeFormatVersion, encodeFormatVersion } from "./format-version.ts";
import { decodeRouting, encodeRouting } from "./routing-codec.ts";
import { withEncoding } from "../commit-log/entry-codec.ts";
import { type LogMessage, NO_ENTRY } from "../commit-log/messages.ts";
import { CLEAR_SIGNATURE } from "../commands/signatures.ts";
import * as messages from "../protocol/messages.ts";
import { PEER_MESSAGES } from "./peer-messages.ts";

const fixtures: ReadonlyMap<string, string> = new Map(
  [...readFixtures("v1.hex")].map(([name, bytes]) => [name, bytes.toString("hex")]),
);

const TURN = { id: 5, isRerun: true, waitedMs: 6, turnMs: 7 };
const BYTES = Uint8Array.of(0xde, 0xad, 0xbe, 0xef);
const KEY = keyOf("carts", "user:7\xff\x00");
const MORE_ROWS = [{ key: keyOf("b", "k"), delta: Uint8Array.of(1) }];
const GC_ROWS = [{ key: KEY, high: 0x8123_4567, low: 0x0000_0001 }];
const DIGESTS = [{ number: 3, high: 0x8123_4567, low: 1 }];
const NUMBERED_ROWS = [{ number: 97, record: BYTES }];
const COLLECTION_MESSAGES: readonly CollectionMessage[] = [
  { kind: "collection-compare", id: 7, epoch: 300, key: KEY, high: 0x8123_4567, low: 1 },
  { kind: "collection-clock-request" },
  { kind: "collection-clock", cutoffMs: 7 },
  { kind: "collection-summary", id: 7, isMatch: false, isDamaged: true, groups: DIGESTS },
  { kind: "collection-pull", id: 7, epoch: 300, key: KEY, group: 0, from: 2, digests: DIGESTS },
  { kind: "collection-rows", id: 7, gcEpoch: 9, hasMore: true, rows: NUMBERED_ROWS },
  { kind: "collection-push", id: 7, epoch: 300, gcEpoch: 9, key: KEY, rows: NUMBERED_ROWS },
  { kind: "collection-merged", id: 7 },
  { kind: "collection-rejected", id: 7, epoch: 300 },
];
const ID = 0x1f_ffff_0000_0007;
const RECEIPT: CoreReceipt = {
  coordinator: nodeId("n1"),
  epoch: 300,
  needed: 2,
  answered: 0b111,
  stored: 0b011,
  hinted: 0,
  siblings: 2,
};

const MESSAGES: readonly (readonly [name: string, message: Message])[] = [
  ["write", messages.write(ID, 300, 7, 987, KEY, BYTES)],
  ["written", messages.writeAck(7)],
  ["conflict-ack", messages.conflictAck(7, [createEntry({ high: 1, low: 2, epoch: 3 }, 4)])],
  ["read", messages.read(7, 1, 0, KEY, { high: 0x8123_4567, low: 0x0000_0001 })],
  ["same", messages.digestMatch(8)],
  ["held", messages.readResponse(9, BYTES)],
  ["held-nothing", messages.readResponse(9, EMPTY_BYTES)],
  ["refused-not-owner", messages.rejected(7, "not-owner", 300)],
  ["refused-epochs-exhausted", messages.rejected(7, "epochs-exhausted", 300)],
  ["repair", messages.readRepair(300, 7, KEY, BYTES)],
  ["hint", messages.hint(ID, 300, 0, 987, nodeId("n1"), KEY, BYTES)],
  ["write-rows", messages.write(ID, 300, 0, 987, KEY, BYTES, MORE_ROWS)],
  ["hint-rows", messages.hint(ID, 300, 7, 987, nodeId("n1"), KEY, BYTES, MORE_ROWS)],
  [
    "range-read",
    {
      ...messages.read(7, 1, 0, tupleKeyOf("b", ["a"]), { high: 2, low: 3 }),
      kind: "range-read",
      wallMs: 5,
      query: { from: "\x01", to: "\xff", reverse: true, limit: 20 },
    },
  ],
  [
    "index-read",
    {
      kind: "index-read",
      id: 7,
      epoch: 1,
      remainingMs: 9,
      key: keyOf("b", "k"),
      paths: ["a.b"],
      entry: "\x02c\x00",
    },
  ],
  [
    "request-batch",
    messages.requestBatch([
      messages.write(9, 300, 7, 987, keyOf("b", "k"), BYTES, [
        { key: keyOf("b", "l"), delta: BYTES },
      ]),
      messages.read(7, 1, 0, keyOf("b", "k"), { high: 0x8123_4567, low: 1 }),
      messages.write(8, 1, 0, 9, keyOf("b", "k"), BYTES),
    ]),
  ],
  ["ack-batch", messages.ackBatch([7, 8, 9, 12], [10])],
  [
    "write-relay",
    messages.writeRelay(
      nodeId("n1"),
      [nodeId("n5")],
      [messages.write(7, 1, 0, 9, KEY, BYTES, MORE_ROWS), messages.write(8, 1, 0, 9, KEY, BYTES)],
    ),
  ],
  ["hinted-ask", messages.hintRead(7, 1, 0, KEY)],
  ["ping", messages.ping(7)],
  ["pong", messages.pong(ID)],
  ["ask-get", messages.forwardRequest(clientRequest({ id: 1, operation: "get", key: KEY }))],
  [
    "ask-put",
    messages.forwardRequest(
      clientRequest({
        id: ID,
        operation: "put",
        key: KEY,
        value: BYTES,
        context: Uint8Array.of(1, 2, 3),
        r: "one",
        w: 2,
        pr: "quorum",
        pw: "all",
        timeoutMs: 1_500,
        forwarded: true,
      }),
    ),
  ],
  [
    "ask-put-ttl",
    messages.forwardRequest(
      clientRequest({ id: 1, operation: "put", key: KEY, value: BYTES, ttlMs: 300, timeoutMs: 7 }),
    ),
  ],
  [
    "ask-delete",
    messages.forwardRequest(clientRequest({ id: 2, operation: "delete", key: KEY, w: 300 })),
  ],
  [
    "ask-session",
    messages.forwardRequest(clientRequest({ id: 3, operation: "get", key: KEY, session: true })),
  ],
  [
    "ask-traced",
    messages.forwardRequest(
      clientRequest({
        id: 4,
        operation: "get",
        key: KEY,
        traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01`,
      }),
    ),
  ],
  [
    "ask-session-on",
    messages.forwardRequest(
      clientRequest({ id: 4, operation: "get", key: KEY, session: true, forwarded: true }),
    ),
  ],
  [
    "ask-with-digest",
    messages.forwardRequest(
      clientRequest({ id: 5, operation: "delete", key: KEY, forwarded: true }),
      { epoch: 3, high: 1, low: 2 },
    ),
  ],
  [
    "ask-run",
    messages.forwardRequest(
      clientRequest({
        operation: "delete",
        key: KEY,
        later: [
          clientRequest({ operation: "put", key: KEY, value: BYTES, ttlMs: 300 }),
          clientRequest({ operation: "get", key: KEY, ignoresContext: true }),
          commandRequest(KEY, callOf(HGET, [BYTES])),
        ],
      }),
    ),
  ],
  [
    "answer-run",
    messages.forwardResponse(7, {
      kind: "stored",
      context: EMPTY_BYTES,
      receipt: RECEIPT,
      later: [{ kind: "not-found", context: BYTES, receipt: RECEIPT }, failed("WRONG_TYPE", "no")],
    }),
  ],
  ["ask-command", messages.forwardRequest(commandRequest(KEY, callOf(HSET, [EMPTY_BYTES, BYTES])))],
  [
    "ask-batch",
    messages.forwardRequest(
      clientRequest({
        operation: "batch",
        key: KEY,
        body: {
          checks: [{ key: KEY, version: { high: 1, low: 2 } }],
          items: [commandItem(KEY, callOf(CLEAR, undefined))],
          preview: { key: KEY, query: callOf(HGET, [BYTES]) },
        },
      }),
    ),
  ],
  [
    "ask-claim",
    messages.forwardRequest(
      clientRequest({
        operation: "batch",
        key: KEY,
        body: { checks: [], items: [], turn: TURN, claim: [KEY] },
      }),
    ),
  ],
  [
    "ask-progress",
    messages.forwardRequest(
      clientRequest({
        operation: "batch",
        key: KEY,
        body: {
          checks: [],
          items: [],
          turn: TURN,
          progress: { reruns: 2, isLastRun: true, callbackMs: 8, contentionMs: 9 },
        },
      }),
    ),
  ],
  [
    "ask-step",
    messages.forwardRequest(
      clientRequest({
        operation: "batch",
        key: KEY,
        body: {
          checks: [],
          items: [],
          turn: TURN,
          step: { kind: "drop", attempt: 300, decisionKey: keyOf("a", "d"), scope: 12 },
        },
      }),
    ),
  ],
  [
    "answer-found",
    messages.forwardResponse(7, {
      kind: "found",
      siblings: [
        { value: BYTES, writtenMs: 1_790_000_000_000 },
        { value: EMPTY_BYTES, writtenMs: 0 },
      ],
      context: Uint8Array.of(1, 2, 3),
      receipt: RECEIPT,
    }),
  ],
  [
    "answer-not-found",
    messages.forwardResponse(7, { kind: "not-found", context: EMPTY_BYTES, receipt: RECEIPT }),
  ],
  [
    "answer-stored",
    messages.forwardResponse(7, {
      kind: "stored",
      context: Uint8Array.of(9),
      receipt: RECEIPT,
      version: { high: 1, low: 2 },
    }),
  ],
  [
    "answer-hinted",
    messages.forwardResponse(7, {
      kind: "stored",
      context: Uint8Array.of(9),
      receipt: { ...RECEIPT, hinted: 0b100 },
    }),
  ],
  [
    "answer-deleted",
    messages.forwardResponse(7, {
      kind: "deleted",
      existed: true,
      context: EMPTY_BYTES,
      receipt: RECEIPT,
    }),
  ],
  [
    "answer-reply",
    messages.forwardResponse(7, {
      kind: "reply",
      command: CLEAR_SIGNATURE,
      reply: true,
      events: ["del"],
      existed: true,
      context: EMPTY_BYTES,
      receipt: RECEIPT,
    }),
  ],
  [
    "answer-result",
    messages.forwardResponse(7, {
      kind: "result",
      result: Uint8Array.of(9),
      context: EMPTY_BYTES,
      receipt: RECEIPT,
    }),
  ],
  [
    "answer-failed",
    messages.forwardResponse(
      7,
      failed("QUORUM_NOT_MET", "2 of 3 owners, n2 was 20 µs late", {
        needed: 2,
        got: 1,
        retryAfterMs: 40,
        context: Uint8Array.of(5),
      }),
    ),
  ],
  [
    "member-talk",
    membershipEnvelope(
      probeNack({ cluster: 0xc1a5_7e12, generation: 300, boot: 0xb007_0001, incarnation: 2 }, 8),
    ),
  ],
  ["repair-talk", antiEntropyEnvelope({ kind: "root-match", id: 7 })],
  [
    "gc-watch",
    gcEnvelope({
      kind: "gc-watch",
      id: 7,
      epoch: 300,
      absent: [nodeId("n1")],
      rowKind: "expired",
      rows: GC_ROWS,
    }),
  ],
  ["gc-confirm", gcEnvelope({ kind: "gc-confirm", id: 7, watch: 0x8000_0001 })],
  [
    "gc-response",
    gcEnvelope({
      kind: "gc-response",
      id: 7,
      watch: 0x8000_0001,
      step: "confirm",
      blocked: [0, 4_095],
    }),
  ],
  ...COLLECTION_MESSAGES.map((payload) => [payload.kind, { kind: "collection", payload }] as const),
  ["gc-rejected", gcEnvelope({ kind: "gc-rejected", id: 7 })],
  [
    "gc-collect",
    gcEnvelope({ kind: "gc-collect", id: 7, epoch: 300, rowKind: "prunable", rows: GC_ROWS }),
  ],
  ["gc-epoch-notice", gcEnvelope({ kind: "gc-epoch-notice", gcEpoch: 300 })],
  ["gc-epoch-request", gcEnvelope({ kind: "gc-epoch-request", id: 7, gcEpoch: 300 })],
  [
    "gc-epoch-response",
    gcEnvelope({ kind: "gc-epoch-response", id: 7, gcEpoch: 300, remainingMs: 9 }),
  ],
  ["slow-node", messages.slowNodeMessage(300)],
  ["disk-health", messages.diskHealthMessage(300, true)],
  ["condition", { kind: "condition", id: 7, isRequest: true, json: Uint8Array.of(0x7b, 0x7d) }],
  [
    "usage-report",
    sizeLimitEnvelope({
      kind: "usage-report",
      bucket: "c",
      isEvicting: true,
      hasKeys: true,
      hasHints: false,
      isBehind: false,
      oldestAgeMs: 300,
      sizes: [{ partition: 9, keys: 2, bytes: 300 }],
    }),
  ],
  [
    "stream-offer",
    {
      kind: "stream",
      payload: { kind: "stream-offer", subjectKind: "hints", subject: Uint8Array.of(9) },
    },
  ],
  [
    "stream-open",
    {
      kind: "stream",
      payload: {
        kind: "stream-open",
        id: 7,
        cursor: "n4",
        credit: 300,
        blockBytes: 64,
        subjectKind: "partition",
        subject: Uint8Array.of(9),
      },
    },
  ],
  [
    "stream-block",
    {
      kind: "stream",
      payload: { kind: "stream-block", id: 7, senderId: 8, number: 2, block: Uint8Array.of(9) },
    },
  ],
  [
    "stream-credit",
    {
      kind: "stream",
      payload: {
        kind: "stream-credit",
        id: 7,
        senderId: 8,
        storedCount: 2,
        isProbe: true,
        skippedCount: 3,
        skippedRows: [5],
        credit: 300,
        blockBytes: 64,
      },
    },
  ],
  [
    "stream-position",
    { kind: "stream", payload: { kind: "stream-position", id: 7, senderId: 8, sentCount: 3 } },
  ],
  ["stream-rejected", { kind: "stream", payload: { kind: "stream-rejected", id: 7 } }],
  ["stream-close", { kind: "stream", payload: { kind: "stream-close", id: 7 } }],
  [
    "key-watch-request",
    { kind: "key-watch", payload: { kind: "key-watch-request", key: KEY, version: 7 } },
  ],
  [
    "key-watch-response",
    { kind: "key-watch", payload: { kind: "key-watch-response", key: KEY, version: 8 } },
  ],
  ["clock", { kind: "clock", time: 1_800_000_000_000_000 }],
  [
    "journal-part",
    {
      kind: "journal-part",
      id: 7,
      journal: "a",
      author: nodeId("n1"),
      retentionMs: 300,
      maxBytes: 9,
      floor: 1,
      end: 2,
      entries: BYTES,
    },
  ],
  ["journal-part-ack", { kind: "journal-part-ack", id: 7, isStored: true }],
  ["write-stamped", messages.write(7, 1, 0, 9, KEY, BYTES, [], 1_800_000_000_000_000)],
  ["keys-used", sizeLimitEnvelope({ kind: "keys-used", keys: [] })],
  [
    "layout-talk-fence",
    rebalanceEnvelope({ kind: "fence-request", id: 7, partition: 9, epoch: 300 }),
  ],
  ["layout-talk-fenced", rebalanceEnvelope({ kind: "fence-response", id: 7 })],
  ["survey-request", rebalanceEnvelope({ kind: "survey-request", id: 7 })],
  [
    "survey-report",
    rebalanceEnvelope({
      kind: "survey-report",
      id: 7,
      freeBytes: 300,
      silent: [{ node: nodeId("n2"), ms: 9 }],
      skipped: [nodeId("n2")],
      intact: [{ partition: 5, bytes: 8 }],
    }),
  ],
  [
    "move-report",
    rebalanceEnvelope({
      kind: "move-report",
      startedAt: 9,
      stageAt: 300,
      state: "ready",
      logFenceMs: 8,
      absent: [nodeId("n2")],
      boots: [{ node: nodeId("n1"), generation: 7 }],
    }),
  ],
  [
    "layout-talk-progress",
    rebalanceEnvelope({
      kind: "progress-report",
      epoch: 300,
      transferred: [9],
      stalePartitions: [1, 2],
      pendingHandoffs: 5,
      skipped: [nodeId("n2")],
      isVoting: true,
    }),
  ],
  [
    "layout-talk-leftovers",
    rebalanceEnvelope({ kind: "stale-rows-offer", partition: 9, epoch: 300 }),
  ],
  ["layout-talk-taken", rebalanceEnvelope({ kind: "stale-rows-ack", partition: 9, epoch: 300 })],
  [
    "layout-talk-register",
    rebalanceEnvelope({
      kind: "accepted",
      id: 7,
      ballot: { counter: 300, proposer: 0x1f_ffff_0000_0007 },
    }),
  ],
  ["commit-log", { kind: "commit-log", gcEpoch: 3, messages: logMessages() }],
  ["layout-ask", LAYOUT_REQUEST],
  ["layout-provisional", layoutResponse(smallLayout(), true)],
  ["layout-told", layoutResponse(smallLayout())],
  ["layout-told-changing", layoutResponse(changingLayout())],
  ["layout-told-catalogue", layoutResponse(declaredLayout())],
  ["layout-told-events", layoutResponse(withKeyspaceEvents(smallLayout(), "$xE"))],
  ["layout-told-paused", layoutResponse(withPause(changingLayout(), true))],
];

const BULK_FRAMES: readonly (readonly [name: string, frame: BulkRequest | BulkResponse])[] = [
  [
    "rows-ask",
    {
      kind: "rows-request",
      id: ID,
      epoch: 300,
      partition: 0x3fff,
      message: { kind: "stream-close", id: 7 },
      isHinted: true,
      bucket: undefined,
    },
  ],
  ["record-request", { kind: "record-request", id: 1, epoch: 300, key: keyOf("a", "b") }],
  [
    "index-request",
    {
      kind: "index-request",
      id: 1,
      epoch: 2,
      bucket: "a",
      paths: ["b", "c.d"],
      from: "\x01",
      to: "\xff",
      reverse: true,
      isLinearizable: false,
      limit: 20,
    },
  ],
  [
    "index-response",
    {
      kind: "index-response",
      id: 1,
      wallMs: 4,
      epoch: 2,
      r: "quorum",
      progress: 1_000,
      lacking: [3],
      msSinceSkip: 5,
      unindexed: [keyOf("a", "b")],
      positions: ["\x00\x00/c\x00\x02"],
      hasMore: true,
    },
  ],
  [
    "journal-request",
    {
      kind: "journal-request",
      id: 1,
      journal: "a",
      author: "",
      after: 2,
      bytesMax: 300,
      prefix: "a/b",
      leaseMs: 9,
      consumer: "c",
      consumerTime: 1,
      waits: true,
      knownStep: 3,
    },
  ],
  [
    "journal-response",
    {
      kind: "journal-response",
      id: 1,
      epoch: 2,
      isKept: true,
      hasMore: false,
      time: 5,
      w: "quorum",
      grantedPrefix: "a/",
      history: BYTES,
      inherited: [{ author: nodeId("n1"), end: 3 }],
      logs: [{ partition: 7, sequence: 9, isActive: true }],
      hasLostLogs: true,
      unconfirmed: { from: 3, to: 4, behindUs: 1 },
      from: 2,
      upTo: 4,
      entries: BYTES,
    },
  ],
  ["pubsub-request", { kind: "pubsub-request", id: 1, from: 300 }],
  [
    "pubsub-response",
    {
      kind: "pubsub-response",
      id: 1,
      epoch: 2,
      next: 301,
      items: [{ topic: "#c", body: Uint8Array.of(7) }],
    },
  ],
  [
    "keys-ask",
    {
      kind: "keys-request",
      withTuples: false,
      withValues: true,
      id: ID,
      epoch: 300,
      partitions: [0x3fff],
      isHinted: true,
      position: Uint8Array.of(1, 2, 3),
      prefix: "carts/us",
      limit: 11,
    },
  ],
  [
    "rows-told",
    {
      kind: "rows-response",
      isStrict: true,
      msSinceSkip: 5,
      id: 7,
      next: Uint8Array.of(9),
      damaged: [KEY],
      records: [
        { key: KEY, record: BYTES, value: Uint8Array.of(5) },
        { key: keyOf("b", "k"), record: EMPTY_BYTES, value: undefined },
      ],
    },
  ],
  [
    "blocks-response",
    { kind: "blocks-response", id: 1, messages: [{ kind: "stream-rejected", id: 7 }] },
  ],
  [
    "rows-told-end",
    {
      kind: "rows-response",
      id: 7,
      isStrict: undefined,
      msSinceSkip: undefined,
      next: EMPTY_BYTES,
      damaged: [],
      records: [],
    },
  ],
  [
    "join-ask",
    { kind: "merge-request", id: ID, epoch: 300, records: [{ key: KEY, record: BYTES }] },
  ],
  ["join-told", { kind: "merge-response", id: 7, results: ["held", "damaged", "malformed"] }],
  ["copy-refused", { kind: "bulk-rejected", id: 7, reason: "busy", epoch: 300 }],
];

const ADMIN_FRAMES = [
  ["admin-request", "adminRequest", { id: 7, method: "hints.list", json: "{}" }],
  [
    "admin-request-params",
    "adminRequest",
    { id: ID, method: "hints.drop", json: '{"target":"n1"}' },
  ],
  [
    "admin-response",
    "adminResponse",
    { id: ID, method: "layout.pause", json: '{"kind":"agreed","epoch":300}' },
  ],
  [
    "admin-response-utf8",
    "adminResponse",
    { id: 7, method: "layout.change", json: '{"kind":"rejected","problem":"é"}' },
  ],
] as const;

const NODE_HANDSHAKE: HandshakeMessage = {
  protocolMin: 1,
  protocolMax: 2,
  role: "node",
  clusterId: "c-5f1e",
  nodeId: nodeId("n1"),
  generation: 1_790_000_000_000,
  layoutEpoch: 300,
  layoutFingerprint: "0123456789abcdef",
  address: "[2001:db8::1]:7400",
  gcEpoch: 300,
  formatVersion: 1,
  formatMax: 300,
  clock: { clockMs: 300, agreedMs: 5 },
};
const CLIENT_HANDSHAKE: HandshakeMessage = {
  protocolMin: 1,
  protocolMax: 1,
  role: "client",
  clusterId: "",
  nodeId: "",
  generation: 0,
  layoutEpoch: 0,
  layoutFingerprint: "",
  address: "",
  gcEpoch: 0,
  formatVersion: 0,
  formatMax: 0,
  clock: { clockMs: 0, agreedMs: 0 },
};
const REJECTION: ConnectionRejection = {
  code: "WRONG_CLUSTER",
  message: "n1 is of cluster a, n2 of b",
};
const OLDER_BOOT: ConnectionRejection = {
  code: "OLDER_BOOT",
  message: "an older boot of n1",
  knownGeneration: 300,
  knownForMs: 7,
};
const STATUS = utf8Encode('{"ok":true}');

function smallLayout(): Layout {
  return new Layout({
    epoch: 300,
    clusterId: "c-5f1e",
    strategy: "balanced",
    replicas: 2,
    partitionCount: 16,
    nodes: [
      { id: nodeId("n1"), address: "10.0.0.1:7400", weight: 100, zone: "" },
      { id: nodeId("n2"), address: "db.example:7400", weight: 1_000_000, zone: "rack-2" },
    ],
    ownerIndexes: Uint16Array.from({ length: 32 }, (_, entry) => (entry + (entry >> 1)) % 2),
  });
}

function declaredLayout(): Layout {
  const catalogue = new Catalogue([
    [
      "cache",
      {
        kind: "dynamo",
        conflicts: "siblings",
        r: "one",
        w: 2,
        quorums: "sloppy",
        ttlMs: 300,
        maxBytes: 2 ** 40,
        maxKeys: 7,
        policy: "lru",
      },
    ],
    ["locks", { kind: "linearizable", group: "main" }],
  ]).withPlacement("locks", {
    partition: 3,
    movedAt: 200,
    endedAt: 250,
    logFenceMs: 8,
    former: [{ partition: 1, logFenceMs: 4 }],
    move: {
      partition: 5,
      group: "shop",
      newKind: { kind: "dynamo", conflicts: "siblings" },
      ifEmpty: true,
      stage: "closed",
      startedAt: 299,
      stageAt: 300,
    },
  });
  return new Layout({ ...smallLayout().data, catalogue });
}

/** `smallLayout` during a change that replaces the second node with a third. */
function changingLayout(): Layout {
  const small = smallLayout();
  const joiningNode = { id: nodeId("n3"), address: "10.0.0.3:7400", weight: 100, zone: "" };
  return new Layout({
    ...small.data,
    epoch: 302,
    nodes: [...small.nodes, joiningNode],
    epochs: new Float64Array(16).fill(300).fill(302, 0, 4),
    removed: [nodeId("n0")],
    voters: [[nodeId("n1")], [nodeId("n3")]],
    votersSince: 301,
    change: {
      strategy: "balanced",
      replicas: 2,
      ownerIndexes: Uint16Array.from({ length: 32 }, (_, entry) => (entry % 2) * 2),
      stages: new Uint8Array(16).fill(1, 0, 2).fill(2, 2, 4),
      leaving: [nodeId("n2")],
      joining: [nodeId("n3")],
      id: 301,
      amendedMoves: new Map([[5, { from: [nodeId("n3")], to: [nodeId("n1"), nodeId("n3")] }]]),
      lost: [],
      isPaused: false,
    },
  });
}

function hexOf(encode: (writer: ByteWriter) => void): string {
  const writer = new ByteWriter(1);
  encode(writer);
  return Buffer.from(writer.finish()).toString("hex");
}

interface Frame {
  readonly kind: number;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
}

function frameOf(name: string): Frame {
  const hex = fixtures.get(name);
  assert.ok(hex !== undefined, `fixtures/v1.hex has no line ${name}`);
  let frame: Frame | undefined = undefined;
  const problem = new FrameReader(4_096).push(
    Buffer.from(hex, "hex"),
    (kind, bytes, start, end) => {
      frame = { kind, bytes, start, end };
      return true;
    },
  );
  assert.equal(problem, undefined);
  assert.ok(frame !== undefined, `${name} is not a whole frame`);
  return frame;
}

for (const [name, message] of MESSAGES) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeMessage(writer, message)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.deepEqual(decodeMessage(kind, bytes, start, end), message);
  });
}

for (const [name, frame] of BULK_FRAMES) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeBulk(writer, frame)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    const request = decodeBulkRequest(kind, bytes, start, end);
    assert.deepEqual(request ?? decodeBulkResponse(kind, bytes, start, end), frame);
  });
}

for (const [name, adminKind, frame] of ADMIN_FRAMES) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeAdmin(writer, adminKind, frame)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND[adminKind]);
    assert.deepEqual(decodeAdmin(adminKind, bytes, start, end), frame);
  });
}

test("golden bytes: handshakes", () => {
  for (const [name, handshake] of [
    ["greeting-node", NODE_HANDSHAKE],
    ["greeting-client", CLIENT_HANDSHAKE],
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeHandshake(writer, handshake)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.handshake);
    assert.deepEqual(decodeHandshake(bytes, start, end), handshake);
  }
});

test("golden bytes: format version", () => {
  assert.equal(
    hexOf((writer) => encodeFormatVersion(writer, 300)),
    fixtures.get("format-version"),
  );
  const { bytes, start, end } = frameOf("format-version");
  assert.equal(decodeFormatVersion(bytes, start, end), 300);
});

test("golden bytes: routing", () => {
  const member = nodeId("n2");
  for (const message of [
    { kind: "relay-request", member },
    { kind: "relay-accepted" },
    { kind: "endpoints", endpoints: [{ member, endpoint: "a:1" }] },
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeRouting(writer, message)),
      fixtures.get(message.kind),
    );
    const { kind, bytes, start, end } = frameOf(message.kind);
    assert.deepEqual(decodeRouting(kind, bytes, start, end), message);
  }
});

test("golden bytes: authentication", () => {
  for (const message of [
    { kind: "challenge", nonce: new Uint8Array(32).fill(1), needsToken: true },
    { kind: "proof", mac: new Uint8Array(32).fill(2) },
    { kind: "token", token: "abc" },
    { kind: "token-accepted" },
    { kind: "forbidden", call: "admin", id: 7, message: "no", isRateLimited: true },
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeAuth(writer, message)),
      fixtures.get(message.kind),
    );
    const { kind, bytes, start, end } = frameOf(message.kind);
    assert.deepEqual(decodeAuth(kind, bytes, start, end), message);
  }
});

test("golden bytes: rejections", () => {
  for (const [name, rejection] of [
    ["refusal", REJECTION],
    ["refusal-older-boot", OLDER_BOOT],
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeRejection(writer, rejection)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.rejection);
    assert.deepEqual(decodeRejection(bytes, start, end), rejection);
  }
});

test("golden bytes: status", () => {
  assert.equal(hexOf(encodeStatusRequest), fixtures.get("status-ask"));
  assert.equal(
    hexOf((writer) => encodeStatusResponse(writer, STATUS)),
    fixtures.get("status-told"),
  );
  const { kind, bytes, start, end } = frameOf("status-told");
  assert.equal(kind, FRAME_KIND.statusResponse);
  assert.deepEqual(decodeStatusResponse(bytes, start, end), STATUS);
});

test("golden bytes: the reply of a Redis command", () => {
  assert.equal(
    hexOf((writer) => REPLY.write(writer, [OK, BYTES, 1, null])),
    ["0d04", "00024f4b", "0304deadbeef", "053ff0000000000000", "07"].join(""),
  );
});

const FRAME_KINDS = [...Object.entries(FRAME_KIND), ...Object.entries(PEER_MESSAGES.codes())];

test("golden bytes: no two frame kinds have the same number", () => {
  assert.equal(new Set(FRAME_KINDS.map(([, kind]) => kind)).size, FRAME_KINDS.length);
});

test("golden bytes: every frame kind has a fixture", () => {
  const kinds = new Set([...fixtures.keys()].map((name) => frameOf(name).kind));
  for (const [name, kind] of FRAME_KINDS) {
    assert.ok(kinds.has(kind), `no fixture for ${name}`);
  }
});

test("golden bytes: a new frame kind needs a new protocol version", () => {
  // An older node closes the connection when it receives a frame of an unknown kind.
  const kindsByVersion = new Map([[1, 65]]);
  assert.equal(FRAME_KINDS.length, kindsByVersion.get(PROTOCOL_MAX));
});

function logMessages(): readonly LogMessage[] {
  const ballot = { counter: 7, proposer: 0x1234 };
  const entry = withEncoding({
    fenceMs: 9,
    holds: [{ attempt: 11, decisionKey: keyOf("a", "d"), scope: 12, buckets: ["a"] }],
    replies: Uint8Array.of(1, 2),
    token: 400,
    groupSizes: [1],
    rows: [{ key: keyOf("a", "b"), delta: Uint8Array.of(1, 2), result: Uint8Array.of(3) }],
    stamp: 5,
  });
  const call = { timeMs: 8, nonce: 6, caller: 5, keyHash: 4, isResent: true, ageMs: 0 };
  const tail = { ballot, sequence: 300, entry, previous: withEncoding(NO_ENTRY) };
  const [vote, request] = [
    { partition: 9, ballot },
    { partition: 9, ballot, epoch: 2 },
  ];
  const state = {
    isIntact: true,
    hasLogs: true,
    isVolatile: false,
    promised: ballot,
    tail: undefined,
  };
  return [
    { kind: "log-prepare", ...request, isOptional: true },
    { kind: "log-promised", ...vote, tail },
    {
      kind: "log-accept",
      ...request,
      sequence: 300,
      canUseReserve: false,
      entry,
      previous: undefined,
    },
    { kind: "log-accepted", ...vote, sequence: 300, root: { high: 2, low: 3 }, isBackedUp: true },
    { kind: "log-confirm", ...request, round: 4 },
    {
      kind: "log-confirmed",
      ...vote,
      round: 4,
      root: undefined,
      position: { sequence: 300, token: 7 },
    },
    { kind: "log-rejected", ...request, reason: "preempted", promised: ballot },
    { kind: "log-state-request", partition: 9, epoch: 2, id: 5 },
    { kind: "log-state-response", partition: 9, id: 5, ...state },
    { kind: "log-reply-request", partition: 9, call },
    {
      kind: "log-reply-response",
      partition: 9,
      call,
      spans: [{ first: 1, last: 2, fenceMs: 3 }],
      reply: { token: 4, outcome: Uint8Array.of(5) },
    },
  ];
}
