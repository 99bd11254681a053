/** Wraps a client as a `BackupBackend` whose `copy` responses the test controls. */
import type { BackupBackend } from "#src/backup/archive/key-client.ts";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";

export function copyBackend(client: RemoteClient, copy: BackupBackend["copy"]): BackupBackend {
  return {
    layout: () => client.layout(),
    submit: (request, settle) => client.submit(request, settle),
    cancel: (id) => client.cancel(id),
    close: () => client.close(),
    copy,
  };
}
