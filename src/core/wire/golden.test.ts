/**
 * The fixtures are the format: bytes that were written once are read for ever, and written the same
 * way while the version stays. A failure here is a change of the format. It needs a new version,
 * and these lines stay as they are.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { utf8Encode } from "../base/utf8.ts";
import { memberTalk, probeNack } from "../cluster/membership/messages.ts";
import { noReport } from "../cluster/rebalance/admin.ts";
import { layoutTalk, LAYOUT_ASK, layoutTold } from "../cluster/rebalance/messages.ts";
import { NO_VOTES_LOST } from "../consensus/cas/admin.ts";
import { casTalk } from "../consensus/cas/messages.ts";
import { PING } from "../kademlia/messages.ts";
import { placeOfNode } from "../kademlia/overlay-id.ts";
import { withPause } from "../model/ring/change-steps.ts";
import { keyOf } from "../model/ring/key.ts";
import { Layout } from "../model/ring/layout.ts";
import { nodeId } from "../model/ring/node-id.ts";
import type { Message } from "../node/messages.ts";
import { NO_BALLOT } from "../protocol/ballot.ts";
import * as messages from "../protocol/messages.ts";
import { type Receipt, failed } from "../protocol/outcomes.ts";
import { clientRequest } from "../protocol/requests.ts";
import { nothingTold } from "../replication/anti-entropy/admin.ts";
import { repairTalk } from "../replication/anti-entropy/messages.ts";
import { purgeTalk } from "../replication/tombstone-gc/messages.ts";
import { type HintsAsk, type HintsTold, decodeHintsAsk, decodeHintsTold, encodeHintsAsk, encodeHintsTold } from "./admin-hints.ts";
import { type ChangeAsk, type ChangeTold, decodeChangeAsk, decodeChangeTold, encodeChangeAsk, encodeChangeTold } from "./admin-layout.ts";
import { type RepairAsk, type RepairTold, decodeRepairAsk, decodeRepairTold, encodeRepairAsk, encodeRepairTold } from "./admin-repair.ts";
import { type VotesAsk, type VotesTold, decodeVotesAsk, decodeVotesTold, encodeVotesAsk, encodeVotesTold } from "./admin-votes.ts";
import { decodeStatusTold, encodeStatusAsk, encodeStatusTold } from "./admin.ts";
import { type CopyAnswer, type CopyAsk, decodeCopyAnswer, decodeCopyAsk, encodeCopy } from "./copy-codec.ts";
import { FRAME_KIND } from "./frame-kind.ts";
import { FrameReader } from "./frame.ts";
import { type Greeting, decodeGreeting, encodeGreeting } from "./greeting.ts";
import { decodeKademlia, encodeKademlia } from "./kademlia-codec.ts";
import { decodeMessage, encodeMessage } from "./message-codec.ts";
import { type Refusal, decodeRefusal, encodeRefusal } from "./refusal.ts";
import { readFixtures } from "./talk-codec.test.ts";

const fixtures: ReadonlyMap<string, string> = new Map(
  [...readFixtures("v1.hex")].map(([name, bytes]) => [name, bytes.toString("hex")]),
);

const BYTES = Uint8Array.of(0xde, 0xad, 0xbe, 0xef);
const KEY = keyOf("carts", "user:7\xff\x00");
const TOMBSTONES = [{ key: KEY, high: 0x8123_4567, low: 0x0000_0001 }];
const ID = 0x1f_ffff_0000_0007;
const RECEIPT: Receipt = {
  coordinator: nodeId("n1"),
  epoch: 300,
  needed: 2,
  answered: 0b111,
  held: 0b011,
  hinted: 0,
  siblings: 2,
};

const MESSAGES: readonly (readonly [name: string, message: Message])[] = [
  ["write", messages.write(ID, 300, 0, 987, KEY, BYTES)],
  ["written", messages.written(7)],
  ["read", messages.read(7, 1, 0, KEY, { high: 0x8123_4567, low: 0x0000_0001 })],
  ["same", messages.same(8)],
  ["held", messages.held(9, BYTES)],
  ["held-nothing", messages.held(9, EMPTY_BYTES)],
  ["refused-not-owner", messages.refused(7, "not-owner", 300)],
  ["refused-epochs-exhausted", messages.refused(7, "epochs-exhausted", 300)],
  ["repair", messages.repair(300, 0, KEY, BYTES)],
  ["hint", messages.hint(ID, 300, 0, 987, nodeId("n1"), KEY, BYTES)],
  ["write-in-era", messages.write(ID, 300, 7, 987, KEY, BYTES)],
  ["repair-in-era", messages.repair(300, 300, KEY, BYTES)],
  ["hint-in-era", messages.hint(ID, 300, 7, 987, nodeId("n1"), KEY, BYTES)],
  ["hinted-ask", messages.hintedAsk(7, 1, 0, nodeId("n1"), KEY)],
  ["ping", messages.ping(7)],
  ["pong", messages.pong(ID)],
  ["ask-get", messages.ask(clientRequest({ id: 1, operation: "get", key: KEY }))],
  [
    "ask-put",
    messages.ask(
      clientRequest({
        id: ID,
        operation: "put",
        key: KEY,
        value: BYTES,
        context: Uint8Array.of(1, 2, 3),
        mode: "siblings",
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
    messages.ask(
      clientRequest({ id: 1, operation: "put", key: KEY, value: BYTES, ttlMs: 300, timeoutMs: 7 }),
    ),
  ],
  [
    "ask-delete",
    messages.ask(clientRequest({ id: 2, operation: "delete", key: KEY, mode: "merge", w: 300 })),
  ],
  [
    "ask-session",
    messages.ask(clientRequest({ id: 3, operation: "get", key: KEY, session: true })),
  ],
  [
    "ask-traced",
    messages.ask(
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
    messages.ask(
      clientRequest({ id: 4, operation: "get", key: KEY, session: true, forwarded: true }),
    ),
  ],
  [
    "answer-found",
    messages.answer(7, {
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
    messages.answer(7, { kind: "not-found", context: EMPTY_BYTES, receipt: RECEIPT }),
  ],
  [
    "answer-stored",
    messages.answer(7, { kind: "stored", context: Uint8Array.of(9), receipt: RECEIPT }),
  ],
  [
    "answer-hinted",
    messages.answer(7, {
      kind: "stored",
      context: Uint8Array.of(9),
      receipt: { ...RECEIPT, hinted: 0b100 },
    }),
  ],
  [
    "answer-deleted",
    messages.answer(7, { kind: "deleted", existed: true, context: EMPTY_BYTES, receipt: RECEIPT }),
  ],
  [
    "answer-failed",
    messages.answer(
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
    memberTalk(
      probeNack({ cluster: 0xc1a5_7e12, generation: 300, boot: 0xb007_0001, incarnation: 2 }, 8),
    ),
  ],
  ["repair-talk", repairTalk({ kind: "roots-same", id: 7 })],
  [
    "purge-talk-watch",
    purgeTalk({ kind: "purge-watch", id: 7, epoch: 300, tombstones: TOMBSTONES }),
  ],
  [
    "purge-talk-step",
    purgeTalk({ kind: "purge-step", id: 7, watch: 0x8000_0001, step: 3, era: 7 }),
  ],
  [
    "purge-talk-told",
    purgeTalk({
      kind: "purge-told",
      id: 7,
      watch: 0x8000_0001,
      step: 1,
      era: 7,
      unclear: [0, 4_095],
    }),
  ],
  ["purge-talk-refused", purgeTalk({ kind: "purge-refused", id: 7 })],
  [
    "purge-talk-now",
    purgeTalk({ kind: "purge-now", id: 7, epoch: 300, tombstones: TOMBSTONES }),
  ],
  ["purge-talk-era", purgeTalk({ kind: "era-told", era: 300 })],
  ["condition", messages.condition(300, true)],
  [
    "layout-talk-fence",
    layoutTalk({ kind: "fence-ask", id: 7, partition: 9, epoch: 300 }),
  ],
  ["layout-talk-fenced", layoutTalk({ kind: "fenced", id: 7 })],
  [
    "layout-talk-rows-ask",
    layoutTalk({ kind: "rows-ask", id: 7, partition: 9, epoch: 300, page: 2 }),
  ],
  [
    "layout-talk-rows",
    layoutTalk({
      kind: "rows-told",
      id: 7,
      page: 2,
      era: 7,
      isLast: true,
      isDamaged: false,
      rows: [{ key: KEY, record: BYTES }],
    }),
  ],
  ["layout-talk-refused", layoutTalk({ kind: "rows-refused", id: 7 })],
  [
    "layout-talk-progress",
    layoutTalk({
      kind: "progress-told",
      epoch: 300,
      filled: [9],
      leftovers: [1, 2],
      owed: 5,
      isVoting: true,
    }),
  ],
  [
    "layout-talk-leftovers",
    layoutTalk({ kind: "leftovers-told", partition: 9, epoch: 300 }),
  ],
  [
    "layout-talk-outlines-ask",
    layoutTalk({ kind: "outlines-ask", id: 7, partition: 9, epoch: 300, page: 2 }),
  ],
  [
    "layout-talk-outlines",
    layoutTalk({
      kind: "outlines-told",
      id: 7,
      page: 2,
      era: 3,
      isLast: true,
      isDamaged: false,
      rows: [],
    }),
  ],
  ["layout-talk-taken", layoutTalk({ kind: "leftovers-taken", partition: 9, epoch: 300 })],
  [
    "layout-talk-register",
    layoutTalk({
      kind: "accepted",
      id: 7,
      ballot: { counter: 300, proposer: 0x1f_ffff_0000_0007 },
    }),
  ],
  [
    "cas-talk-register",
    casTalk({
      kind: "accepted",
      id: 7,
      ballot: { counter: 300, proposer: 0x1f_ffff_0000_0007 },
    }),
  ],
  ["cas-talk-enrol", casTalk({ kind: "enrol", high: 0x8123_4567, low: 1, since: 0 })],
  ["cas-talk-enrol-ask", casTalk({ kind: "enrol-ask" })],
  [
    "cas-talk-enrolled",
    casTalk({ kind: "enrolled", high: 0x8123_4567, low: 1, isKnown: true }),
  ],
  [
    "cas-talk-ask",
    casTalk({ kind: "registers-ask", id: 7, partition: 9, epoch: 300, page: 2 }),
  ],
  [
    "cas-talk-told",
    casTalk({
      kind: "registers-told",
      id: 7,
      page: 2,
      isLast: true,
      isUsed: true,
      isWhole: false,
      floor: NO_BALLOT,
      keys: [KEY],
    }),
  ],
  [
    "cas-talk-told-floor",
    casTalk({
      kind: "registers-told",
      id: 7,
      page: 2,
      isLast: true,
      isUsed: true,
      isWhole: true,
      floor: { counter: 300, proposer: 0x1f_ffff_0000_0007 },
      keys: [KEY],
    }),
  ],
  [
    "cas-talk-enrol-anew",
    casTalk({ kind: "enrol", high: 0x8123_4567, low: 1, since: 300 }),
  ],
  ["cas-talk-wanted-ask", casTalk({ kind: "wanted-ask", request: 7, id: 8 })],
  ["cas-talk-wanted", casTalk({ kind: "wanted", id: 8, isWanted: true })],
  ["layout-ask", LAYOUT_ASK],
  ["layout-told", layoutTold(smallLayout())],
  ["layout-told-changing", layoutTold(changingLayout())],
  ["layout-told-paused", layoutTold(withPause(changingLayout(), true))],
];

const COPIES: readonly (readonly [name: string, frame: CopyAsk | CopyAnswer])[] = [
  [
    "rows-ask",
    {
      kind: "rows-ask",
      id: ID,
      epoch: 300,
      partition: 0x3fff,
      bytesMax: 262_144,
      position: Uint8Array.of(1, 2, 3),
    },
  ],
  ["news-ask", { kind: "news-ask", id: 1, from: 300, under: "a/" }],
  [
    "news-told",
    {
      kind: "news-told",
      id: 1,
      epoch: 2,
      next: 301,
      hasGap: true,
      items: [{ topic: "#c", body: Uint8Array.of(7) }],
    },
  ],
  [
    "keys-ask",
    {
      kind: "keys-ask",
      id: ID,
      epoch: 300,
      partition: 0x3fff,
      isKept: true,
      position: Uint8Array.of(1, 2, 3),
      under: "carts/us",
    },
  ],
  [
    "rows-told",
    {
      kind: "rows-told",
      id: 7,
      next: Uint8Array.of(9),
      damaged: [KEY],
      records: [
        { key: KEY, record: BYTES },
        { key: keyOf("b", "k"), record: EMPTY_BYTES },
      ],
    },
  ],
  ["rows-told-end", { kind: "rows-told", id: 7, next: EMPTY_BYTES, damaged: [], records: [] }],
  ["join-ask", { kind: "join-ask", id: ID, epoch: 300, records: [{ key: KEY, record: BYTES }] }],
  ["join-told", { kind: "join-told", id: 7, results: ["held", "damaged", "malformed"] }],
  ["copy-refused", { kind: "copy-refused", id: 7, reason: "unknown-position", epoch: 300 }],
  [
    "register-keys-ask",
    { kind: "register-keys-ask", id: ID, epoch: 300, partition: 9, list: 2 ** 47, page: 1 },
  ],
  [
    "register-keys-told",
    {
      kind: "register-keys-told",
      id: 7,
      isNone: true,
      isLast: true,
      isUsed: false,
      isWhole: true,
      keys: [KEY, keyOf("b", "k")],
    },
  ],
];

const HINTS_ASKED: readonly (readonly [name: string, ask: HintsAsk])[] = [
  ["hints-ask-list", { id: 7, order: { kind: "list" } }],
  ["hints-ask-deliver", { id: 7, order: { kind: "deliver", target: undefined } }],
  ["hints-ask-to", { id: 7, order: { kind: "deliver", target: nodeId("n1") } }],
  ["hints-ask-drop", { id: ID, order: { kind: "drop", target: nodeId("n1") } }],
];
const VOTES_ASKED: readonly (readonly [name: string, ask: VotesAsk])[] = [
  ["votes-ask-list", { id: 7, order: "list" }],
  ["votes-ask-give-up", { id: ID, order: "give-up" }],
];
const VOTES_TOLD: readonly (readonly [name: string, told: VotesTold])[] = [
  [
    "votes-told",
    {
      id: ID,
      report: {
        hasLost: true,
        partitions: 300,
        givenUp: 7,
        waits: [
          { node: nodeId("n1"), reason: "away", partitions: 300 },
          { node: nodeId("n2"), reason: "none", partitions: 9 },
        ],
      },
    },
  ],
  ["votes-told-none", { id: 7, report: NO_VOTES_LOST }],
];

const HINTS_TOLD: readonly (readonly [name: string, told: HintsTold])[] = [
  [
    "hints-told",
    {
      id: ID,
      report: {
        isCounted: true,
        targets: [
          {
            target: nodeId("n1"),
            keys: 1_200,
            bytes: 300_000,
            state: "waiting",
            awayMs: 9_000_000,
            rowsPerSecond: 0,
          },
          {
            target: nodeId("n2"),
            keys: 1,
            bytes: 70,
            state: "delivering",
            awayMs: undefined,
            rowsPerSecond: 2_000,
          },
        ],
      },
    },
  ],
  ["hints-told-none", { id: 7, report: { isCounted: false, targets: [] } }],
];

const REPAIR_ASKED: readonly (readonly [name: string, ask: RepairAsk])[] = [
  ["repair-ask-look", { id: 7, order: { kind: "look", partition: undefined, from: 0 } }],
  ["repair-ask-compare", { id: ID, order: { kind: "compare", partition: 300, from: 0 } }],
  ["repair-ask-list", { id: 7, order: { kind: "list", partition: undefined, from: 4_096 } }],
];
const REPAIR_TOLD: readonly (readonly [name: string, told: RepairTold])[] = [
  [
    "repair-told",
    {
      id: ID,
      report: {
        generation: 1_790_000_000_000,
        pairs: 512,
        proven: 300,
        oldestMs: 9_000_000,
        left: new Map([
          ["away", 200],
          ["stuck", 1],
        ]),
        etaMs: 12_000,
        keysMoved: 1_200,
        keysUnchanged: 3,
        told: [
          {
            partition: 7,
            peer: nodeId("n1"),
            state: "proven",
            isLeft: false,
            provenMs: 11_000,
          },
          { partition: 8, peer: nodeId("n2"), state: "away", isLeft: true, provenMs: undefined },
        ],
        next: 9,
      },
    },
  ],
  ["repair-told-nothing", { id: 7, report: nothingTold(1) }],
];

const CHANGE_ASKED: readonly (readonly [name: string, ask: ChangeAsk])[] = [
  ["change-ask-look", { id: 7, order: { kind: "look" } }],
  [
    "change-ask",
    {
      id: ID,
      order: {
        kind: "change",
        baseEpoch: 300,
        goal: {
          replicas: 3,
          strategy: "balanced",
          virtualNodes: undefined,
          nodes: smallLayout().nodes,
          isForced: false,
        },
      },
    },
  ],
  [
    "change-ask-ring",
    {
      id: 7,
      order: {
        kind: "change",
        baseEpoch: 1,
        goal: { replicas: 1, strategy: "ring", virtualNodes: 300, nodes: [], isForced: false },
      },
    },
  ],
  [
    "change-ask-forced",
    {
      id: 7,
      order: {
        kind: "change",
        baseEpoch: 1,
        goal: { replicas: 3, strategy: "xor", virtualNodes: undefined, nodes: [], isForced: true },
      },
    },
  ],
  ["change-ask-back", { id: 7, order: { kind: "back" } }],
  ["change-ask-pause", { id: 7, order: { kind: "pause" } }],
  ["change-ask-resume", { id: 7, order: { kind: "resume" } }],
];
const CHANGE_TOLD: readonly (readonly [name: string, told: ChangeTold])[] = [
  [
    "change-told",
    {
      id: ID,
      answer: {
        kind: "report",
        report: {
          epoch: 300,
          isChanging: true,
          stages: [200, 16, 8, 32],
          waits: [{ node: nodeId("n1"), reason: "filling", partitions: 16 }],
          fills: [
            { partition: 300, waitsFor: nodeId("n2"), rows: 1_200, bytes: 300_000 },
            { partition: 7, waitsFor: undefined, rows: 0, bytes: 0 },
          ],
        },
      },
    },
  ],
  ["change-told-none", { id: 7, answer: { kind: "report", report: noReport(1) } }],
  ["change-told-agreed", { id: 7, answer: { kind: "agreed", epoch: 300 } }],
  ["change-told-outdated", { id: 7, answer: { kind: "outdated", epoch: 300 } }],
  ["change-told-unavailable", { id: 7, answer: { kind: "unavailable", needed: 2, got: 1 } }],
  ["change-told-unknown", { id: 7, answer: { kind: "unknown" } }],
  ["change-told-refused", { id: 7, answer: { kind: "refused", problem: "n3 was removed" } }],
];

const NODE_GREETING: Greeting = {
  protocolMin: 1,
  protocolMax: 2,
  role: "node",
  clusterId: "c-5f1e",
  nodeId: nodeId("n1"),
  generation: 1_790_000_000_000,
  layoutEpoch: 300,
  layoutFingerprint: "0123456789abcdef",
  address: "[2001:db8::1]:7400",
  era: 300,
};
const CLIENT_GREETING: Greeting = {
  protocolMin: 1,
  protocolMax: 1,
  role: "client",
  clusterId: "",
  nodeId: "",
  generation: 0,
  layoutEpoch: 0,
  layoutFingerprint: "",
  address: "",
  era: 0,
};
const REFUSAL: Refusal = { code: "WRONG_CLUSTER", message: "n1 is of cluster a, n2 of b" };
const OLDER_BOOT: Refusal = { code: "OLDER_BOOT", message: "an older boot of n1", known: 300 };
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

/** The same on its way to one with a third node in place of the second. */
function changingLayout(): Layout {
  const small = smallLayout();
  const comer = { id: nodeId("n3"), address: "10.0.0.3:7400", weight: 100, zone: "" };
  return new Layout({
    ...small.data,
    epoch: 302,
    nodes: [...small.nodes, comer],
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
      coming: [nodeId("n3")],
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

for (const [name, frame] of COPIES) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeCopy(writer, frame)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    const ask = decodeCopyAsk(kind, bytes, start, end);
    assert.deepEqual(ask ?? decodeCopyAnswer(kind, bytes, start, end), frame);
  });
}

