/** Shows how an anti-entropy round narrows a difference down from the root to single keys. */
import type { MerkleComparison } from "#src/sim/playground/snapshot.ts";
import { Card } from "../components/card.tsx";

/** A tree has this many branches, and a branch has this many leaves. */
const FAN_OUT = 64;

function Level({ label, differing }: { label: string; differing: readonly number[] }) {
  return (
    <>
      <dt>{label}</dt>
      <dd class="hashes" title={`${differing.length} of ${FAN_OUT} hashes differ`}>
        <span class="visually-hidden">{differing.length} differing</span>
        {Array.from({ length: FAN_OUT }, (_, at) => (
          <i key={at} class={differing.includes(at) ? "differs" : undefined} />
        ))}
      </dd>
    </>
  );
}

export function Merkle({ comparison }: { readonly comparison: MerkleComparison | undefined }) {
  if (comparison === undefined) {
    return <Card title="Merkle trees" description="All root hashes have matched so far." />;
  }
  const { node, peer, partition, branches, leaves, keys } = comparison;
  const branch = leaves.length > 0 ? Math.floor(leaves[0]! / FAN_OUT) : undefined;
  const description = `${node} and ${peer} found different root hashes for partition ${partition}.`;
  return (
    <Card title="Merkle trees" description={description}>
      <dl class="merkle">
        <Level label="Branches" differing={branches} />
        {branch !== undefined && (
          <Level
            label={`Leaves of branch ${branch}`}
            differing={leaves.map((leaf) => leaf - branch * FAN_OUT).filter((at) => at < FAN_OUT)}
          />
        )}
        {keys.length > 0 && (
          <>
            <dt>Keys that differ</dt>
            <dd>{keys.join(", ")}</dd>
          </>
        )}
      </dl>
    </Card>
  );
}
