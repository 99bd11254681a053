/**
 * Resolves a request's replicas and quorum sizes under the current layout.
 *
 *     w = quorum, three replicas         2 of a b c
 *     the same while the key moves       2 of a b c, and 2 of a b d
 */
import type { NodeConfig } from "../../protocol/config.ts";
import type { Failed } from "../../protocol/outcomes.ts";
import { failed } from "../../protocol/outcomes.ts";
import type { ClientRequest, Level } from "../../protocol/requests.ts";
import { isReadOnly } from "../../protocol/requests.ts";
import { DRAINING } from "../../model/ring/layout-change.ts";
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

/** The number of responses needed, and how many of them must come from primary replicas. */
interface QuorumSize {
  readonly all: number;
  readonly primaries: number;
}

const ONE: QuorumSize = { all: 1, primaries: 1 };

/** Fails if the request requires more replicas than the key has. */
export function resolveReplicaSet(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  config: NodeConfig,
): ReplicaSet | Failed {
  const { owners: replicas, coOwners, all: writeReplicas } = layout.holders(partition);
  const { r, pr, session } = request;
  const reading = quorumSize(config, "r", r, pr, replicas.length);
  if ("kind" in reading) return levelFailure(layout, partition, request, config, reading);
  const writing = writeQuorumSize(config, request, replicas.length);
  if ("kind" in writing) return levelFailure(layout, partition, request, config, writing);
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

/** A level that fits the configured replicas is valid, even while most of them are lost. */
function levelFailure(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  config: NodeConfig,
  failure: Failed,
): Failed {
  const { change, ownersEach } = layout;
  if (change === undefined || change.stages[partition]! >= DRAINING) return failure;
  const reading = quorumSize(config, "r", request.r, request.pr, ownersEach);
  if ("kind" in reading) return reading;
  const writing = writeQuorumSize(config, request, ownersEach);
  if ("kind" in writing) return writing;
  const detail = `${failure.detail} that remain until its lost replicas are replaced`;
  return failed("QUORUM_NOT_MET", detail, failure);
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
    // If the set has fewer replicas than the request requires, all of them are needed.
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

/** An explicit PR or PW above R or W raises R or W to match. A default one is capped instead. */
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

/** The quorum of a session request: at least a majority, and primary replicas only. */
function majority(requested: number, replicas: number): QuorumSize {
  const all = Math.max(requested, levelCount("quorum", replicas) ?? replicas);
  return { all, primaries: all };
}

function levelTooHigh(name: string, level: Level, replicas: number): Failed {
  const detail = `${name} ${level} cannot be met by the ${replicas} replicas of a key`;
  return failed("INVALID_REQUEST", detail, {
    needed: typeof level === "number" ? level : 0,
    got: replicas,
  });
}
