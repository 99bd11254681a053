/** The buttons that act on the processes and links of the development cluster. */
import { useState } from "preact/hooks";
import type { DevAction, DevLink, DevProcess, DevView } from "#src/cli/shared/dev-api.ts";
import { Badge } from "../components/badge.tsx";
import { Button } from "../components/button.tsx";
import { ConfirmDialog } from "../components/confirm-dialog.tsx";
import { NodeName } from "../components/node-color.tsx";
import { chosenNode, isCut, linksOf, throughNode } from "./dev-client.ts";

interface ControlsProps {
  readonly view: DevView;
  readonly act: (action: DevAction) => void;
}

const TONES = { running: "good", starting: "info", paused: "warning", stopped: "danger" } as const;

export function DevControls({ view, act }: ControlsProps) {
  const { nodes, isLoadRunning } = view;
  const links = nodes.flatMap((a, index) =>
    nodes.slice(index + 1).map((b): DevLink => [a.id, b.id]),
  );
  const connect = (id: string) => location.assign((id ? throughNode(id) : "/") + location.hash);
  return (
    <div class="dev-controls">
      <ul class="dev-nodes">
        {nodes.map((node) => (
          <NodeControls key={node.id} node={node} view={view} act={act} />
        ))}
      </ul>
      {links.length > 0 && (
        <div class="row dev-links" role="group" aria-label="Links">
          <span class="muted">Links</span>
          {links.map((link) => {
            const kind = isCut(view, link) ? "heal" : "cut";
            return (
              <Button
                key={link.join()}
                isSmall
                variant={kind === "heal" ? "danger" : "default"}
                onClick={() => act({ kind, links: [link] })}
              >
                {kind === "heal" ? "Heal" : "Cut"} {link.join("–")}
              </Button>
            );
          })}
        </div>
      )}
      <div class="row">
        <Button onClick={() => act({ kind: "add-node" })}>Add a node</Button>
        <Button onClick={() => act({ kind: isLoadRunning ? "stop-load" : "start-load" })}>
          {isLoadRunning ? "Stop load" : "Start load"}
        </Button>
        <label class="row dev-through">
          <span class="muted">Connect through</span>
          <select
            value={chosenNode() ?? ""}
            onChange={(event) => connect(event.currentTarget.value)}
          >
            <option value="">any running node</option>
            {nodes.map(({ id }) => (
              <option key={id}>{id}</option>
            ))}
          </select>
        </label>
      </div>
    </div>
  );
}

function NodeControls({ node, view, act }: ControlsProps & { readonly node: DevProcess }) {
  const { id, state, pid, problem } = node;
  const [isConfirming, setConfirming] = useState(false);
  const links = linksOf(view, id);
  const isIsolated = links.every((link) => isCut(view, link));
  const button = (label: string, action: DevAction, disabled = false) => (
    <Button isSmall aria-label={`${label} ${id}`} disabled={disabled} onClick={() => act(action)}>
      {label}
    </Button>
  );
  return (
    <li>
      <div class="row">
        <NodeName id={id} />
        <Badge tone={TONES[state]}>{state}</Badge>
        {pid !== undefined && <small class="muted">pid {pid}</small>}
      </div>
      {problem && <small role="alert">{problem}</small>}
      <div class="row">
        {button("Kill", { kind: "kill", node: id }, state === "stopped")}
        {state === "paused"
          ? button("Resume", { kind: "resume", node: id })
          : button("Pause", { kind: "pause", node: id }, state === "stopped")}
        {button("Restart", { kind: "restart", node: id })}
        {links.length > 0 &&
          button(isIsolated ? "Reconnect" : "Isolate", {
            kind: isIsolated ? "heal" : "cut",
            links,
          })}
        <Button
          isSmall
          variant="danger"
          aria-label={`Wipe ${id}`}
          onClick={() => setConfirming(true)}
        >
          Wipe
        </Button>
      </div>
      {isConfirming && (
        <ConfirmDialog
          title={`Wipe ${id}?`}
          confirmLabel="Delete its data"
          onConfirm={() => act({ kind: "wipe", node: id })}
          onClose={() => setConfirming(false)}
        >
          This kills {id}, deletes its data and starts it again. It then refills from the other
          replicas. Writes and hints that only {id} stores are lost.
        </ConfirmDialog>
      )}
    </li>
  );
}
