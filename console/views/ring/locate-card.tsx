/** Finds the partition of a key, and lists the preference list of the selected partition. */
import { useEffect, useState } from "preact/hooks";
import type { LayoutView } from "#src/client/api/layout-view.ts";
import type { ClusterView, KeyLocation } from "#src/core/node/reports/cluster-view.ts";
import { usePoll } from "../../api/use-poll.ts";
import { Badge } from "../../components/badge.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { locationOf } from "../../components/format.ts";
import { Member } from "../../components/member.tsx";
import { ErrorState } from "../../components/states.tsx";
import { base64Url, bytesOf, unescapeKey } from "../data/bytes.ts";

interface LocateCardProps {
  readonly cluster: ClusterView;
  readonly layout: LayoutView;
  readonly partition: number | undefined;
  readonly location: KeyLocation | undefined;
  readonly onSelect: (selection: number | KeyLocation | undefined) => void;
}

export function LocateCard(props: LocateCardProps) {
  const { layout, partition, location, onSelect } = props;
  const [bucket, setBucket] = useState("default");
  const [key, setKey] = useState("");
  const names = [bytesOf(bucket), unescapeKey(key)].map(base64Url);
  const path = `v1/locate/${names.join("/")}?path=base64url`;
  const hasKey = bucket !== "" && key !== "";
  const found = usePoll<KeyLocation>(hasKey ? path : undefined);
  useEffect(found.refresh, [layout.epoch]);
  useEffect(() => {
    if (found.data) onSelect(found.data);
    else if (location && (found.error || !hasKey)) onSelect(undefined);
  }, [found.data, found.error, hasKey]);
  // A partition that the user selects directly is not the location of the key.
  useEffect(() => {
    if (partition !== undefined && location === undefined) setKey("");
  }, [partition, location]);
  const selectNumber = (number: number) =>
    onSelect(layout.owners[number] === undefined ? undefined : number);
  return (
    <Card title="Locate a key">
      <div class="locate-fields">
        <Field label="Bucket">
          <input value={bucket} onInput={(event) => setBucket(event.currentTarget.value)} />
        </Field>
        <Field label="Key">
          <input
            placeholder="alice"
            value={key}
            onInput={(event) => setKey(event.currentTarget.value)}
          />
        </Field>
        <Field label="Partition">
          <input
            type="number"
            min={0}
            max={layout.partitionCount - 1}
            value={partition ?? ""}
            onInput={(event) => selectNumber(event.currentTarget.valueAsNumber)}
          />
        </Field>
      </div>
      <ErrorState error={found.error} />
      {partition === undefined ? (
        <p class="muted">Type a key or select a partition to see which nodes store it.</p>
      ) : (
        <PreferenceList {...props} partition={partition} />
      )}
    </Card>
  );
}

function PreferenceList(props: LocateCardProps & { readonly partition: number }) {
  const { cluster, layout, partition, location } = props;
  const replicas = layout.owners[partition] ?? [];
  const pending = layout.change?.owners[partition]?.filter((id) => !replicas.includes(id)) ?? [];
  const entries = [
    ...replicas.map((id, index) => ({ id, role: index > 0 ? "Replica" : "Preferred coordinator" })),
    ...pending.map((id) => ({ id, role: "Replica after the layout change" })),
    ...(location?.fallbacks ?? []).map((id) => ({ id, role: "Fallback that stores hints" })),
  ];
  const isAvailable = !cluster.unavailablePartitions.includes(partition);
  // A problem without a share affects single keys, which may be in any partition.
  const causes = cluster.problems.filter(
    ({ level, share }) => level === "critical" && (share === 0 || !isAvailable),
  );
  return (
    <>
      <p class="row" role="status">
        <strong>Partition {partition}</strong>
        {location && (
          <span class="muted">
            Slot {location.slot}, at {(100 * location.position).toFixed(1)}% of the ring
          </span>
        )}
        <Badge tone={isAvailable ? "good" : "danger"}>
          {isAvailable ? "has a quorum" : "some requests fail"}
        </Badge>
      </p>
      {causes.map(({ id, message }) => (
        <p key={id} class="muted">
          {message}
        </p>
      ))}
      <ol class="preference-list" aria-label="Preference list">
        {entries.map(({ id, role }) => {
          const member = cluster.nodes.find((node) => node.id === id);
          const place = member && locationOf(member);
          return (
            <li key={`${id} ${role}`}>
              <Member id={id} />
              <span class="muted">{place ? `${role}, in ${place}` : role}</span>
            </li>
          );
        })}
      </ol>
    </>
  );
}
