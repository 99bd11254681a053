/**
 * One thing that can be said to a node: a row of the table from which come the flags of
 * `gramme start` and their help, what a file may say, the schema for editors, and the page of
 * docs/reference/configuration.md.
 */
import type { SettingKind } from "./kind.ts";
import { formatQuantity } from "./quantity.ts";

export interface Setting {
  /** In files, in messages, and in `open({ node: … })`: `config.requestTimeoutMs`. */
  readonly name: string;
  /** What it is, as a clause. */
  readonly about: string;
  readonly kind: SettingKind;
  /**
   * As `--listen <host:port>`. What has none is in one of the rooms `config`, `limits` and
   * `storage`, and is said with `--set`.
   */
  readonly flag?: string;
  /** The variable of the environment. What has none is said anew each time, by its flag. */
  readonly variable?: string | undefined;
  /** Another variable that says the same by itself, and is never shown. */
  readonly secretVariable?: string;
  /** What holds when nobody says it … */
  readonly usual?: string | number | boolean;
  /** … or on what that depends. */
  readonly usually?: string;
  /** All nodes of a cluster are told the same. */
  readonly isAlike?: boolean;
  /** How it is changed, where to start the node with another value is not the way. */
  readonly later?: string;
}

/** Said by a flag alone: it is for one start, and would do harm at the next. */
export function isForOneStart({ variable }: Setting): boolean {
  return variable === undefined;
}

/** Where it stands in a file: the room that it is in, if any, and its name there. */
export function settingPath({ name }: Setting): readonly [room: string, field: string] {
  const dot = name.indexOf(".");
  return dot < 0 ? ["", name] : [name.slice(0, dot), name.slice(dot + 1)];
}

/** What a number comes to is said in its units. */
export function formatSettingValue({ units }: SettingKind, value: unknown): string {
  if (units !== undefined && typeof value === "number") return formatQuantity(value, units);
  return Array.isArray(value) ? value.join(", ") : String(value);
}

export function formatDefault({ usual, usually, kind }: Setting): string {
  if (usually !== undefined) return usually;
  return usual === undefined ? "none" : formatSettingValue(kind, usual);
}
