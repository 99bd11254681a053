/** The tables that show what each node stores, and what it knows about the other nodes. */
import type { KeyPlacement, NodeSnapshot, RingSnapshot } from "#src/sim/playground/snapshot.ts";
import { Badge, type Tone } from "../components/badge.tsx";
import { Button } from "../components/button.tsx";
import { Card } from "../components/card.tsx";
import { NodeName } from "../components/node-color.tsx";
import { type Column, Table } from "../components/table.tsx";
import type { Controls } from "./use-player.ts";

interface ReplicasProps extends Controls {
  readonly world: RingSnapshot;
  readonly shown: KeyPlacement | undefined;
  readonly choose: (key: string) => void;
}

const NODE: Column<NodeSnapshot> = { header: "Node", cell: ({ id }) => <NodeName id={id} /> };
const STATE_TONES: Readonly<Record<string, Tone>> = {
  alive: "good",
  suspect: "warning",
  dead: "danger",
};

function Copy({ node, shown }: { node: NodeSnapshot; shown: KeyPlacement | undefined }) {
  const values = shown && node.copies.get(shown.name)?.values;
  const hint = node.hints.find(({ key }) => key === shown?.name);
  return (
    <div class="copy">
      {values?.map(({ text, dot }, index) => (
        <span key={index}>
          {text} <span class="muted mono">{dot}</span>
        </span>
      ))}
      {values?.length === 0 && <Badge>tombstone</Badge>}
      {hint && <Badge tone="warning">hint for {hint.targets.join(", ")}</Badge>}
      {shown && !values && !hint && (
        <span class="muted">{shown.replicas.includes(node.id) ? "absent" : "not a replica"}</span>
      )}
    </div>
  );
}

export function Replicas({ act, world, shown, choose }: ReplicasProps) {
  const faults = ({ id: node, isUp, isMember }: NodeSnapshot) => (
    <div class="row end">
      {!isMember && (
        <Button isSmall aria-label={`Join ${node}`} onClick={() => act({ kind: "join", node })}>
          Join
        </Button>
      )}
      <Button isSmall aria-label={`Isolate ${node}`} onClick={() => act({ kind: "isolate", node })}>
        Isolate
      </Button>
      <Button isSmall onClick={() => act({ kind: isUp ? "crash" : "restart", node })}>
        {isUp ? "Crash" : "Restart"} <span class="visually-hidden">{node}</span>
      </Button>
    </div>
  );
  const columns: Column<NodeSnapshot>[] = [
    NODE,
    { header: "Value and dot", cell: (node) => <Copy node={node} shown={shown} /> },
    {
      header: "Version vector",
      cell: ({ copies }) => <code>{shown && copies.get(shown.name)?.vector.join(" ")}</code>,
    },
    { header: "Keys", isNumeric: true, cell: ({ copies }) => copies.size },
    { header: "Actions", isNumeric: true, cell: faults },
  ];
  const actions = (
    <>
      {shown && (
        <select aria-label="Inspected key" onChange={(event) => choose(event.currentTarget.value)}>
          {world.keys.map(({ name }) => (
            <option key={name} value={name} selected={name === shown.name}>
              {name}
            </option>
          ))}
        </select>
      )}
      <Button disabled={world.cuts.length === 0} onClick={() => act({ kind: "heal-all" })}>
        Heal all links
      </Button>
    </>
  );
  const verdict = shown?.isConverged ? (
    <Badge tone="good">The replicas are equal</Badge>
  ) : (
    <Badge tone="warning">The replicas differ</Badge>
  );
  return (
    <Card title="Replicas" description={shown ? verdict : "There are no keys."} actions={actions}>
      <Table label="Copies of the key" columns={columns} rows={world.nodes} rowKey={idOf} />
    </Card>
  );
}

export function FailureDetectors({ world: { nodes } }: { readonly world: RingSnapshot }) {
  const members = nodes.filter(({ isMember }) => isMember);
  const columns = members.map(({ id }) => ({
    header: id,
    cell: ({ peers, ...node }: NodeSnapshot) => {
      const state = node.id === id ? undefined : peers.get(id);
      if (state === undefined) return <span class="muted">–</span>;
      return <Badge tone={STATE_TONES[state] ?? "neutral"}>{state}</Badge>;
    },
  }));
  return (
    <Card title="Failure detectors" description="Each row is one node's view of the others.">
      <div class="matrix">
        <Table label="Member states" columns={[NODE, ...columns]} rows={members} rowKey={idOf} />
      </div>
    </Card>
  );
}

function idOf({ id }: NodeSnapshot): string {
  return id;
}
