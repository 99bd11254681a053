/** The buttons that act on the processes and links of the development cluster. */
import { useState } from "preact/hooks";
import type { DevAction, DevLink, DevProcess, DevView } from "#src/cli/shared/dev-api.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { usePoll } from "../api/use-poll.ts";
import { Badge } from "../components/badge.tsx";
import { Button } from "../components/button.tsx";
import { ConfirmDialog } from "../components/confirm-dialog.tsx";
import { NodeName } from "../components/node-color.tsx";
import { chosenNode, isCut, linksOf, throughNode } from "./dev-client.ts";

interface ControlsProps {
  readonly view: DevView;
  readonly act: (action: DevAction) => void;
}

interface NodeControlsProps extends ControlsProps {
  readonly node: DevProcess;
  readonly isOnDisk: boolean;
}

const TONES = { running: "good", starting: "info", paused: "warning", stopped: "danger" } as const;

export function DevControls({ view, act }: ControlsProps) {
  const { nodes, load } = view;
  // All nodes have the same kind of storage. While it is unknown, Kill and Restart ask first.
  const { data: status } = usePoll<NodeStatus>("v1/status");
  const isOnDisk = status !== undefined && status.storage !== null;
  const links = nodes.flatMap((a, index) =>
    nodes.slice(index + 1).map((b): DevLink => [a.id, b.id]),
  );
  const connect = (id: string) => location.assign((id ? throughNode(id) : "/") + location.hash);
  return (
    <div class="dev-controls">
      <ul class="dev-nodes">
        {nodes.map((node) => (
          <NodeControls key={node.id} node={node} isOnDisk={isOnDisk} view={view} act={act} />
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
        <Button onClick={() => act({ kind: load ? "stop-load" : "start-load" })}>
          {load ? "Stop load" : "Start load"}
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

function NodeControls({ node, isOnDisk, view, act }: NodeControlsProps) {
  const { id, state, pid, problem } = node;
  const [asked, setAsked] = useState<"kill" | "restart" | "wipe">();
  const links = linksOf(view, id);
  const isIsolated = links.every((link) => isCut(view, link));
  const start = (action: DevAction) => {
    const { kind } = action;
    const mayLoseData = !isOnDisk && state !== "stopped";
    if (mayLoseData && (kind === "kill" || kind === "restart")) setAsked(kind);
    else act(action);
  };
  const button = (label: string, action: DevAction, disabled = false) => (
    <Button isSmall aria-label={`${label} ${id}`} disabled={disabled} onClick={() => start(action)}>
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
        <Button isSmall variant="danger" aria-label={`Wipe ${id}`} onClick={() => setAsked("wipe")}>
          Wipe
        </Button>
      </div>
      {(asked === "kill" || asked === "restart") && (
        <ConfirmDialog
          title={`${asked === "kill" ? "Kill" : "Restart"} ${id}?`}
          confirmLabel={asked === "kill" ? "Kill the node" : "Restart the node"}
          onConfirm={() => act({ kind: asked, node: id })}
          onClose={() => setAsked(undefined)}
        >
          With <code>--memory</code>, this deletes the data of {id}. Writes and hints that no other
          node stores are lost.
        </ConfirmDialog>
      )}
      {asked === "wipe" && (
        <ConfirmDialog
          title={`Wipe ${id}?`}
          confirmLabel="Delete its data"
          onConfirm={() => act({ kind: "wipe", node: id })}
          onClose={() => setAsked(undefined)}
        >
          This kills {id}, deletes its data and starts it again. It then refills from the other
          replicas. Writes and hints that only {id} stores are lost.
        </ConfirmDialog>
      )}
    </li>
  );
}
