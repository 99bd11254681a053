/**
 * What a request means for the owners of its key: who they are at this moment, and how many of them
 * it needs.
 *
 *     w quorum, three owners            2 of a b c
 *     the same while the key moves      2 of a b c, and 2 of a b d
 */
import type { NodeConfig } from "../../protocol/config.ts";
import type { Failed } from "../../protocol/outcomes.ts";
import { failed } from "../../protocol/outcomes.ts";
import type { ClientRequest, Level } from "../../protocol/requests.ts";
import { isReadOnly } from "../../protocol/requests.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { AdmittedRequest } from "./operation.ts";
import { levelCount, type QuorumSet } from "./quorum.ts";

export type ReplicaSet = Pick<
  AdmittedRequest,
  | "replicas"
  | "writeReplicas"
  | "quorumSets"
  | "epoch"
  | "readNeeded"
  | "writeNeeded"
  | "readPrimaries"
  | "writePrimaries"
>;

/** How many must answer or hold, and how many of those must be owners proper. */
interface QuorumSize {
  readonly all: number;
  readonly primaries: number;
}

const ONE: QuorumSize = { all: 1, primaries: 1 };

/** Fails when it asks for more owners than there are. */
export function resolveReplicaSet(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  config: NodeConfig,
): ReplicaSet | Failed {
  const { owners: replicas, coOwners, all: writeReplicas } = layout.holders(partition);
  const { r, pr, session } = request;
  const reading = quorumSize(config, "r", r, pr, replicas.length);
  if ("kind" in reading) return reading;
  const writing = writeQuorumSize(config, request, replicas.length);
  if ("kind" in writing) return writing;
  const read = session ? majority(reading.all, replicas.length) : reading;
  return {
    replicas,
    writeReplicas,
    quorumSets:
      coOwners.length === 0
        ? undefined
        : quorumSetsOf(config, request, writeReplicas, replicas, coOwners),
    epoch: layout.epochOf(partition),
    readNeeded: read.all,
    writeNeeded: writing.all,
    readPrimaries: read.primaries,
    writePrimaries: writing.primaries,
  };
}

function quorumSetsOf(
  config: NodeConfig,
  request: ClientRequest,
  writeReplicas: readonly NodeId[],
  ...quorumSets: readonly (readonly NodeId[])[]
): readonly QuorumSet[] {
  return quorumSets.map((quorumSet) => {
    let mask = 0;
    for (const replica of quorumSet) mask |= 1 << writeReplicas.indexOf(replica);
    const needed = writeQuorumSize(config, request, quorumSet.length);
    // Where fewer own it than the request asks for, all of them.
    const { all, primaries } =
      "kind" in needed ? { all: quorumSet.length, primaries: quorumSet.length } : needed;
    return { mask, needed: all, primaries };
  });
}

function writeQuorumSize(
  config: NodeConfig,
  { operation, session, w, pw }: ClientRequest,
  replicas: number,
): QuorumSize | Failed {
  const needed = isReadOnly(operation) ? ONE : quorumSize(config, "w", w, pw, replicas);
  return session && !("kind" in needed) ? majority(needed.all, replicas) : needed;
}

/** Who demands more owners proper than owners demands as many owners. */
function quorumSize(
  config: NodeConfig,
  name: "r" | "w",
  level: Level,
  primaryLevel: Level,
  replicas: number,
): QuorumSize | Failed {
  const requested = level === "default" ? config[name] : level;
  const all = levelCount(requested, replicas);
  if (all === undefined) return levelTooHigh(name, requested, replicas);
  if (primaryLevel === "default") {
    const configured = levelCount(name === "r" ? config.pr : config.pw, replicas) ?? replicas;
    return { all, primaries: Math.min(configured, all) };
  }
  const primaries = levelCount(primaryLevel, replicas);
  if (primaries === undefined) return levelTooHigh(`p${name}`, primaryLevel, replicas);
  return { all: Math.max(all, primaries), primaries };
}

/** What a session needs: so many, but a majority at least, and all of them owners proper. */
function majority(requested: number, replicas: number): QuorumSize {
  const all = Math.max(requested, levelCount("quorum", replicas) ?? replicas);
  return { all, primaries: all };
}

function levelTooHigh(name: string, level: Level, replicas: number): Failed {
  const detail = `${name} ${level} cannot be met by the ${replicas} owners of a key`;
  return failed("INVALID_REQUEST", detail, {
    needed: typeof level === "number" ? level : 0,
    got: replicas,
  });
}
