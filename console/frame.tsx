/** The navigation and the current view. It polls the cluster's state once for all views. */
import { useEffect, useMemo } from "preact/hooks";
import type { ClusterView } from "#src/core/node/reports/cluster-view.ts";
import type { ApiError } from "./api/client.ts";
import { ClusterContext, useGrants } from "./api/session.ts";
import { usePoll } from "./api/use-poll.ts";
import { Badge } from "./components/badge.tsx";
import { Button } from "./components/button.tsx";
import { formatTime, sentence } from "./components/format.ts";
import { Icon, Logo } from "./components/icon.tsx";
import { EmptyState, Notice } from "./components/states.tsx";
import { ThemeToggle } from "./components/theme.tsx";
import { isDevCluster } from "./dev/dev-client.ts";
import { DevPanel } from "./dev/dev-panel.tsx";
import { hrefOf, useRoute } from "./route.ts";
import { DataView } from "./views/data/data-view.tsx";
import { EventsView } from "./views/events/events-view.tsx";
import { NodeView } from "./views/node/node-view.tsx";
import { OperationsView } from "./views/operations/operations-view.tsx";
import { OverviewView } from "./views/overview/overview-view.tsx";
import { LEVELS } from "./views/overview/verdict.tsx";
import { ReplicationView } from "./views/replication/replication-view.tsx";
import { RingView } from "./views/ring/ring-view.tsx";
import { RunbookView } from "./views/runbook/runbook-view.tsx";
import { TopView } from "./views/top/top-view.tsx";

const VIEWS = [
  { name: "overview", title: "Overview", View: OverviewView },
  { name: "ring", title: "Ring", View: RingView },
  { name: "replication", title: "Replication", View: ReplicationView },
  { name: "data", title: "Data", View: DataView },
  { name: "top", title: "Top", View: TopView },
  { name: "operations", title: "Operations", View: OperationsView },
  { name: "events", title: "Events", View: EventsView },
] as const;

const CLUSTER_INTERVAL_MS = 1_000;
/** A large cluster caches its view for longer than this. The header then shows the view's time. */
const FRESH_MS = 3_000;

interface FrameProps {
  /** The error of the last request for the grants, which every token may send. */
  readonly sessionError: ApiError | undefined;
  readonly onSignOut: (() => void) | undefined;
}

export function Frame({ sessionError, onSignOut }: FrameProps) {
  const { canMonitor, isAdmin } = useGrants();
  const cluster = usePoll<ClusterView>(canMonitor ? "v1/cluster" : undefined, CLUSTER_INTERVAL_MS);
  const error = canMonitor ? cluster.error : sessionError;
  const { view, params } = useRoute();
  const isAllowed = (name: string) => (name === "top" ? isAdmin : canMonitor || name === "data");
  const allowed = VIEWS.filter(({ name }) => isAllowed(name));
  // Links in other views lead to these pages, so the navigation does not list them.
  const pages = [
    { name: "node", title: `Node ${params.get("id") ?? ""}`, View: NodeView },
    { name: "runbook", title: "Runbook", View: RunbookView },
  ];
  const current = [...VIEWS, ...pages].find(({ name }) => name === view) ?? allowed[0]!;
  const level = cluster.data && LEVELS[error ? "unknown" : cluster.data.verdict.level];
  const receivedAt = useMemo(() => performance.now(), [cluster.data?.time]);
  const isOld = performance.now() - receivedAt > FRESH_MS;
  useEffect(() => {
    document.title = `${current.title} · Gramme`;
  }, [current.title]);
  return (
    <div class="frame">
      <header class="sidebar">
        <Logo />
        <nav aria-label="Views">
          {allowed.map(({ name, title }) => (
            <a key={name} href={hrefOf(name)} aria-current={name === current.name && "page"}>
              <Icon name={name} />
              {title}
            </a>
          ))}
        </nav>
        <div class="sidebar-tools">
          <ThemeToggle />
          {onSignOut && (
            <Button variant="quiet" onClick={onSignOut}>
              Sign out
            </Button>
          )}
        </div>
      </header>
      <main class="stack">
        <div class="page-header">
          <h1>{current.title}</h1>
          {level && (
            <p class="row muted">
              Served by {cluster.data?.servedBy}
              {isOld && `, as of ${formatTime(cluster.data.time)}`}
              <a href={hrefOf("overview")}>
                <Badge tone={level.tone}>{level.label}</Badge>
              </a>
            </p>
          )}
        </div>
        {isDevCluster() && <DevPanel />}
        {error && <ConnectionBanner error={error} last={cluster.data} />}
        <ClusterContext.Provider value={cluster}>
          {isAllowed(current.name) ? (
            <current.View key={current.title} />
          ) : (
            <EmptyState title="Your token does not allow this view">
              Sign in with a token that has the {view === "top" ? "admin" : "monitor or admin"}{" "}
              grant.
            </EmptyState>
          )}
        </ClusterContext.Provider>
      </main>
    </div>
  );
}

interface BannerProps {
  readonly error: ApiError;
  readonly last: ClusterView | undefined;
}

function ConnectionBanner({ error, last }: BannerProps) {
  const node =
    last === undefined ? "The node of this console" : `This console's node, ${last.servedBy},`;
  const title =
    error.code === "UNREACHABLE" ? `${node} is not responding.` : sentence(error.message);
  return (
    <Notice tone="danger" title={title}>
      {last && `This page shows the state at ${formatTime(last.time)}. `}
      {error.remedy && sentence(error.remedy)} The console keeps retrying.
    </Notice>
  );
}
