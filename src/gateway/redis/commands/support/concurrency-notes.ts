/** The descriptions of concurrent writes that pops and commands with several keys share. */
import { ALL_KEYS, TWO_KEYS } from "../../session/command-spec.ts";
import type { CommandOverrides } from "../command.ts";

export const POP_OVERRIDES: CommandOverrides = {
  concurrencyNote:
    "Decided by the key's coordinator. If there are two, two clients may get the same element.",
};
export const MOVE_OVERRIDES: CommandOverrides = {
  keys: TWO_KEYS,
  concurrencyNote:
    "Across slots, it takes two writes. The data may be seen or left in both keys, but is never " +
    "missing from both.",
};
export const STORE_OVERRIDES: CommandOverrides = {
  keys: ALL_KEYS,
  concurrencyNote:
    "In a sharded bucket, keys are read separately, so the result is not a snapshot.",
};
