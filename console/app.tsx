/** The frame of the console: navigation and the current view. */
import { useEffect } from "preact/hooks";
import { Icon, Logo } from "./components/icon.tsx";
import { ThemeToggle } from "./components/theme.tsx";
import { hrefOf, useRoute } from "./route.ts";
import { DataView } from "./views/data/data-view.tsx";
import { OperationsView } from "./views/operations/operations-view.tsx";
import { OverviewView } from "./views/overview/overview-view.tsx";
import { ReplicationView } from "./views/replication/replication-view.tsx";
import { RingView } from "./views/ring/ring-view.tsx";

const VIEWS = [
  { name: "overview", title: "Overview", View: OverviewView },
  { name: "ring", title: "Ring", View: RingView },
  { name: "replication", title: "Replication", View: ReplicationView },
  { name: "data", title: "Data", View: DataView },
  { name: "operations", title: "Operations", View: OperationsView },
] as const;

export function App() {
  const { view } = useRoute();
  const current = VIEWS.find(({ name }) => name === view) ?? VIEWS[0];
  useEffect(() => {
    document.title = `${current.title} · Gramme`;
  }, [current]);
  return (
    <div class="frame">
      <header class="sidebar">
        <Logo />
        <nav aria-label="Views">
          {VIEWS.map(({ name, title }) => (
            <a key={name} href={hrefOf(name)} aria-current={name === current.name && "page"}>
              <Icon name={name} />
              {title}
            </a>
          ))}
        </nav>
        <div class="sidebar-tools">
          <ThemeToggle />
        </div>
      </header>
      <main class="stack">
        <h1>{current.title}</h1>
        <current.View />
      </main>
    </div>
  );
}
