/** Shows the progress of the partition demo: the replicas with their links, and the steps. */
import type { DevView } from "#src/cli/shared/dev-api.ts";
import { plural } from "../components/format.ts";
import { nodeColor } from "../components/node-color.tsx";
import { hrefOf } from "../route.ts";
import { isCut } from "./dev-client.ts";
import { DEMO_BUCKET, type DemoState, type ReplicaState, STEP_TITLES } from "./partition-demo.ts";

interface StageProps {
  readonly demo: DemoState;
  readonly view: DevView;
  readonly onClose: () => void;
}

const [WIDTH, BOX_WIDTH, BOX_HEIGHT, ROW] = [460, 160, 104, 136];

export function DemoStage({ demo, view, onClose }: StageProps) {
  const current = demo.steps.length - 1;
  const isDone = current === STEP_TITLES.length - 1;
  const data = hrefOf("data", { bucket: DEMO_BUCKET, key: demo.key });
  return (
    <div class="demo">
      <ReplicaDiagram replicas={demo.replicas} view={view} />
      <div class="stack">
        <ol aria-live="polite">
          {STEP_TITLES.map((title, index) => (
            <li
              key={title}
              class={index < current ? "done" : ""}
              aria-current={index === current && "step"}
            >
              <strong>{title}</strong>
              {index <= current && <p>{demo.steps[index]}</p>}
            </li>
          ))}
        </ol>
        {isDone && (
          <div class="row">
            <a class="button primary" href={data} onClick={onClose}>
              Resolve the siblings
            </a>
          </div>
        )}
      </div>
    </div>
  );
}

/** The last replica is on the right, and the others are in a column on the left. */
function ReplicaDiagram({
  replicas,
  view,
}: Pick<StageProps, "view"> & Pick<DemoState, "replicas">) {
  const height = (replicas.length - 2) * ROW + BOX_HEIGHT + 2;
  const boxes = replicas.map((replica, index) =>
    index === replicas.length - 1
      ? { replica, x: WIDTH - BOX_WIDTH / 2 - 1, y: height / 2 }
      : { replica, x: BOX_WIDTH / 2 + 1, y: index * ROW + BOX_HEIGHT / 2 + 1 },
  );
  const links = boxes.flatMap((a, index) =>
    boxes.slice(index + 1).map((b) => ({ a, b, cut: isCut(view, [a.replica.id, b.replica.id]) })),
  );
  const label = replicas
    .map(
      ({ id, values, hints }) =>
        `${id} has ${values.join(" and ") || "no value"}; ${plural(hints, "hint")}.`,
    )
    .join(" ");
  return (
    <svg viewBox={`0 0 ${WIDTH} ${height}`} role="img" aria-label={label}>
      {links.map(({ a, b, cut }) => (
        <g
          key={`${a.replica.id} ${b.replica.id}`}
          class={`demo-link tone-${cut ? "danger" : "good"}`}
        >
          <path d={`M${a.x} ${a.y}L${b.x} ${b.y}`} stroke-dasharray={cut ? "3 7" : "none"} />
          {cut && (
            <g transform={`translate(${(a.x + b.x) / 2} ${(a.y + b.y) / 2})`}>
              <circle r="12" />
              <path d="M-4-4l8 8m0-8-8 8" />
            </g>
          )}
        </g>
      ))}
      {boxes.map(({ replica, x, y }) => (
        <g key={replica.id} transform={`translate(${x - BOX_WIDTH / 2} ${y - BOX_HEIGHT / 2})`}>
          <ReplicaBox {...replica} />
        </g>
      ))}
    </svg>
  );
}

function ReplicaBox({ id, values, hints }: ReplicaState) {
  return (
    <>
      <rect class="demo-box" width={BOX_WIDTH} height={BOX_HEIGHT} rx="10" />
      <circle cx="17" cy="20" r="5" style={{ fill: nodeColor(id) }} />
      <text x="28" y="25" font-weight="600">
        {id}
      </text>
      {hints > 0 && (
        <text class="demo-hints" x={BOX_WIDTH - 12} y="25">
          {plural(hints, "hint")}
        </text>
      )}
      {values.map((value, index) => (
        <g
          key={value}
          class="demo-value"
          data-value={value}
          transform={`translate(10 ${38 + 30 * index})`}
        >
          <rect width={BOX_WIDTH - 20} height="26" rx="6" />
          <text x="10" y="18">
            {value}
          </text>
        </g>
      ))}
    </>
  );
}
