/** The ring of the simulated cluster. */
import type { KeyPlacement, RingSnapshot } from "#src/sim/playground/snapshot.ts";
import { Card } from "../components/card.tsx";
import { NodeName } from "../components/node-color.tsx";
import { Ring } from "../components/ring.tsx";

export function Partitions(props: { world: RingSnapshot; shown: KeyPlacement | undefined }) {
  const { world, shown } = props;
  const { owners, moving, nodes } = world;
  const isDown = (node: string) => nodes.some(({ id, isUp }) => id === node && !isUp);
  const description =
    moving.length > 0
      ? `The ${moving.length} marked partitions are moving.`
      : `There are ${owners.length} partitions, with one track for each replica.`;
  return (
    <Card title="Ring" description={description}>
      <div class="partitions">
        <Ring
          label="The replicas of each partition"
          partitions={owners}
          selected={shown?.partition}
          marks={new Map(moving.map((partition) => [partition, "var(--text)"]))}
          isFaded={isDown}
        >
          {shown && (
            <g class="ring-caption">
              <text y={-24}>{shown.name.slice(0, 14)}</text>
              <text y={8}>partition {shown.partition}</text>
              <text y={40}>{shown.replicas.join(" ")}</text>
            </g>
          )}
        </Ring>
        <ul aria-label="Partitions per node">
          {nodes.map(({ id }) => (
            <li key={id}>
              <NodeName id={id} />{" "}
              <span class="muted">{owners.filter((each) => each.includes(id)).length}</span>
            </li>
          ))}
        </ul>
      </div>
    </Card>
  );
}
