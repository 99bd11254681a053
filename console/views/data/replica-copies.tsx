/** Each replica's copy of a key, side by side. */
import type { CopyDocument } from "#src/gateway/http/key-documents.ts";
import { Badge } from "../../components/badge.tsx";
import { formatCount, formatDuration, plural, sentence } from "../../components/format.ts";
import { Member } from "../../components/member.tsx";
import { ErrorState } from "../../components/states.tsx";
import type { Loaded } from "./use-load.ts";
import { Members, Value } from "./values.tsx";

interface CopyProps {
  readonly copy: CopyDocument;
  /** The copies that could be read. */
  readonly readable: readonly CopyDocument[];
}

const STATES = {
  tombstone: "The key was deleted. This replica stores a tombstone.",
  expired: "The key has expired.",
  absent: "This replica has no copy.",
  damaged: "This copy is damaged. A repair replaces it if another replica has a readable one.",
};

export function ReplicaCopies({ data = [], error }: Loaded<readonly CopyDocument[]>) {
  const readable = data.filter(({ state }) => state !== "unavailable" && state !== "damaged");
  const differ = readable.some(({ isCurrent }) => !isCurrent);
  const isPartial = data.some(({ chunks }) => chunks?.isPartial);
  const agreement =
    readable.length === data.length
      ? `All replicas agree${isPartial ? " on the first chunks. The rest was not compared" : ""}.`
      : `${readable.length} of ${data.length} replicas could be read.`;
  const difference = "The replicas differed when you opened the key. Reading it may repair them.";
  return (
    <details
      aria-label="Replicas"
      open={differ || error !== undefined || readable.length < data.length}
    >
      <summary>
        <strong>Replicas</strong> {!error && (differ ? difference : agreement)}
      </summary>
      <ErrorState error={error} />
      <ul class="data-columns">
        {data.map((copy) => (
          <Copy key={copy.node} copy={copy} readable={readable} />
        ))}
      </ul>
    </details>
  );
}

function Copy({ copy, readable }: CopyProps) {
  const { node, state, isCurrent, isPending, contents, chunks, problem } = copy;
  const lacking = (version: string | undefined) =>
    readable.filter((other) => !other.contents?.siblings.some((each) => each.version === version));
  const status = readable.includes(copy) ? "behind" : state;
  return (
    <li>
      <div class="data-heading">
        <Member id={node} isBrief />
        {isPending && <Badge>pending</Badge>}
        <Badge tone={isCurrent ? "good" : status === "behind" ? "warning" : "danger"}>
          {isCurrent ? (chunks?.isPartial ? "partly compared" : "up to date") : status}
        </Badge>
      </div>
      {state !== "live" && (
        <p class="muted">{state === "unavailable" ? sentence(problem!) : STATES[state]}</p>
      )}
      {contents?.siblings.map((sibling) => {
        const missing = lacking(sibling.version).map((other) => other.node);
        return (
          <div key={sibling.version} class={missing.length > 0 ? "data-differs" : undefined}>
            <Value shown={sibling} />
            {sibling.version && <small class="muted data-version">{sibling.version}</small>}
            {missing.length > 0 && <Badge tone="warning">not on {missing.join(", ")}</Badge>}
          </div>
        );
      })}
      {chunks && (
        <p class="muted">
          {formatCount(chunks.compared - chunks.behind)} of {chunks.isPartial && "the first "}
          {plural(chunks.compared, "chunk")} up to date
        </p>
      )}
      {contents && !contents.hasChunks && contents.memberCount > 0 && (
        <Members label={`Members on ${node}`} contents={contents} />
      )}
      {contents?.ttlMs && <small class="muted">Expires in {formatDuration(contents.ttlMs)}</small>}
    </li>
  );
}
