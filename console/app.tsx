/** Shows the sign-in form if the node requires a token, and otherwise the frame. */
import { useMemo, useState } from "preact/hooks";
import type { GrantsView } from "#src/core/node/reports/cluster-view.ts";
import { storeToken } from "./api/client.ts";
import { GrantsContext, grantsOf } from "./api/session.ts";
import { usePoll } from "./api/use-poll.ts";
import { ErrorState, Loading } from "./components/states.tsx";
import { isDevCluster } from "./dev/dev-client.ts";
import { DevPanel } from "./dev/dev-panel.tsx";
import { Frame } from "./frame.tsx";
import { SignIn } from "./sign-in.tsx";

/** A token can be revoked or changed at any time. */
const GRANTS_INTERVAL_MS = 5_000;

export function App() {
  const [session, setSession] = useState(0);
  const onToken = (token: string | undefined) => {
    storeToken(token);
    setSession(session + 1);
  };
  // The key discards everything that was loaded with the previous token.
  return <Session key={session} onToken={onToken} />;
}

function Session({ onToken }: { readonly onToken: (token: string | undefined) => void }) {
  const { data, error } = usePoll<GrantsView>("v1/grants", GRANTS_INTERVAL_MS);
  const grants = useMemo(() => data && grantsOf(data), [JSON.stringify(data)]);
  if (data === undefined || grants === undefined) {
    if (error && isDevCluster()) {
      // No node is running, and the panel can restart them.
      return (
        <main class="stack dev-alone">
          <ErrorState error={error} />
          <DevPanel />
        </main>
      );
    }
    return <main class="sign-in">{error ? <ErrorState error={error} /> : <Loading />}</main>;
  }
  if (data.isTokenRequired && data.grants.length === 0) return <SignIn onToken={onToken} />;
  return (
    <GrantsContext.Provider value={grants}>
      <Frame
        sessionError={error}
        onSignOut={data.isTokenRequired ? () => onToken(undefined) : undefined}
      />
    </GrantsContext.Provider>
  );
}
