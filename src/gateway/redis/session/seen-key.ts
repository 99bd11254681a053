/**
 * What a look at a key has shown, or a change before it changed anything: what commands on hashes,
 * sets and numbers make their replies of.
 */
import type { Done } from "../../../client/request/call.ts";
import { BEFORE_ANY_END, recordIn } from "../../../client/api/collections/parts.ts";
import { Record } from "../../../core/model/causality/record.ts";
import { encodeChange, type Step } from "../../../core/model/crdt/change.ts";
import { encodeLook } from "../../../core/model/crdt/look.ts";
import { partPath, type Shape, shapeOf } from "../../../core/model/crdt/shape.ts";
import { endOf, partsShown } from "../../../core/model/crdt/view.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { isClaimed } from "../commands/support/list-places.ts";

export class SeenKey {
  readonly record: Record;

  constructor(shown: Done | Record) {
    const record = shown instanceof Record ? shown : recordIn(shown);
    this.record = record;
  }

  /** Nothing when there is no such key. */
  get shape(): Shape | undefined {
    return shapeOf(this.record, BEFORE_ANY_END);
  }

  get text(): Uint8Array | undefined {
    return this.parts("text").get("");
  }

  /** Names, as binary strings, with their values. */
  parts(shape: Shape): ReadonlyMap<string, Uint8Array> {
    const parts = partsShown(this.record, shape, BEFORE_ANY_END);
    if (shape !== "list") return parts;
    const wallMs = Date.now();
    return new Map([...parts].filter(([place]) => !isClaimed(place, wallMs)));
  }

  /** Of a list, with those that are claimed: they may come back. */
  get allElements(): ReadonlyMap<string, Uint8Array> {
    return partsShown(this.record, "list", BEFORE_ANY_END);
  }

  /** When the key is gone, in wall milliseconds; Infinity when it stays. */
  get endMs(): number {
    return endOf(this.record, BEFORE_ANY_END);
  }
}

/** Of the named parts, or of all. What holds another shape is refused. */
export function looking(key: Key, shape?: Shape, names?: readonly string[]): ClientRequest {
  const paths = shape && names?.map((name) => partPath(shape, name));
  return clientRequest({ operation: "look", key, value: encodeLook({ shape, paths }) });
}

export function changing(
  key: Key,
  shape: Shape | undefined,
  steps: readonly Step[],
): ClientRequest {
  return clientRequest({ operation: "change", key, value: encodeChange({ shape, steps }) });
}
