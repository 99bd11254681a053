/** The state of a member as a badge. */
import type { MemberCondition } from "#src/core/node/cluster-view.ts";
import { Badge, type Tone } from "./badge.tsx";

const TONES: Readonly<Record<MemberCondition, Tone>> = {
  up: "good",
  refilling: "info",
  waiting: "warning",
  stopping: "warning",
  unreachable: "warning",
  down: "danger",
};

export function NodeState({ state }: { readonly state: MemberCondition }) {
  return <Badge tone={TONES[state]}>{state}</Badge>;
}
