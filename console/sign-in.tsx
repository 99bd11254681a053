/** Asks for a token, and checks it with the node before it is stored. */
import { useState } from "preact/hooks";
import type { GrantsView } from "#src/core/node/reports/cluster-view.ts";
import { ApiError, getJson, storedToken } from "./api/client.ts";
import { useAction } from "./api/use-action.ts";
import { Button } from "./components/button.tsx";
import { Field } from "./components/field.tsx";
import { Logo } from "./components/icon.tsx";
import { ErrorState, Notice } from "./components/states.tsx";

async function assertAccepted(token: string): Promise<void> {
  const headers = { authorization: `Bearer ${token}` };
  const isWellFormed = /^[!-~]+$/.test(token);
  if (isWellFormed && (await getJson<GrantsView>("v1/grants", { headers })).grants.length > 0) {
    return;
  }
  const remedy = "Check that you copied all of it, and that it is in this node's token file";
  throw new ApiError("UNAUTHENTICATED", "the node does not accept this token", remedy, 401);
}

export function SignIn({ onToken }: { readonly onToken: (token: string) => void }) {
  const [text, setText] = useState("");
  const action = useAction();
  const submit = (event: Event) => {
    event.preventDefault();
    action.run(() => assertAccepted(text.trim()).then(() => onToken(text.trim())));
  };
  return (
    <main class="sign-in stack">
      <Logo />
      <form class="card" onSubmit={submit}>
        <h1>Sign in</h1>
        {storedToken() !== undefined && action.error === undefined && (
          <Notice tone="warning" title="The node no longer accepts your token." />
        )}
        {!isSecureContext && (
          <Notice tone="warning" title="This connection is not encrypted.">
            Anyone on the network path can read your token. Enable TLS on the HTTP port.
          </Notice>
        )}
        <Field
          label="Token"
          help={
            <>
              Create one with <code>gramme tokens create</code>. It is stored until you close this
              tab.
            </>
          }
        >
          <input
            type="password"
            placeholder="gramme_…"
            autocomplete="off"
            autofocus
            required
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
          />
        </Field>
        <ErrorState error={action.error} />
        <Button type="submit" variant="primary" disabled={action.isRunning}>
          Sign in
        </Button>
      </form>
    </main>
  );
}
