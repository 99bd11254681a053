/** Load through the door of the client, below promises, as a program that wants all throughput. */
import type { RequestDoor } from "../../client/request/door.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { type Asked, BUCKET, keyName, type Target } from "./target.ts";

export function nativeTarget(door: RequestDoor, { keys: length, value, r, w }: Asked): Target {
  const keys = Array.from({ length }, (_, index) => keyOf(BUCKET, keyName(index)));
  // A request is a value and may be sent any number of times: making it is not what is measured.
  const puts = keys.map((key) => clientRequest({ operation: "put", key, value, r, w }));
  const gets = keys.map((key) => clientRequest({ operation: "get", key, r, w }));
  return {
    send: (isPut, key, answered) => {
      door.submit((isPut ? puts : gets)[key]!, (outcome) => {
        answered(outcome.kind === "failed" ? outcome.code : undefined);
      });
    },
    close: () => void door.close(),
  };
}