for (const [name, ask] of HINTS_ASKED) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeHintsAsk(writer, ask)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.hintsAsk);
    assert.deepEqual(decodeHintsAsk(bytes, start, end), ask);
  });
}

for (const [name, told] of HINTS_TOLD) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeHintsTold(writer, told)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.hintsTold);
    assert.deepEqual(decodeHintsTold(bytes, start, end), told);
  });
}

for (const [name, ask] of VOTES_ASKED) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeVotesAsk(writer, ask)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.votesAsk);
    assert.deepEqual(decodeVotesAsk(bytes, start, end), ask);
  });
}

for (const [name, told] of VOTES_TOLD) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeVotesTold(writer, told)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.votesTold);
    assert.deepEqual(decodeVotesTold(bytes, start, end), told);
  });
}

for (const [name, ask] of REPAIR_ASKED) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeRepairAsk(writer, ask)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.repairAsk);
    assert.deepEqual(decodeRepairAsk(bytes, start, end), ask);
  });
}

for (const [name, told] of REPAIR_TOLD) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeRepairTold(writer, told)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.repairTold);
    assert.deepEqual(decodeRepairTold(bytes, start, end), told);
  });
}

for (const [name, ask] of CHANGE_ASKED) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeChangeAsk(writer, ask)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.changeAsk);
    assert.deepEqual(decodeChangeAsk(bytes, start, end), ask);
  });
}

