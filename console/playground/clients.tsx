/** Sends requests from one of several clients, and lists the responses. */
import { useState } from "preact/hooks";
import type { Level } from "#src/core/protocol/requests.ts";
import type { RequestSnapshot, RingSnapshot } from "#src/sim/playground/snapshot.ts";
import type { Tone } from "../components/badge.tsx";
import { Button } from "../components/button.tsx";
import { Card } from "../components/card.tsx";
import { Field } from "../components/field.tsx";
import { Choice, oneTo } from "./choice.tsx";
import { startOver } from "./session-link.tsx";
import type { Controls } from "./use-player.ts";

const CLIENTS = ["alice", "bob", "carol"];
const REGION_LEVELS = ["local-one", "local-quorum", "quorum", "each-quorum"] as const;
const TONES: Readonly<Record<RequestSnapshot["status"], Tone>> = {
  open: "neutral",
  ok: "good",
  fail: "danger",
  info: "warning",
};

export function Clients(props: Controls & { world: RingSnapshot; choose: (key: string) => void }) {
  const { frame, act, world, choose } = props;
  const { r, w } = world;
  const [client, setClient] = useState("alice");
  const [chosenNode, setNode] = useState("n1");
  const [key, setKey] = useState("cart");
  const [value, setValue] = useState("milk");
  const members = world.nodes.filter(({ isMember }) => isMember).map(({ id }) => id);
  // A node that has joined no longer exists after the session starts over.
  const node = members.includes(chosenNode) ? chosenNode : members[0]!;
  const request = (kind: "put" | "get" | "delete") => {
    choose(key);
    act(kind === "put" ? { kind, client, node, key, value } : { kind, client, node, key });
  };
  const onSubmit = (event: Event) => {
    event.preventDefault();
    request("put");
  };
  const hasRegions = world.nodes[0]!.region !== "";
  const levels: readonly Level[] = hasRegions ? REGION_LEVELS : oneTo(frame.replicas);
  const isSandbox = frame.steps.length === 0;
  const description = "A write replaces only the versions that its client has seen.";
  return (
    <Card title="Clients" description={description + (isSandbox ? " A new N starts over." : "")}>
      <form class={hasRegions ? "request named-levels" : "request"} onSubmit={onSubmit}>
        <Choice label="Client" options={CLIENTS} value={client} onChange={setClient} />
        <Choice label="Via" options={members} value={node} onChange={setNode} />
        <Choice
          label="N"
          options={oneTo(5)}
          value={frame.replicas}
          disabled={!isSandbox}
          onChange={(replicas) => startOver(props, frame.seed, replicas)}
        />
        <Choice
          label="R"
          options={levels}
          value={r}
          onChange={(level) => act({ kind: "quorum", r: level, w })}
        />
        <Choice
          label="W"
          options={levels}
          value={w}
          onChange={(level) => act({ kind: "quorum", r, w: level })}
        />
        <Field label="Key">
          <input value={key} onInput={(event) => setKey(event.currentTarget.value)} />
        </Field>
        <Field label="Value">
          <input value={value} onInput={(event) => setValue(event.currentTarget.value)} />
        </Field>
        <div class="row">
          <Button type="submit" variant={isSandbox ? "primary" : "default"}>
            Put
          </Button>
          <Button onClick={() => request("get")}>Get</Button>
          <Button onClick={() => request("delete")}>Delete</Button>
        </div>
      </form>
      {world.requests.length > 0 && (
        <ul class="requests" aria-label="Responses">
          {world.requests.toReversed().map((each) => (
            <li key={each.id} class={`tone-${TONES[each.status]}`}>
              <strong>{each.client}</strong> <span class="muted">{each.text}</span>
              <p>{each.result}</p>
            </li>
          ))}
        </ul>
      )}
    </Card>
  );
}
