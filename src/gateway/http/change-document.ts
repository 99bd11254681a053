/** The JSON form of a change, which server-sent events and `gramme changes --json` share. */
import type { Change, ChangedMember } from "../../client/api/change.ts";
import { keyFields, textOrBytes, valueFields } from "./response.ts";

/** The fields depend on `type`. Those that are undefined do not appear in JSON. */
export function changeDocument(change: Change<Uint8Array>): Readonly<Record<string, unknown>> {
  if (change.type === "gap") return { ...change };
  const { type, id, key, endsWrite, isSnapshot, position, cursor } = change;
  const common = { id, endsWrite, isSnapshot, position, cursor };
  return { type, ...keyFields(key), ...contentsOf(change), ...common };
}

function contentsOf(change: Change<Uint8Array>): object {
  if (change.type === "put") {
    const { value, siblings, expiresAt } = change;
    return { ...valueFields(value), siblings: siblings?.map(valueFields), expiresAt };
  }
  if (change.type !== "collection") return {};
  const { collection, members, removed, expiresAt } = change;
  return {
    collection,
    members: members.map(memberDocument),
    removed: removed.map(textOrBytes),
    expiresAt,
  };
}

function memberDocument({ name, bytes, value = bytes, score }: ChangedMember<Uint8Array>): object {
  return {
    name: textOrBytes(name),
    ...(value && valueFields(value)),
    // JSON has no infinite numbers.
    score: score === undefined || Number.isFinite(score) ? score : String(score),
  };
}
