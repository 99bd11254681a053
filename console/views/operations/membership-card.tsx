/** Edits the desired members. Nothing changes until the operator applies the previewed plan. */
import { useState } from "preact/hooks";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { DesiredLayoutInput, LayoutPlan } from "#src/core/node/reports/cluster-view.ts";
import { postJson } from "../../api/client.ts";
import { useAction } from "../../api/use-action.ts";
import { Badge } from "../../components/badge.tsx";
import { Button } from "../../components/button.tsx";
import { Card } from "../../components/card.tsx";
import { Field } from "../../components/field.tsx";
import { Member, MemberMark } from "../../components/member.tsx";
import { ErrorState, Notice } from "../../components/states.tsx";
import { type Column, compareValues, Table } from "../../components/table.tsx";
import { PlanPreview } from "./plan-preview.tsx";

/** Numbers stay text until the preview, so that a field can be empty while the operator types. */
interface DraftMember {
  readonly key: string;
  readonly id: string;
  readonly address: string;
  readonly region: string;
  readonly zone: string;
  readonly weight: string;
  readonly role: "member" | "removed" | "new";
}

interface Draft {
  /** The epoch of the layout from which the members were copied. */
  readonly epoch: number;
  readonly members: readonly DraftMember[];
  readonly replicas: string;
  readonly isForced: boolean;
}

export function MembershipCard({ cluster }: { readonly cluster: ClusterView }) {
  const [edited, setEdited] = useState<Draft>();
  const [preview, setPreview] = useState<{ readonly draft: Draft; readonly plan: LayoutPlan }>();
  const [isApplied, setApplied] = useState(false);
  const action = useAction();
  const draft = edited ?? draftOf(cluster);
  const edit = (fields: Partial<Draft>) => {
    setApplied(false);
    setEdited({ ...draft, ...fields });
  };
  const onApplied = () => {
    setApplied(true);
    setEdited(undefined);
  };
  const add = () => edit({ members: [...draft.members, blankMember()] });
  const showPlan = (event: Event) => {
    event.preventDefault();
    action.run(async () => {
      setPreview(undefined);
      const plan = await postJson<LayoutPlan>("v1/layout/plan", { desired: desiredOf(draft) });
      // The draft lists every member, so it would undo any change that was made after its copy.
      if (plan.epoch !== draft.epoch) {
        throw new Error("The layout has changed. Discard the edits and enter them again.");
      }
      setPreview({ draft, plan });
    });
  };
  return (
    <Card
      title="Membership"
      description="Edit the members and preview what would move. Start new nodes with --join."
      actions={<Button onClick={add}>Add member</Button>}
    >
      <form class="stack membership" onSubmit={showPlan}>
        <Table
          label="Desired members"
          columns={memberColumns(draft.members, (members) => edit({ members }))}
          rows={draft.members}
          rowKey={({ key }) => key}
        />
        <div class="row bottom">
          <Field label={cluster.regions.length > 0 ? "Replicas per region" : "Replicas (N)"}>
            <input
              type="number"
              min={1}
              required
              value={draft.replicas}
              onInput={(event) => edit({ replicas: event.currentTarget.value })}
            />
          </Field>
          <label class="row force">
            <input
              type="checkbox"
              checked={draft.isForced}
              onChange={(event) => edit({ isForced: event.currentTarget.checked })}
            />
            Allow too few nodes or zones
          </label>
          <Button disabled={edited === undefined} onClick={() => setEdited(undefined)}>
            Discard edits
          </Button>
          <Button
            type="submit"
            variant="primary"
            disabled={edited === undefined || action.isRunning}
          >
            Preview change
          </Button>
        </div>
      </form>
      {isApplied && <Notice tone="good" title="The layout change was started." />}
      {edited !== undefined && <ErrorState error={action.error} />}
      {preview?.draft === draft && (
        <PlanPreview plan={preview.plan} desired={desiredOf(draft)} onApplied={onApplied} />
      )}
    </Card>
  );
}

function blankMember(): DraftMember {
  const key = ` ${performance.now()}`;
  return { key, id: "", address: "", region: "", zone: "", weight: "1", role: "new" };
}

function draftOf({ epoch, nodes, replicas }: ClusterView): Draft {
  const members = nodes
    .map(({ id, address, region, zone, weight }): DraftMember => {
      return { key: id, id, address, region, zone, weight: String(weight), role: "member" };
    })
    .toSorted((one, other) => compareValues(one.id, other.id));
  return { epoch, members, replicas: String(replicas), isForced: false };
}

function desiredOf({ members, replicas, isForced }: Draft): DesiredLayoutInput {
  return {
    members: members
      .filter(({ role }) => role !== "removed")
      .map(({ id, address, region, zone, weight }) => {
        return { id, address, region, zone, weight: Number(weight) };
      }),
    replicas: Number(replicas),
    isForced,
  };
}

function memberColumns(
  members: readonly DraftMember[],
  onChange: (members: readonly DraftMember[]) => void,
): readonly Column<DraftMember>[] {
  const update = (member: DraftMember, fields: Partial<DraftMember>) =>
    onChange(members.map((each) => (each === member ? { ...each, ...fields } : each)));
  const nameOf = ({ role, id }: DraftMember) => (role === "new" ? "the new member" : id);
  const input = (
    member: DraftMember,
    field: "id" | "address" | "region" | "zone" | "weight",
    label: string,
  ) => (
    <input
      aria-label={`${label} of ${nameOf(member)}`}
      {...(field === "weight" && { type: "number", min: 1 })}
      placeholder={
        { id: "name", address: "host:port", region: "none", zone: "none", weight: "" }[field]
      }
      required={field !== "zone" && field !== "region"}
      disabled={member.role === "removed"}
      value={member[field]}
      onInput={(event) => update(member, { [field]: event.currentTarget.value })}
    />
  );
  const toggle = (member: DraftMember) => {
    if (member.role === "new") onChange(members.filter((each) => each !== member));
    else update(member, { role: member.role === "removed" ? "member" : "removed" });
  };
  return [
    {
      header: "Node",
      cell: (member) =>
        member.role === "new" ? (
          input(member, "id", "ID")
        ) : (
          <span class="row">
            <Member id={member.id} />
            {member.role === "removed" && <Badge tone="danger">to remove</Badge>}
          </span>
        ),
    },
    {
      header: "Address",
      cell: (member) =>
        member.role === "new" ? (
          input(member, "address", "Address")
        ) : (
          <span class="muted">{member.address}</span>
        ),
    },
    { header: "Region", cell: (member) => input(member, "region", "Region") },
    { header: "Zone", cell: (member) => input(member, "zone", "Zone") },
    { header: "Weight", cell: (member) => input(member, "weight", "Weight") },
    {
      header: "Action",
      isNumeric: true,
      cell: (member) => {
        const verb = member.role === "removed" ? "Keep" : "Remove";
        return (
          <span class="member">
            {member.role !== "new" && <MemberMark id={member.id} />}
            <Button isSmall aria-label={`${verb} ${nameOf(member)}`} onClick={() => toggle(member)}>
              {verb}
            </Button>
          </span>
        );
      },
    },
  ];
}