for (const [name, told] of CHANGE_TOLD) {
  test(`golden bytes: ${name}`, () => {
    assert.equal(
      hexOf((writer) => encodeChangeTold(writer, told)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.changeTold);
    assert.deepEqual(decodeChangeTold(bytes, start, end), told);
  });
}

test("golden bytes: greetings", () => {
  for (const [name, greeting] of [
    ["greeting-node", NODE_GREETING],
    ["greeting-client", CLIENT_GREETING],
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeGreeting(writer, greeting)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.greeting);
    assert.deepEqual(decodeGreeting(bytes, start, end), greeting);
  }
});

test("golden bytes: refusals", () => {
  for (const [name, refusal] of [
    ["refusal", REFUSAL],
    ["refusal-older-boot", OLDER_BOOT],
  ] as const) {
    assert.equal(
      hexOf((writer) => encodeRefusal(writer, refusal)),
      fixtures.get(name),
    );
    const { kind, bytes, start, end } = frameOf(name);
    assert.equal(kind, FRAME_KIND.refusal);
    assert.deepEqual(decodeRefusal(bytes, start, end), refusal);
  }
});

test("golden bytes: overlay-talk", () => {
  const speaker = { id: placeOfNode(nodeId("n1")), node: nodeId("n1"), address: "10.0.0.1:7400" };
  const message = { id: 0xdead_beef, speaker, body: PING };
  assert.equal(
    hexOf((writer) => encodeKademlia(writer, message)),
    fixtures.get("overlay-talk-ping"),
  );
  const { kind, bytes, start, end } = frameOf("overlay-talk-ping");
  assert.equal(kind, FRAME_KIND.overlayTalk);
  assert.deepEqual(decodeKademlia(bytes, start, end), message);
});

test("golden bytes: status", () => {
  assert.equal(hexOf(encodeStatusAsk), fixtures.get("status-ask"));
  assert.equal(
    hexOf((writer) => encodeStatusTold(writer, STATUS)),
    fixtures.get("status-told"),
  );
  const { kind, bytes, start, end } = frameOf("status-told");
  assert.equal(kind, FRAME_KIND.statusTold);
  assert.deepEqual(decodeStatusTold(bytes, start, end), STATUS);
});

test("every kind of frame has golden bytes", () => {
  const kinds = new Set([...fixtures.keys()].map((name) => frameOf(name).kind));
  for (const [name, kind] of Object.entries(FRAME_KIND)) {
    assert.ok(kinds.has(kind), `no fixture for ${name}`);
  }
});
