/**
 * What a backup and a restore ask of a node, and what operators ask about its hints, lost votes,
 * anti-entropy and the layout: how it is written, and the answers read.
 */
import type { HintOrder } from "../../core/replication/handoff/admin.ts";
import type { HintsTold } from "../../core/wire/admin-hints.ts";
import { decodeHintsTold, encodeHintsAsk } from "../../core/wire/admin-hints.ts";
import type { CopyAnswer, CopyQuestion } from "../../core/wire/copy-codec.ts";
import { decodeCopyAnswer, encodeCopy } from "../../core/wire/copy-codec.ts";
import { FRAME_KIND } from "../../core/wire/frame-kind.ts";
import type { RepairOrder } from "../../core/replication/anti-entropy/admin.ts";
import type { RepairTold } from "../../core/wire/admin-repair.ts";
import { decodeRepairTold, encodeRepairAsk } from "../../core/wire/admin-repair.ts";
import type { LayoutOrder } from "../../core/cluster/rebalance/admin.ts";
import type { ChangeTold } from "../../core/wire/admin-layout.ts";
import { decodeChangeTold, encodeChangeAsk } from "../../core/wire/admin-layout.ts";
import type { VoteOrder } from "../../core/consensus/cas/admin.ts";
import type { VotesTold } from "../../core/wire/admin-votes.ts";
import { decodeVotesTold, encodeVotesAsk } from "../../core/wire/admin-votes.ts";
import type { CallCodec } from "./numbered-calls.ts";

export const COPY_CODEC: CallCodec<CopyQuestion, CopyAnswer> = {
  encode: (writer, id, question) => encodeCopy(writer, { ...question, id }),
  decode: decodeCopyAnswer,
};

export const HINTS_CODEC: CallCodec<HintOrder, HintsTold> = {
  encode: (writer, id, order) => encodeHintsAsk(writer, { id, order }),
  decode: (kind, bytes, start, end) =>
    kind === FRAME_KIND.hintsTold ? decodeHintsTold(bytes, start, end) : undefined,
};

export const REPAIR_CODEC: CallCodec<RepairOrder, RepairTold> = {
  encode: (writer, id, order) => encodeRepairAsk(writer, { id, order }),
  decode: (kind, bytes, start, end) =>
    kind === FRAME_KIND.repairTold ? decodeRepairTold(bytes, start, end) : undefined,
};

export const VOTES_CODEC: CallCodec<VoteOrder, VotesTold> = {
  encode: (writer, id, order) => encodeVotesAsk(writer, { id, order }),
  decode: (kind, bytes, start, end) =>
    kind === FRAME_KIND.votesTold ? decodeVotesTold(bytes, start, end) : undefined,
};

export const LAYOUT_CODEC: CallCodec<LayoutOrder, ChangeTold> = {
  encode: (writer, id, order) => encodeChangeAsk(writer, { id, order }),
  decode: (kind, bytes, start, end) =>
    kind === FRAME_KIND.changeTold ? decodeChangeTold(bytes, start, end) : undefined,
};
