/** Starts a Kademlia lookup, and lists the nodes that it queries. */
import { useState } from "preact/hooks";
import type { LookupSnapshot, OverlaySnapshot } from "#src/sim/playground/snapshot.ts";
import { Badge } from "../components/badge.tsx";
import { Button } from "../components/button.tsx";
import { Card } from "../components/card.tsx";
import { Field } from "../components/field.tsx";
import { type Column, compareValues, Table } from "../components/table.tsx";
import { Choice } from "./choice.tsx";
import type { Controls } from "./use-player.ts";

type Query = LookupSnapshot["queried"][number];

export function Lookup({ act, world: { nodes, lookup } }: Controls & { world: OverlaySnapshot }) {
  const [origin, setOrigin] = useState("n5");
  const [key, setKey] = useState("cart");
  const onSubmit = (event: Event) => {
    event.preventDefault();
    act({ kind: "lookup", node: origin, key });
  };
  const nodeOf = ({ node }: Query) => nodes.find(({ id }) => id === node)!;
  const columns: Column<Query>[] = [
    { header: "Node", cell: ({ node }) => node },
    {
      header: "ID, with the shared prefix",
      cell: (query) => (
        <code>
          <mark>{nodeOf(query).bits.slice(0, query.sharedBits)}</mark>
          {nodeOf(query).bits.slice(query.sharedBits)}…
        </code>
      ),
    },
    {
      header: "Result",
      cell: (query) => {
        if (!nodeOf(query).isUp) return <Badge tone="danger">down</Badge>;
        return lookup?.result?.closest.includes(query.node) && <Badge tone="good">closest</Badge>;
      },
    },
  ];
  const names = nodes.map(({ id }) => id).toSorted(compareValues);
  const description = lookup && (
    <>
      The ID of {lookup.key} is <code>{lookup.target.bits}…</code>
    </>
  );
  return (
    <Card title="Lookup" description={description}>
      <form class="row bottom" onSubmit={onSubmit}>
        <Choice label="From" options={names} value={origin} onChange={setOrigin} />
        <Field label="Key">
          <input size={10} value={key} onInput={(event) => setKey(event.currentTarget.value)} />
        </Field>
        <Button type="submit">Look up</Button>
      </form>
      {lookup && (
        <Table
          label="Queries"
          columns={columns}
          rows={lookup.queried}
          rowKey={({ node }) => node}
        />
      )}
    </Card>
  );
}
