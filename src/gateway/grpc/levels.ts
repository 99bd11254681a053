/** The value of the `Level` enum for each named consistency level. */
import type { NamedLevel } from "../../core/model/buckets/level.ts";
import { Level } from "./generated/gramme/v1/call_pb.ts";

export const GRPC_LEVELS: Readonly<Record<NamedLevel, Level>> = {
  one: Level.ONE,
  quorum: Level.QUORUM,
  all: Level.ALL,
  "local-one": Level.LOCAL_ONE,
  "local-quorum": Level.LOCAL_QUORUM,
  "each-quorum": Level.EACH_QUORUM,
};
