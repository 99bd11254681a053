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
import { onlyReads } from "../../protocol/requests.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Admitted } from "./operation.ts";
import { levelCount, type Side } from "./quorum.ts";

export type Placed = Pick<
  Admitted,
  | "owners"
  | "holders"
  | "sides"
  | "epoch"
  | "readNeeded"
  | "writeNeeded"
  | "readProper"
  | "writeProper"
>;

/** How many must answer or hold, and how many of those must be owners proper. */
interface Needed {
  readonly all: number;
  readonly proper: number;
}

const ONE: Needed = { all: 1, proper: 1 };

/** Fails when it asks for more owners than there are. */
export function placeRequest(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  config: NodeConfig,
): Placed | Failed {
  const { owners, coOwners, all: holders } = layout.holders(partition);
  const { r, pr, session } = request;
  const reading = neededOf(config, "r", r, pr, owners.length);
  if ("kind" in reading) return reading;
  const writing = neededToWrite(config, request, owners.length);
  if ("kind" in writing) return writing;
  const read = session ? majority(reading.all, owners.length) : reading;
  return {
    owners,
    holders,
    sides: coOwners.length === 0 ? undefined : sidesOf(config, request, holders, owners, coOwners),
    epoch: layout.epochOf(partition),
    readNeeded: read.all,
    writeNeeded: writing.all,
    readProper: read.proper,
    writeProper: writing.proper,
  };
}

function sidesOf(
  config: NodeConfig,
  request: ClientRequest,
  holders: readonly NodeId[],
  ...sides: readonly (readonly NodeId[])[]
): readonly Side[] {
  return sides.map((side) => {
    let mask = 0;
    for (const owner of side) mask |= 1 << holders.indexOf(owner);
    const needed = neededToWrite(config, request, side.length);
    // Where fewer own it than the request asks for, all of them.
    const { all, proper } = "kind" in needed ? { all: side.length, proper: side.length } : needed;
    return { mask, needed: all, proper };
  });
}

function neededToWrite(
  config: NodeConfig,
  { operation, session, w, pw }: ClientRequest,
  owners: number,
): Needed | Failed {
  const needed = onlyReads(operation) ? ONE : neededOf(config, "w", w, pw, owners);
  return session && !("kind" in needed) ? majority(needed.all, owners) : needed;
}

/** Who demands more owners proper than owners demands as many owners. */
function neededOf(
  config: NodeConfig,
  name: "r" | "w",
  level: Level,
  ofThem: Level,
  owners: number,
): Needed | Failed {
  const wanted = level === "default" ? config[name] : level;
  const all = levelCount(wanted, owners);
  if (all === undefined) return levelTooHigh(name, wanted, owners);
  if (ofThem === "default") {
    const usual = levelCount(name === "r" ? config.pr : config.pw, owners) ?? owners;
    return { all, proper: Math.min(usual, all) };
  }
  const proper = levelCount(ofThem, owners);
  if (proper === undefined) return levelTooHigh(`p${name}`, ofThem, owners);
  return { all: Math.max(all, proper), proper };
}

/** What a session needs: so many, but a majority at least, and all of them owners proper. */
function majority(wanted: number, owners: number): Needed {
  const all = Math.max(wanted, levelCount("quorum", owners) ?? owners);
  return { all, proper: all };
}

function levelTooHigh(name: string, level: Level, owners: number): Failed {
  const detail = `${name} ${level} cannot be met by the ${owners} owners of a key`;
  return failed("INVALID_REQUEST", detail, {
    needed: typeof level === "number" ? level : 0,
    got: owners,
  });
}
